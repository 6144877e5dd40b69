"""Runs a native task in the virtual machine. The host downloads all packages, and the guest prepares them."""

from __future__ import annotations

import asyncio
import pickle
import shutil
import time
from collections.abc import Callable
from pathlib import Path

from quorate.errors import UnsupportedMachine, WorldError
from quorate.execute.engine import Execution, Glimpse, Task
from quorate.execute.limits.machine_memory import memory_total
from quorate.execute.machine import image, messages, qemu
from quorate.execute.native.install import list_root_files
from quorate.execute.native.local_files import require_unchanged
from quorate.execute.native.program import lock_of
from quorate.execute.native.store import NativeStore
from quorate.execute.packages.cache import for_each
from quorate.execute.packages.file_store import PackageFiles
from quorate.execute.pool.folder_lock import FolderLock
from quorate.execute.runtimes.folder import find_runtimes_folder
from quorate.files.file_formatting import printable
from quorate.files.user_notes import ProgressNote
from quorate.model.runs.workspace import path_problem
from quorate.model.units import MIB

SLOWDOWN = 200
"""The factor for time limits under emulation. It is generous, so that a correct run never times out."""
GUEST_BYTES = 1024 * MIB
"""The memory that the virtual machine needs besides the task's, mostly for its in-memory root file system."""
MEMORY_BYTES_MIN = 4096 * MIB


def find_machine_folder() -> Path:
    return find_runtimes_folder() / "machine"


class MachineScripts:
    """An engine that starts the virtual machine for each task. `note` receives progress messages."""

    def __init__(self, note: Callable[[str], None]) -> None:
        self._note: Callable[[str], None] = lambda line: note(ProgressNote(line))
        self._folder = find_machine_folder()
        self._files = PackageFiles(NativeStore().folder, is_permanent=True)
        self._running: set[bytes] = set()

    async def start(self) -> None:
        qemu.find_qemu(self._folder)

    async def run(self, task: Task) -> Execution:
        """Run a task whose packages are already in the store. Raise a QuorateError if the machine fails."""
        packages = (*list_root_files(), *lock_of(task.module).packages)
        with self._files.cache.translate_errors():
            self._folder.mkdir(parents=True, exist_ok=True)
            with FolderLock(self._folder) as lock:
                await self._wait_for(lock)
                boot = await self._find_image()
                await for_each(list_root_files(), self._files.fetch, at_once=6)
                async with qemu.start_machine(self._folder, boot, _choose_memory(task), self._note) as (machine, used):
                    slowdown = SLOWDOWN if used.accelerator == qemu.EMULATION else 1
                    execution = await self._serve(machine, messages.Order(task, packages, time.time(), slowdown))
        require_unchanged(task.local_files)
        return execution

    def is_running(self, task_id: bytes) -> bool:
        return task_id in self._running

    def glimpse(self, task_id: bytes) -> Glimpse | None:
        return None

    async def cancel(self, task_id: bytes) -> bool:
        """Return False: this engine supports only cancelling the call of `run`."""
        return False

    async def close(self) -> None:
        self._running.clear()

    async def _wait_for(self, lock: FolderLock) -> None:
        if not lock.take():
            self._note("waiting for another run in the virtual machine")
        while not lock.take():
            await asyncio.sleep(0.5)

    async def _find_image(self) -> Path:
        boot = self._folder / image.name_image()
        if not boot.exists():
            for other in self._folder.glob("image-*"):
                shutil.rmtree(other)
            (draft := self._folder / "image-draft").mkdir()
            await image.build_image(self._files, draft, self._note)
            draft.rename(boot)
        return boot

    async def _serve(self, machine: qemu.Machine, order: messages.Order) -> Execution:
        content = pickle.dumps(order)
        await machine.send(len(content).to_bytes(8, "little") + content)
        task = order.task
        room_bytes = task.limits.output_bytes if task.result_folder else -1
        while True:
            match await machine.receive():
                case messages.Note(""):
                    self._running.add(task.id)
                case messages.Note(text):
                    self._note(printable(text[:200]))
                case messages.NeedPackage(place) if 0 <= place < len(order.packages):
                    await _send_file(
                        machine, self._files.path(order.packages[place].sha256), order.packages[place].size_bytes
                    )
                case messages.NeedInput(place) if 0 <= place < len(task.local_files):
                    await _send_file(machine, Path(task.local_files[place].source), task.local_files[place].size_bytes)
                case messages.ResultPiece(path, piece) if (
                    not path_problem(path) and len(path) + len(piece) <= room_bytes
                ):
                    room_bytes -= len(piece) or len(path)
                    (target := Path(task.result_folder, path)).parent.mkdir(parents=True, exist_ok=True)
                    with target.open("ab") as file:
                        file.write(piece)
                case messages.Ended(execution):
                    return execution
                case messages.Failed(message, fix):
                    raise UnsupportedMachine(
                        printable(message[:400]), field="virtual machine", fix=printable(fix[:200])
                    )
                case _:
                    raise WorldError("the virtual machine has sent an invalid message", fix="try again")


async def _send_file(machine: qemu.Machine, path: Path, size_bytes: int) -> None:
    with path.open("rb") as file:
        while left := size_bytes - file.tell():
            if not (piece := file.read(min(left, messages.PIECE_BYTES))):
                raise WorldError(f"{path} was changed after the job had begun", fix="try again")
            await machine.send(piece)


def _choose_memory(task: Task) -> int:
    """Return the machine's memory size: a power of two, as each size needs its own snapshot. Unused pages are free."""
    size_bytes = MEMORY_BYTES_MIN
    while size_bytes < min(task.limits.memory_bytes + GUEST_BYTES, memory_total() // 2):
        size_bytes *= 2
    return size_bytes
