"""Meters the fuel and memory that a guest pays for the host's work, and derives the guest's time from its fuel."""

from __future__ import annotations

from typing import Protocol

from quorate.execute.engine import Task
from quorate.execute.wasm.wasi.abi import U64_MAX
from quorate.model.runs.trap import RunStatus
from quorate.model.units import MIB

CALL_FUEL = 5_000  # the base cost of a WASI call
VECTOR_FUEL = 1_000
"""The fuel for each buffer of a read or write, and for each awaited event. Each byte costs one more unit."""
NAME_FUEL = 1_000
"""The fuel for each name that is looked up or listed."""
ENTRY_FUEL = 5_000
ENTRY_BYTES = 768
"""The fuel and memory that a new directory entry costs, in addition to the bytes of its name."""
BLOCK_FUEL = 2_000_000
BLOCKS_KEPT = 64
"""Reading a block of a data set costs BLOCK_FUEL, unless it is among the last BLOCKS_KEPT that the run has read."""
FUEL_PER_NS = 5
"""About the speed of a real processor, so a program that computes for a second sees about a second pass."""
PRICES = (CALL_FUEL, VECTOR_FUEL, NAME_FUEL, ENTRY_FUEL, ENTRY_BYTES, BLOCK_FUEL, BLOCKS_KEPT, FUEL_PER_NS)
FUEL_RESERVE = 1
"""The engine gets this much more fuel than the budget, so that 0 means exceeded and not just exactly used up."""
FIXED_DATE_NS = 1_577_836_800 * 10**9
"""The timestamp of read-only files, 2020-01-01. It is the same in every job, as a runtime's memory snapshot holds
it."""
PIECE_BYTES = MIB
"""The host copies at most this much at once, so that a large buffer is never duplicated."""


class GuestMemory(Protocol):
    """Bounds-checked access to the guest's memory. The methods return None or False for a range outside it."""

    def read(self, pointer: int, size: int) -> bytes | None: ...

    def write(self, pointer: int, data: bytes) -> bool: ...

    def hold(self, size: int) -> bool:
        """Count `size` more bytes towards the memory limit (fewer if negative). Return False if they do not fit."""


class FuelTank(Protocol):
    def get_fuel(self) -> int: ...

    def set_fuel(self, fuel: int) -> None: ...


class GuestStopped(Exception):
    """Raised to end the run with this status. `reason` becomes the last line of its log."""

    def __init__(self, status: RunStatus, reason: str = "", exit_code: int = 0) -> None:
        self.status, self.reason, self.exit_code = status, reason, exit_code


class FuelMeter:
    """Tracks a guest's fuel, time and files. `fuel_left` is read from the engine before a call, and set after it."""

    def __init__(self, task: Task, memory: GuestMemory) -> None:
        self._limits = task.limits
        self._memory = memory
        self._files_bytes = 0
        self.fuel_left = task.limits.fuel + FUEL_RESERVE
        self._fuel_given = self.fuel_left
        self.slept_ns = 0
        self._has_clock = "clock" in task.given
        self.started_ns = min(task.started_ms * 1_000_000, U64_MAX) if self._has_clock else FIXED_DATE_NS

    @property
    def fuel_used(self) -> int:
        return self._fuel_given - self.fuel_left

    @property
    def worked_ns(self) -> int:
        return self.fuel_used // FUEL_PER_NS

    @property
    def civil_ns(self) -> int:
        """The wall-clock time. It is constant if the job grants no clock, as file times would otherwise provide one."""
        return min(self.started_ns + self.worked_ns + self.slept_ns, U64_MAX) if self._has_clock else FIXED_DATE_NS

    def allow(self, fuel: int) -> None:
        """Set the remaining budget to `fuel`, without advancing the guest's clocks."""
        self._fuel_given = self.fuel_used + fuel + FUEL_RESERVE
        self.fuel_left = fuel + FUEL_RESERVE

    def pay(self, fuel: int) -> None:
        self.fuel_left -= fuel
        if self.fuel_left < FUEL_RESERVE:
            self.fuel_left = FUEL_RESERVE
            raise GuestStopped(RunStatus.OUT_OF_FUEL)

    def hold(self, size: int) -> None:
        """Count `size` more bytes of files towards the disk and memory limits, or fewer if it is negative."""
        if 0 < self._limits.disk_bytes < self._files_bytes + size:
            raise GuestStopped(
                RunStatus.DISK_LIMIT,
                f"the program's files would take {self._files_bytes + size:,} bytes of the "
                f"{self._limits.disk_bytes:,} that the job asked for; raise --storage-mib",
            )
        if not self._memory.hold(size):
            raise GuestStopped(
                RunStatus.MEMORY_LIMIT,
                f"the program's files would take {self._files_bytes + size:,} bytes; "
                f"its files and its memory together may take {self._limits.memory_bytes:,}",
            )
        self._files_bytes += size
