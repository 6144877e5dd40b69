"""Makes WASI calls as a guest would, on the real linear memory and session, without a module."""

from __future__ import annotations

import struct
from collections.abc import Mapping, Sequence
from typing import Any

import msgspec

from quorate.crypto.digests import blob_digest
from quorate.execute.engine import COMMAND, RunEnd, Task
from quorate.execute.wasm.linear_memory import LinearMemories
from quorate.execute.wasm.wasi.abi import CALL_SIGNATURES, Errno, Right
from quorate.execute.wasm.wasi.dispatch import answer_call
from quorate.execute.wasm.wasi.file_content import Mount
from quorate.execute.wasm.wasi.meter import FUEL_RESERVE
from quorate.execute.wasm.wasi.paths import CREATE, FOLLOW, TRUNCATE
from quorate.execute.wasm.wasi.session import WasiSession
from quorate.execute.wasm.wasi.streams import GuestListener
from quorate.model.program import GIVEN
from quorate.model.runs.trap import RunStatus
from quorate.model.runs.workspace import NO_WORKSPACE, RunFile

ROOT = 3
MEMORY_BYTES = 4 << 20
ANSWER, VECTOR, TEXTS, BUFFER = 0, 128, 1024, 16_384
"""Places in the guest's memory."""
BOTH = Right.READ | Right.WRITE


class CallingGuest:
    def __init__(
        self,
        files: Mapping[str, bytes] | None = None,
        mounts: Sequence[Mount] = (),
        listener: GuestListener | None = None,
        environment: tuple[str, ...] = (),
        **fields: Any,
    ) -> None:
        sent = tuple(RunFile(*file) for file in sorted((files or {}).items()))
        workspace = msgspec.structs.replace(NO_WORKSPACE, name="guest", files=sent, environment=environment)
        workspace = msgspec.structs.replace(workspace, tree=fields.pop("tree", None))
        fields = {"given": GIVEN, "digest": blob_digest(b""), **fields}
        task = Task(id=b"", module=b"", profile=COMMAND, workspace=workspace, **fields)
        self.fuel = task.limits.fuel + FUEL_RESERVE
        self.memory = LinearMemories()
        self.memory.begin(task.limits.memory_bytes, MEMORY_BYTES)
        self._handle = self.memory.create(MEMORY_BYTES, 0, 65_536)
        self.session = WasiSession(task, self, self.memory, mounts, listener)

    def get_fuel(self) -> int:
        return self.fuel

    def set_fuel(self, fuel: int) -> None:
        self.fuel = fuel

    def call(self, name: str, *operands: int | str) -> int:
        """A text stands for two operands: its pointer and its size."""
        numbers, at = [], TEXTS
        for operand in operands:
            if isinstance(operand, str):
                text = operand.encode(errors="surrogateescape")
                self.session.write(at, text)
                numbers += [at, len(text)]
                at += len(text)
            else:
                numbers.append(operand)
        kinds = CALL_SIGNATURES[name].params
        unsigned = [number % 2 ** int(kind[1:]) for number, kind in zip(numbers, kinds, strict=True)]
        errno = answer_call(self.session, name, unsigned)
        if self.session.fault is not None:
            raise self.session.fault
        return errno

    def ask(self, name: str, *operands: int | str) -> int:
        """The number that a call writes where its last operand points."""
        self.session.write(ANSWER, bytes(8))
        assert self.call(name, *operands, ANSWER) == Errno.OK
        return int.from_bytes(self.session.read(ANSWER, 8), "little")

    def try_open(self, path: str, how: int = 0, rights: int = Right.READ, folder: int = ROOT) -> int:
        return self.call("path_open", folder, FOLLOW, path, how, rights, 0, 0, ANSWER)

    def open(self, path: str, how: int = 0, rights: int = Right.READ, flags: int = 0) -> int:
        return self.ask("path_open", ROOT, FOLLOW, path, how, rights, 0, flags)

    def write(self, number: int, data: bytes) -> int:
        self.session.write(BUFFER, data)
        self.session.write(VECTOR, struct.pack("<II", BUFFER, len(data)))
        return self.call("fd_write", number, VECTOR, 1, ANSWER)

    def read(self, number: int, size: int = 1000) -> bytes:
        self.session.write(VECTOR, struct.pack("<II", BUFFER, size))
        return self.session.read(BUFFER, self.ask("fd_read", number, VECTOR, 1))

    def save(self, path: str, data: bytes) -> None:
        number = self.open(path, CREATE | TRUNCATE, Right.WRITE)
        self.write(number, data)
        self.call("fd_close", number)

    def names(self, number: int, cookie: int = 0) -> list[str]:
        rest, found = self.session.read(BUFFER, self.ask("fd_readdir", number, BUFFER, 60_000, cookie)), []
        while rest:
            end = 24 + int.from_bytes(rest[16:20], "little")
            found.append(rest[24:end].decode())
            rest = rest[end:]
        return found

    def end(self) -> RunEnd:
        self.memory.release(self._handle)
        return self.session.finish(RunEnd(RunStatus.SUCCESS, self.session.meter.fuel_used))

    def files(self) -> dict[str, bytes]:
        ended = self.end()
        assert ended.status is RunStatus.SUCCESS, ended.log
        return {file.path: file.content for file in ended.files}
