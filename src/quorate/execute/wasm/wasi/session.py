"""The WASI state of one run. Each run gets a new session, so no state carries over between guests."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence

from quorate.execute.engine import FUEL_MAX, RunEnd, Task
from quorate.execute.trees.result_trees import ResultTree
from quorate.execute.wasm.wasi.abi import CallRefused, Errno
from quorate.execute.wasm.wasi.changed_files import (
    add_result_tree,
    add_to_record,
    changed_files,
    find_moved_folder,
    list_missing_inputs,
)
from quorate.execute.wasm.wasi.checkpoints import SaveTaker
from quorate.execute.wasm.wasi.descriptors import OpenFiles
from quorate.execute.wasm.wasi.file_content import Mount
from quorate.execute.wasm.wasi.meter import PIECE_BYTES, FuelMeter, FuelTank, GuestMemory, GuestStopped
from quorate.execute.wasm.wasi.streams import GuestListener, GuestStreams
from quorate.execute.wasm.wasi.tree import FileTree
from quorate.model.runs.segments import asks_for_next
from quorate.model.runs.trap import FAILURES, RunStatus
from quorate.model.runs.workspace import FILES_MAX, RunFile, Symlinks


class WasiSession:
    """One run's WASI state. `ending` is set once a call has ended the run, and `fault` if a host exception caused that.
    `hint` describes a limit that the guest has hit, and is added to the log if the run fails."""

    ending: RunEnd | None = None
    fault: BaseException | None = None
    taker: SaveTaker | None = None  # receives the saved states of a job that can be stopped and resumed
    on_signal: Callable[[WasiSession, int], bool] | None = None
    """Called with each size to which the guest truncates a file. Returns whether the size was really a message."""
    hint = ""
    seed = b""
    seed_task: Task | None = None
    """The task from which the random seed is derived, if that is not `task`."""
    drawn_bytes = 0  # how many random bytes the guest has read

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
        self.tree = FileTree(self.meter, task.workspace, mounts)
        self.descriptors = OpenFiles(self.meter, self.tree.root)

    def preopen(self, path: str, name: str) -> None:
        """Preopen the mounted directory `path` as the guest's next descriptor, under `name`. Raises GuestStopped."""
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
        """Split a guest's buffer into (pointer, size) pieces that are small enough to copy."""
        if size > PIECE_BYTES:
            self.read(pointer + size, 0)
        for at in range(pointer, pointer + size, PIECE_BYTES):
            yield at, min(PIECE_BYTES, pointer + size - at)

    def finish(self, ended: RunEnd) -> RunEnd:
        """Add the output, log and files to the engine's result. `self.ending` takes precedence, because the engine then
        saw only that the fuel ran out. After a trap no files are returned, as they may be half written, unless
        `Limits.returns_files_at_limit` asks for them."""
        ended = self.ending or ended
        status, exit_code, streams = ended.status, ended.exit_code, self.streams
        files: tuple[RunFile, ...] = ()
        removed: tuple[str, ...] = ()
        symlinks: Symlinks = ()
        remark = ""
        segment = self.task.workspace.segment
        if status is RunStatus.OUT_OF_FUEL and self.task.limits.returns_files_at_limit:
            files = self._collect_at_limit()
        elif (self.tree.changed or segment) and status in (RunStatus.SUCCESS, RunStatus.NONZERO_EXIT):
            try:
                missing = self._list_missing_inputs() if segment else ()
                changed = changed_files(self.tree, self.task, len(streams.output))
                files, symlinks, remark = add_result_tree(self.tree, self.task, changed, len(streams.output))
                removed = missing
            except GuestStopped as stop:
                self.hint = stop.reason
                # A chain must not go on without its files.
                if not exit_code or (segment and asks_for_next(segment, status, exit_code)):
                    status = stop.status
        has_succeeded = status is RunStatus.SUCCESS or (segment and asks_for_next(segment, status, exit_code))
        if last_line := remark if has_succeeded else self.hint:
            streams.remark(last_line)
        # Free the files now, because the traceback of a trap may keep this session alive for a while.
        self.tree.forget()
        self.descriptors.forget()
        output = b"" if status in FAILURES or status is RunStatus.OUTPUT_LIMIT else bytes(streams.output)
        log = bytes(streams.log)
        return RunEnd(status, ended.fuel_used, output, log, exit_code, files=files, removed=removed, symlinks=symlinks)

    def _collect_at_limit(self) -> tuple[RunFile, ...]:
        """Return the files of a run whose fuel has run out, or none if a result cannot have them."""
        self.meter.fuel_left = FUEL_MAX  # as in `_list_missing_inputs`
        try:
            top = find_moved_folder(self.tree, self.task)
            files = changed_files(self.tree, self.task, len(self.streams.output), top).files
            is_marked = self.tree.arranged and 0 < len(files) < FILES_MAX
            return add_to_record(files, ResultTree(is_unfinished=True)) if is_marked else files
        except GuestStopped as stop:  # The status must stay the one that a jury would find.
            self.hint = stop.reason
            return ()

    def _list_missing_inputs(self) -> tuple[str, ...]:
        self.meter.fuel_left = FUEL_MAX  # The run's fuel is settled, but an unused tree charges for being filled.
        return list_missing_inputs(self.tree, self.task)
