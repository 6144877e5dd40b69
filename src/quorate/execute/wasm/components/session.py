"""The state of one run of a component: a WASI preview 1 session, and the resources that the guest has handles for."""

from __future__ import annotations

from collections.abc import Sequence

from quorate.execute.engine import RunEnd, Task
from quorate.execute.wasm.wasi.file_content import Mount
from quorate.execute.wasm.wasi.meter import FuelTank, GuestMemory, GuestStopped
from quorate.execute.wasm.wasi.session import WasiSession
from quorate.execute.wasm.wasi.streams import GuestListener
from quorate.model.runs.trap import RunStatus

HANDLES_MAX = 16_384
RESULT = 0
"""The pointer at which a handler of preview 1 leaves its result."""


class OperandMemory:
    """A substitute for guest memory, so that preview 1 handlers serve components too. A pointer is a buffer index."""

    def __init__(self, memories: GuestMemory) -> None:
        self._memories = memories
        self.buffers = [b""]

    def read(self, pointer: int, size: int) -> bytes:
        return self.buffers[pointer]

    def write(self, pointer: int, data: bytes) -> bool:
        self.buffers[pointer] = data
        return True

    def hold(self, size: int) -> bool:
        return self._memories.hold(size)


class ComponentSession(WasiSession):
    """A WASI session that also keeps the guest's `resources`, by number."""

    hash_seed: tuple[int, int] | None = None

    def __init__(
        self, task: Task, tank: FuelTank, memory: GuestMemory, mounts: Sequence[Mount], listener: GuestListener | None
    ) -> None:
        self.operands = OperandMemory(memory)
        super().__init__(task, tank, self.operands, mounts, listener)
        self.resources: dict[int, Resource] = {}
        self._free_numbers: list[int] = []

    def pass_text(self, text: str) -> tuple[int, int]:
        """Return the pointer and the size with which a handler of preview 1 reads `text` during this call."""
        buffers = self.operands.buffers
        buffers.append(text.encode())
        return len(buffers) - 1, len(buffers[-1])

    @property
    def result(self) -> bytes:
        """The bytes that a handler of preview 1 has written to RESULT."""
        return self.operands.buffers[RESULT]

    def add_resource(self, resource: Resource) -> int:
        if len(self.resources) >= HANDLES_MAX:
            reason = f"the program held more than {HANDLES_MAX:,} handles of WASI; drop each handle after its use"
            raise GuestStopped(RunStatus.ABORTED, reason)
        number = self._free_numbers.pop() if self._free_numbers else len(self.resources)
        self.resources[number] = resource
        return number

    def remove_resource(self, number: int) -> None:
        del self.resources[number]
        self._free_numbers.append(number)

    def finish(self, ended: RunEnd) -> RunEnd:
        # Resources refer to their session, and that cycle would keep the files of the run in memory.
        self.resources.clear()
        return super().finish(ended)


class Resource:
    """An object that the guest has a handle for. A subclass implements the methods of the WASI resource `name`."""

    name = ""

    def __init__(self, session: ComponentSession) -> None:
        self.session = session
        self.number = session.add_resource(self)

    def drop(self) -> None:
        """Free the resource, after the guest has dropped its handle or has given it to the host."""
        self.session.remove_resource(self.number)
