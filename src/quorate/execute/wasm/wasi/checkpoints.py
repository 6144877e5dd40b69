"""Reports the saves of a guest that can be stopped and resumed. A save is its file `/resume`, with its output and files
at that moment.

A guest saves by closing `/resume` after writing it, so no save is half written, and the next run repeats no output.
"""

from __future__ import annotations

from typing import Protocol

from quorate.execute.engine import RunEnd, Task
from quorate.execute.wasm.wasi.changed_files import add_result_tree, changed_files, find_moved_folder
from quorate.execute.wasm.wasi.meter import GuestStopped
from quorate.execute.wasm.wasi.streams import GuestStreams
from quorate.execute.wasm.wasi.tree import FileTree
from quorate.model.runs.trap import RunStatus
from quorate.model.runs.workspace import RESUME_FILE, RunFile, files_bytes


class SaveTaker(Protocol):
    """Receives the saves of a stoppable run. `has_notice` returns whether the run is about to be stopped."""

    def has_notice(self) -> bool: ...

    def wants_save(self) -> bool:
        """Return whether to take a save now. It is False if the last one was only a moment ago."""

    def take(self, save: RunEnd, /) -> None: ...


def hand_out_save(taker: SaveTaker, task: Task, tree: FileTree, streams: GuestStreams, fuel_used: int) -> None:
    """Pass a save to `taker`. Raises GuestStopped if it is too large, so the user learns that before it is needed."""
    resume = tree.resume
    if not resume.size or not taker.wants_save():
        return
    left = changed_files(tree, task, 0)
    if find_moved_folder(tree, task) in (None, tree.root):  # or else all inputs would seem to be deleted
        left = add_result_tree(tree, task, left, 0)
    changed = [file for file in left.files if file.path != RESUME_FILE]
    size, limits = len(streams.output) + files_bytes(changed) + len(RESUME_FILE) + resume.size, task.limits
    if size > limits.output_bytes:
        reason = f"/resume, output and new files have {size:,} bytes, and may have {limits.output_bytes:,}"
        raise GuestStopped(RunStatus.OUTPUT_LIMIT, reason)
    files = sorted([*changed, RunFile(RESUME_FILE, resume.read(0, resume.size))], key=lambda file: file.path)
    output, log = bytes(streams.output), bytes(streams.log)
    taker.take(RunEnd(RunStatus.STOPPED, fuel_used, output, log, files=tuple(files)))
