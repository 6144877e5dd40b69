"""Starts the virtual machine with the user's qemu. The machine has no network device and no shared directory.

The first start boots, and saves a snapshot before the *agent* (init) gets its task. Later starts restore that snapshot.
"""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import json
import os
import platform
import re
import shlex
import shutil
import socket
import subprocess
import sys
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from typing import Any, NamedTuple

from quorate.errors import MalformedBytes, UnsupportedMachine, WorldError
from quorate.execute import frames
from quorate.execute.machine import image, messages
from quorate.model.units import MIB

VARIABLE = "QUORATE_QEMU"
PROGRAM = "qemu-system-x86_64"
VERSION_MIN = (7, 2)
"""The first version that emulates AVX2."""
EMULATION = "tcg"
ACCELERATED_START_S = 20
"""The boot timeout with an accelerator. In a nested virtual machine, one may exist but never run the guest."""
DISK_BYTES = 128 * 1024 * MIB
"""The size of the disk image, which is a sparse file."""
CORES_MAX = 8
_KERNEL_OPTIONS = "console=ttyS0 quiet panic=-1 mitigations=off cryptomgr.notests no_timer_check"
_INSTALL = "install qemu 7.2 or newer, as with `brew install qemu` or `apt install qemu-system-x86`"


class Qemu(NamedTuple):
    """The user's command for qemu, its version, and the accelerator that it uses."""

    command: tuple[str, ...]
    version: str
    accelerator: str


def find_qemu(folder: Path) -> Qemu:
    """Find qemu and choose an accelerator, or raise UnsupportedMachine. `folder` holds the machine's files."""
    command = tuple(shlex.split(os.environ.get(VARIABLE) or PROGRAM))
    if not shutil.which(command[0]):
        raise UnsupportedMachine(f"the virtual machine needs {command[0]}", field="runtime", fix=_INSTALL)
    output = subprocess.run([*command, "--version"], stdin=subprocess.DEVNULL, capture_output=True, text=True).stdout
    found = re.search(r"version (\d+)\.(\d+).*", output)
    if not found or (int(found[1]), int(found[2])) < VERSION_MIN:
        raise UnsupportedMachine(f"{command[0]} is too old to emulate AVX2", field="runtime", fix=_INSTALL)
    accelerator = (
        "hvf" if sys.platform == "darwin" else "kvm" if os.access("/dev/kvm", os.R_OK | os.W_OK) else EMULATION
    )
    if platform.machine() != "x86_64" or (folder / f"no-{accelerator}").exists():
        accelerator = EMULATION
    return Qemu(command, found[0], accelerator)


class Machine:
    """A running virtual machine. Its methods raise WorldError if it has stopped."""

    def __init__(self, process: asyncio.subprocess.Process, monitor: socket.socket, log: Path) -> None:
        assert process.stdin
        assert process.stdout
        self._process, self._input, self._output = process, process.stdin, process.stdout
        self._monitor = monitor
        self._log = log
        self._reader = frames.FrameReader(messages.FromAgent)

    async def send(self, data: bytes) -> None:
        self._input.write(data)
        try:
            await self._input.drain()
        except ConnectionError:
            raise self._describe_end() from None

    async def receive(self) -> messages.FromAgent:
        try:
            while missing := self._reader.missing_bytes():
                if not (data := await self._output.read(max(missing, frames.READ_BYTES))):
                    raise self._describe_end()
                self._reader.add(data)
            message: messages.FromAgent = self._reader.take(frames.decoder_of(messages.FromAgent))
        except MalformedBytes:
            raise WorldError("the virtual machine has sent an invalid message", fix="try again") from None
        return message

    async def save(self, snapshot: Path) -> None:
        """Write a snapshot if the accelerator supports that, then resume the machine."""
        draft = snapshot.with_suffix(".part")
        reader, writer = await asyncio.open_connection(sock=self._monitor)

        async def ask(name: str, **arguments: object) -> Any:
            writer.write(json.dumps({"execute": name, "arguments": arguments}).encode())
            while line := await reader.readline():
                if (response := json.loads(line)).keys() & {"return", "error"}:
                    return response.get("return", {})
            raise self._describe_end()

        with contextlib.closing(writer):
            await ask("qmp_capabilities")
            await ask("migrate-set-parameters", **{"max-bandwidth": 2**40})
            await ask("migrate", uri=f"exec:cat > {shlex.quote(str(draft))}")
            while (status := (await ask("query-migrate")).get("status")) in ("setup", "active", "device"):
                await asyncio.sleep(0.1)
            await ask("cont")
        if status == "completed":
            draft.rename(snapshot)

    async def stop(self) -> None:
        with contextlib.suppress(ProcessLookupError):
            self._process.kill()
        await self._process.communicate()
        self._monitor.close()

    def _describe_end(self) -> WorldError:
        lines = self._log.read_text(errors="replace").splitlines()
        cause = next((line for line in lines if re.match(r"qemu.*: (?!warning)|\w+Error", line)), "")[:200]
        message = f"the virtual machine has stopped{cause and f': {cause!a}'} (its log is {self._log})"
        return WorldError(message, field="runtime", fix=f"try again, or delete {self._log.parent}")


