"""Runs a chunk (a batch of calls). Each call starts from the memory and files that the guest had after its imports.

The guest signals the host by using impossible file sizes; see `chunk_starter.py.txt`. On the first REWIND signal the
host takes a snapshot. On each later one it restores the snapshot and supplies the next input. After a call traps or
exits, a new guest repeats the imports. The guest never sees the whole chunk, so calls are independent. A chunk is
billed for each import and each call. All of this affects votes, so a change needs a new edition of the runtimes.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any, NamedTuple, TypeAlias

import blake3
from msgspec.structs import replace

from quorate.execute.engine import RunEnd, Task
from quorate.execute.runtimes.chunk_format import COPIES, ENDS, HEAD_BYTES, CallChunk, packed_end, packed_list
from quorate.execute.wasm.crash_fuel import find_crash_bill
from quorate.execute.wasm.memory_reset import MemorySnapshot
from quorate.execute.wasm.wasi.meter import GuestStopped
from quorate.execute.wasm.wasi.session import WasiSession
from quorate.execute.wasm.wasi.snapshot import SessionSnapshot
from quorate.execute.wasm.wasmtime_engine import Attach, CompiledProgram
from quorate.model.runs.trap import FAILURES, RunStatus
from quorate.model.runs.workspace import RunFile

if TYPE_CHECKING:
    import wasmtime

REWIND, UNTOUCHED, ENDED = (0x51C4 << 48 | signal << 8 for signal in range(3))
"""Signals. UNTOUCHED succeeds if the call created no file and opened none for writing. ENDED carries the exit code."""
REWIND_FUEL = 2_000_000  # billed with each call, for the guest's way from ENDED to the next REWIND
Start: TypeAlias = Callable[[Task, Attach], RunEnd]
"""A function that runs a new guest to completion."""


class _CrashedCall(NamedTuple):
    """A call that trapped: its input, the minimum fuel to bill, and its budget."""

    given: bytes
    least_fuel: int
    budget: int


class ChunkRun:
    """One run of a chunk. `judged` refines the status of each call in the same way as for a standalone run."""

    def __init__(self, task: Task, chunk: CallChunk, pages: MemorySnapshot, judged: Callable[[RunEnd], RunEnd]) -> None:
        self._task = task
        self._chunk = chunk
        self._pages = pages
        self._judged = judged
        room_bytes = task.limits.output_bytes - len(ENDS)
        self._room_bytes = self._free_bytes = min(chunk.output_bytes or room_bytes, room_bytes) - HEAD_BYTES
        self._ends: list[bytes] = []
        self._is_over = False
        self._fuel_left = task.limits.fuel
        self._session: WasiSession | None = None
        self._snapshot: SessionSnapshot | None = None
        self._import_fuel = 0
        """The fuel that the current guest had used at its first REWIND, or 0 before that."""
        self._call_fuel: int | None = None
        """The fuel budget of the current call, or None between calls."""
        self._crashed: list[_CrashedCall] = []
        self._has_run_out = False

    def run_and_bill(self, start: Start, program: CompiledProgram, on_repeat: Callable[[], None]) -> RunEnd:
        """Run the chunk, and then refund the fuel that its crashed calls did not use, which repeating them reveals.

        During the run, a crash still consumes the call's whole budget. The same calls are therefore dropped whether or
        not crashes are billed by use, and a jury or a spot check gets the same result.
        """
        ended = self._run(start)
        limits = self._task.limits
        if not limits.bills_crashes_by_use or ended.status in FAILURES:
            return ended
        if not self._ends and ended.fuel_used == limits.fuel and ended.status is not RunStatus.OUT_OF_FUEL:
            # The imports crashed before any call began, so the engine can repeat them to measure their fuel.
            on_repeat()
            return start(replace(self._task, stdin=COPIES), self._attach)
        unused = 0
        for call in self._crashed:
            on_repeat()
            runs_out = partial(self._runs_out, start, call.given)
            unused += call.budget - find_crash_bill(call.least_fuel, program.body_bytes_max, call.budget, runs_out)
        return replace(ended, fuel_used=ended.fuel_used - unused)

    def _runs_out(self, start: Start, given: bytes, fuel: int) -> bool:
        """Repeat one call, and return whether it needs more than `fuel`."""
        repeat = ChunkRun(self._task, self._chunk._replace(calls=[given], fuel=fuel), self._pages, self._judged)
        repeat._run(start)
        return repeat._has_run_out

    def _run(self, start: Start) -> RunEnd:
        limits, memory_bytes = self._task.limits, 0
        while not self._is_over:
            ended = self._run_guest(start)
            memory_bytes = max(memory_bytes, ended.guest_memory_bytes)
            if ended.status in FAILURES or not self._ends:
                return ended
        used = limits.fuel - max(0, self._fuel_left)
        if self._free_bytes < 0:
            return RunEnd(RunStatus.OUTPUT_LIMIT, used)
        files = (RunFile(ENDS, packed_list(self._ends)),)
        return RunEnd(RunStatus.SUCCESS, used, guest_memory_bytes=memory_bytes, files=files)

    def _run_guest(self, start: Start) -> RunEnd:
        # The engine must not repeat this guest to bill a crash, because its signals change the state of the chunk.
        limits = replace(self._task.limits, fuel=self._fuel_left, bills_crashes_by_use=False)
        self._import_fuel = 0
        try:
            ended = start(replace(self._task, stdin=COPIES, limits=limits), self._attach)
            is_exact = self._session is not None and self._session.ending is not None
            counted_fuel = self._session.meter.fuel_used if self._session else 0
        finally:
            self._session = self._snapshot = None
            self._pages.forget()
        self._has_run_out = ended.status is RunStatus.OUT_OF_FUEL
        if not self._import_fuel:
            self._fuel_left -= ended.fuel_used
            self._is_over = True
        elif self._call_fuel is not None:
            if not (is_exact or self._has_run_out):
                # Each repeat reruns the imports, so trying much smaller budgets would cost more than it saves.
                least_fuel = max(counted_fuel - self._import_fuel, self._import_fuel // 4)
                self._crashed.append(_CrashedCall(self._chunk.calls[len(self._ends)], least_fuel, self._call_fuel))
            self._record_result(ended, ended.fuel_used - self._import_fuel if is_exact else self._call_fuel)
        return ended

    def _attach(self, store: wasmtime.Store, instance: wasmtime.Instance, session: WasiSession) -> None:
        self._session = session
        session.on_signal = partial(self._on_signal, store, instance.exports(store)["memory"])

    def _on_signal(self, store: wasmtime.Store, exported: Any, session: WasiSession, number: int) -> bool:
        if number == UNTOUCHED:
            return not session.tree.changed
        if self._call_fuel is not None and ENDED <= number <= ENDED + 255:
            code = number - ENDED
            ended = session.finish(RunEnd(RunStatus.NONZERO_EXIT if code else RunStatus.SUCCESS, 0, exit_code=code))
            self._record_result(self._judged(ended), session.meter.fuel_used - self._import_fuel + REWIND_FUEL)
            if self._is_over or self._snapshot is None:
                raise GuestStopped(RunStatus.SUCCESS)
            session.meter.allow(REWIND_FUEL)  # only the fuel already billed for reaching REWIND
            return True
        if number != REWIND or self._call_fuel is not None:
            return False
        if self._snapshot is not None:
            self._pages.restore(store, exported)
            self._snapshot.restore()
            self._fuel_left -= self._snapshot.fuel
        else:
            self._import_fuel = session.meter.fuel_used
            self._fuel_left -= self._import_fuel
            if len(self._ends) + 1 < len(self._chunk.calls) and self._pages.take():
                self._snapshot = SessionSnapshot(session)
        self._begin_call(session)
        return True

    def _begin_call(self, session: WasiSession) -> None:
        given = self._chunk.calls[len(self._ends)]
        self._call_fuel = max(0, min(self._chunk.fuel or self._fuel_left, self._fuel_left))
        session.meter.allow(self._call_fuel)
        session.tree.changed = False
        session.streams.feed(given)
        session.seed = blake3.blake3(session.seed + given, derive_key_context="quorate call random v1").digest()

    def _record_result(self, ended: RunEnd, fuel: int) -> None:
        """Record a call's result. If earlier calls left it too little fuel or space, drop it and end the chunk."""
        is_starved = ended.status is RunStatus.OUT_OF_FUEL and not 0 < self._chunk.fuel == self._call_fuel
        self._fuel_left -= fuel
        self._call_fuel = None
        packed = packed_end(ended)
        if len(packed) > self._room_bytes:
            packed = packed_end(RunEnd(RunStatus.OUTPUT_LIMIT, 0))
        if self._ends and (is_starved or len(packed) > self._free_bytes):
            self._is_over = True
            return
        self._ends.append(packed)
        self._free_bytes -= len(packed)
        self._is_over = len(self._ends) == len(self._chunk.calls) or self._fuel_left <= 0
