"""The WASI state of one run. Each run gets a new session, so a guest finds nothing of the one before it."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence

from quorate.execute.engine import RunEnd, Task
from quorate.execute.wasm.wasi.abi import CallRefused, Errno
from quorate.execute.wasm.wasi.changed_files import changed_files
from quorate.execute.wasm.wasi.checkpoints import SaveTaker
from quorate.execute.wasm.wasi.descriptors import OpenFiles
from quorate.execute.wasm.wasi.file_content import Mount
from quorate.execute.wasm.wasi.meter import PIECE_BYTES, FuelMeter, FuelTank, GuestMemory, GuestStopped
from quorate.execute.wasm.wasi.streams import GuestListener, GuestStreams
from quorate.execute.wasm.wasi.tree import FileTree
from quorate.model.runs.trap import FAILURES, RunStatus
from quorate.model.runs.workspace import RunFile


class WasiSession:
    """`ending` is set once a call has ended the run, and `fault` if that was no doing of the guest. `hint` says which
    limit the guest has met; the log gets it if the run fails."""

    ending: RunEnd | None = None
    fault: BaseException | None = None
    taker: SaveTaker | None = None
    on_signal: Callable[[WasiSession, int], bool] | None = None
    """Gets each size that the guest gives to a file, and says whether that number was a signal to the host."""
    hint = ""
    seed = b""
    seed_task: Task | None = None
    """The task from which the random numbers follow, if that is not `task`."""
    drawn_bytes = 0

    def __init__(
        self,
        task: Task,
        tank: FuelTank,
        memory: GuestMemory,
        mounts: Sequence[Mount] = (),
        listener: GuestListener | None = None,
    ) -> None:
        self.task, self.tank, self._memory = task, tank, memory
        self.meter = FuelMeter(task, memory)
        self.streams = GuestStreams(task, self.meter, listener)
        self.tree = FileTree(self.meter, task.workspace.files, mounts)
        self.descriptors = OpenFiles(self.meter, self.tree.root)

    def preopen(self, path: str, name: str) -> None:
        """Hands the guest the mounted folder at `path` as its next descriptor, under `name`. Raises GuestStopped."""
        self.meter.fuel_left = self.tank.get_fuel()
        folder = self.tree.find(self.tree.root, path.lstrip("/").encode(), follow=False).existing()
        self.descriptors.preopen(folder, name.encode())
        self.tank.set_fuel(self.meter.fuel_left)

    def stop(self, stop: GuestStopped) -> RunEnd:
        self.ending = RunEnd(stop.status, self.meter.fuel_used, exit_code=stop.exit_code)
        self.hint = stop.reason or self.hint
        return self.ending

    def read(self, pointer: int, size: int) -> bytes:
        data = self._memory.read(pointer, size)
        if data is None:
            raise CallRefused(Errno.FAULT)
        return data

    def write(self, pointer: int, data: bytes) -> None:
        if not self._memory.write(pointer, data):
            raise CallRefused(Errno.FAULT)

    def write_number(self, pointer: int, number: int, size: int = 4) -> None:
        if not self._memory.write(pointer, number.to_bytes(size, "little")):
            raise CallRefused(Errno.FAULT)

    def pieces(self, pointer: int, size: int) -> Iterator[tuple[int, int]]:
        """A buffer of the guest, in pieces that the host may copy."""
        if size > PIECE_BYTES:
            self.read(pointer + size, 0)
        for at in range(pointer, pointer + size, PIECE_BYTES):
            yield at, min(PIECE_BYTES, pointer + size - at)

    def finish(self, ended: RunEnd) -> RunEnd:
        """Adds output, log and files to the end that the engine saw. An end that a call has caused counts more: the
        engine then saw only that the fuel was gone. After a trap no files come back, as they may be half written."""
        ended = self.ending or ended
        status, exit_code, streams = ended.status, ended.exit_code, self.streams
        files: tuple[RunFile, ...] = ()
        remark = ""
        if self.tree.changed and status in (RunStatus.SUCCESS, RunStatus.NONZERO_EXIT):
            try:
                files, remark = changed_files(self.tree, self.task, len(streams.output))
            except GuestStopped as stop:
                self.hint = stop.reason
                status = status if exit_code else stop.status
        if last_line := remark if status is RunStatus.SUCCESS else self.hint:
            streams.remark(last_line)
        # The traceback of a trap may keep this session alive for a while.
        self.tree.forget()
        self.descriptors.forget()
        output = b"" if status in FAILURES or status is RunStatus.OUTPUT_LIMIT else bytes(streams.output)
        return RunEnd(status, ended.fuel_used, output, bytes(streams.log), exit_code, files=files)