@contextlib.asynccontextmanager
async def start_machine(
    folder: Path, boot: Path, memory_bytes: int, note: Callable[[str], None]
) -> AsyncIterator[tuple[Machine, Qemu]]:
    """Yield a machine whose agent waits for its order. `boot` holds the image, and the disk is kept in `folder`."""
    with (folder / "disk").open("ab") as disk:
        disk.truncate(DISK_BYTES)
    qemu = find_qemu(folder)
    machine = await _start(qemu, folder, boot, memory_bytes, note)
    if machine is None:
        (folder / f"no-{qemu.accelerator}").touch()
        qemu = qemu._replace(accelerator=EMULATION)
        machine = await _start(qemu, folder, boot, memory_bytes, note)
    assert machine is not None
    try:
        yield machine, qemu
    finally:
        await machine.stop()


async def _start(
    qemu: Qemu, folder: Path, boot: Path, memory_bytes: int, note: Callable[[str], None]
) -> Machine | None:
    """Restore the machine's snapshot, or boot it and save one. Return None if the accelerator does not work."""
    words = _list_options(qemu, folder, boot, memory_bytes)
    snapshot = boot / f"snapshot-{hashlib.sha256(repr((qemu, words)).encode()).hexdigest()[:16]}"
    if snapshot.exists():
        return await _launch([*words, "-incoming", f"exec:cat {shlex.quote(str(snapshot))}"], folder / "log")
    is_emulated = qemu.accelerator == EMULATION
    speed = (
        "It emulates the processor, so scripts take 10 to 30 times as long"
        if is_emulated
        else f"It uses {qemu.accelerator}"
    )
    note(f"starting the virtual machine for the first time. {speed}")
    machine = await _launch(words, folder / "log")
    async with contextlib.AsyncExitStack() as undo:
        undo.push_async_callback(machine.stop)
        try:
            await asyncio.wait_for(machine.receive(), None if is_emulated else ACCELERATED_START_S)
        except (TimeoutError, WorldError):
            if is_emulated:
                raise
            return None
        if not isinstance(response := await machine.receive(), messages.Ready):
            raise WorldError(f"the virtual machine has not started: {str(response)[:200]!a}", field="runtime")
        await machine.save(snapshot)
        undo.pop_all()
    return machine


def _list_options(qemu: Qemu, folder: Path, boot: Path, memory_bytes: int) -> list[str]:
    is_emulated = qemu.accelerator == EMULATION
    cores = 1 if is_emulated else min(os.cpu_count() or 1, CORES_MAX)
    return [
        *qemu.command,
        *("-accel", qemu.accelerator, "-cpu", "Haswell-v4,check=off" if is_emulated else "host"),
        *("-smp", str(cores), "-m", str(memory_bytes // MIB), "-nodefaults", "-no-user-config", "-no-reboot"),
        *("-nic", "none", "-display", "none", "-append", _KERNEL_OPTIONS),
        *("-kernel", str(boot / image.KERNEL), "-initrd", str(boot / image.ROOT)),
        *("-drive", f"file={_escape(folder / 'disk')},if=virtio,format=raw"),
        *("-chardev", f"file,id=log,append=on,path={_escape(folder / 'log')}", "-serial", "chardev:log"),
        *("-chardev", "stdio,id=host,signal=off", "-device", "virtio-serial-pci,max_ports=2"),
        *("-device", "virtserialport,chardev=host"),
    ]


async def _launch(words: list[str], log: Path) -> Machine:
    ours, theirs = socket.socketpair()
    log.write_bytes(b"")
    with theirs, log.open("ab") as errors:
        process = await asyncio.create_subprocess_exec(
            *(*words, "-chardev", f"socket,id=monitor,fd={theirs.fileno()}", "-mon", "monitor,mode=control"),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=errors,
            pass_fds=[theirs.fileno()],
            limit=messages.PIECE_BYTES,
        )
    return Machine(process, ours, log)


def _escape(path: Path) -> str:
    return str(path).replace(",", ",,")
