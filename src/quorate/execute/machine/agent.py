"""The virtual machine's init process. It sets up the system, runs one task in the usual jail, and sends the result."""

from __future__ import annotations

import asyncio
import ctypes
import glob
import os
import pickle
import select
import subprocess
import threading
import time
from pathlib import Path
from typing import BinaryIO

import msgspec

from quorate.errors import QuorateError, cause_and_fix
from quorate.execute import frames
from quorate.execute.engine import Execution, Task
from quorate.execute.machine import messages
from quorate.execute.machine.messages import PIECE_BYTES, Order

HOME = Path("/home")
DISK = "/dev/vda"
VARIABLES = {"HOME": str(HOME), "PATH": "/usr/bin", "LANG": "C.UTF-8", "QUORATE_RUNTIMES": f"{HOME}/runtimes"}
_BIND, _MOVE, _NO_ACCESS_TIMES = 0x1000, 0x2000, 0x400
_FINIT_MODULE = 313
_libc = ctypes.CDLL(None, use_errno=True)


class Host:
    """The serial port to the host."""

    def __init__(self, port: BinaryIO) -> None:
        self._port = port

    def send(self, message: frames.Frame) -> None:
        data = memoryview(frames.encode(message))
        while data:
            data = data[self._port.write(data) :]

    def receive_order(self) -> Order:
        order: Order = pickle.loads(self._read(int.from_bytes(self._read(8), "little")))
        return order

    def exit_with_host(self) -> None:
        """Stop the machine when the host's process ends, which would otherwise leave qemu running."""

        def wait() -> None:
            events = select.poll()
            events.register(self._port, select.POLLHUP)
            events.poll()
            os._exit(0)

        threading.Thread(target=wait, daemon=True).start()

    def fetch(self, request: frames.Frame, size_bytes: int, target: Path) -> None:
        self.send(request)
        with target.open("wb") as file:
            while left := size_bytes - file.tell():
                file.write(self._read(min(left, PIECE_BYTES)))

    def _read(self, size: int) -> bytes:
        data = bytearray()
        while len(data) < size:
            data += self._port.read(size - len(data))
        return bytes(data)


def main() -> None:
    _set_system_up()
    while not (ports := glob.glob("/dev/vport*")) or not os.path.exists(DISK):
        time.sleep(0.01)
    with open(ports[0], "r+b", buffering=0) as port:
        host = Host(port)
        host.send(messages.Started())
        try:
            response: frames.Frame = messages.Ended(asyncio.run(_serve(host)))
        except QuorateError as error:
            response = messages.Failed(error.message, error.fix)
        os.sync()
        host.send(response)
        time.sleep(3600)  # the host ends the machine


def _set_system_up() -> None:
    os.environ.update(VARIABLES)
    os.umask(0o022)
    # A jail cannot pivot away from the kernel's initial root, so replace that root with a bind mount of itself.
    _mount("/", "/mnt", "", _BIND)
    os.chdir("/mnt")
    _mount(".", "/", "", _MOVE)
    os.chroot(".")
    for system, folder in (("proc", "/proc"), ("sysfs", "/sys"), ("devtmpfs", "/dev"), ("tmpfs", "/tmp")):
        _mount(system, folder, system)
    for module in sorted(glob.glob("/modules/*")):
        with open(module, "rb") as file:
            _libc.syscall(_FINIT_MODULE, file.fileno(), b"", 0)


def _mount(source: str, target: str, system: str, flags: int = 0) -> None:
    if _libc.mount(source.encode(), target.encode(), system.encode(), ctypes.c_ulong(flags), None):
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()), target)


def _mount_disk() -> None:
    """Mount the disk, and format it if that fails. It holds only a cache."""
    try:
        _mount(DISK, str(HOME), "ext4", _NO_ACCESS_TIMES)
    except OSError:
        # The disk is a sparse file on the host, so its inode tables are zero already, and need not be written.
        options = "lazy_itable_init,lazy_journal_init,nodiscard"
        subprocess.run(["mke2fs", "-qF", "-t", "ext4", "-I", "256", "-E", options, DISK], check=True)
        _mount(DISK, str(HOME), "ext4", _NO_ACCESS_TIMES)


async def _serve(host: Host) -> Execution:
    """Run one task. The host snapshots the machine at `Ready`, so imports and warm-up come before that message."""
    import shutil

    from quorate.errors import UnsupportedMachine
    from quorate.execute.native.engine import NativeScripts
    from quorate.execute.native.install import install_root
    from quorate.execute.native.program import lock_of
    from quorate.execute.native.selftest import self_test_once
    from quorate.execute.native.store import NativeStore
    from quorate.execute.sandbox.supervisors import JailSupervisors

    store = NativeStore()
    engine = NativeScripts(store, 1)
    await engine.supervisors.warm_up()
    host.send(messages.Ready())
    order = host.receive_order()
    host.exit_with_host()
    time.clock_settime(time.CLOCK_REALTIME, order.now_s)
    JailSupervisors.slowdown = order.slowdown
    _mount_disk()
    shutil.rmtree(work := HOME / "work", ignore_errors=True)
    (work / "results").mkdir(parents=True)

    def note(text: str) -> None:
        host.send(messages.Note(text))

    for index, package in enumerate(order.packages):
        if not store.files.path(package.sha256).exists():
            host.fetch(messages.NeedPackage(index), package.size_bytes, work / "package")
            await store.files.add(package, work / "package", is_public=True)
    if not store.is_installed():
        note("unpacking Python in the virtual machine, once")
    await install_root(store, lambda line: None)
    if problem := await self_test_once(store):
        raise UnsupportedMachine(cause_and_fix(problem)[0], fix="use qemu 7.2 or newer")
    lock = lock_of(order.task.module)
    if not store.has_environment(lock):
        note("preparing its packages in the virtual machine, once")
    engine.on_build = lambda name: note(f"{name} is built")
    await engine.start()
    async with engine.prepare(lock):
        note("")
        execution = await engine.run(_with_own_files(order.task, host, work))
    _send_results(host, work / "results")
    return execution


def _with_own_files(task: Task, host: Host, work: Path) -> Task:
    """Return the task with local copies of its large inputs, and a directory for its large results."""
    copies = []
    for index, file in enumerate(task.local_files):
        host.fetch(messages.NeedInput(index), file.size_bytes, copy := work / f"input-{index}")
        copies.append(file._replace(source=str(copy), modified_ns=copy.stat().st_mtime_ns))
    folder = str(work / "results") if task.result_folder else ""
    return msgspec.structs.replace(task, local_files=tuple(copies), result_folder=folder)


def _send_results(host: Host, folder: Path) -> None:
    for path in sorted(filter(Path.is_file, folder.rglob("*"))):
        name = str(path.relative_to(folder))
        host.send(messages.ResultPiece(name, b""))
        with path.open("rb") as file:
            while piece := file.read(PIECE_BYTES):
                host.send(messages.ResultPiece(name, piece))
