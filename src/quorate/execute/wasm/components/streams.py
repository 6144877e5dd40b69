"""The resources and functions of wasi:io. A stream is always ready, so only timers make a guest wait."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from quorate.execute.wasm.components.session import ComponentSession, Resource
from quorate.execute.wasm.components.values import U32, Integer, Variant
from quorate.execute.wasm.wasi import clock
from quorate.execute.wasm.wasi.inodes import FileInode, Inode, StreamInode
from quorate.execute.wasm.wasi.meter import GuestStopped
from quorate.model.runs.trap import RunStatus
from quorate.model.units import KIB, MIB

READ_BYTES_MAX = 64 * KIB
WRITE_BYTES_MAX = MIB
"""WASI allows short reads and writes. These are the sizes of wasmtime, on which careless programs may rely."""


class CallFailed(Exception):
    """The guest gets `payload` as the error of its call, and goes on."""

    def __init__(self, payload: Any = None) -> None:
        self.payload = payload


def read_inode(session: ComponentSession, inode: Inode, offset: int, size: int) -> bytes:
    """Return the next bytes of a file or stream."""
    size = min(size, READ_BYTES_MAX)
    if isinstance(inode, FileInode):
        return inode.read(offset, size)
    assert isinstance(inode, StreamInode)
    return session.streams.read(inode.stream, size)


class Pollable(Resource):
    """An event that occurs when the monotonic clock reaches `due_ns`."""

    name = "pollable"

    def __init__(self, session: ComponentSession, due_ns: int = 0) -> None:
        super().__init__(session)
        self.due_ns = due_ns

    def ready(self) -> bool:
        return self.due_ns <= clock.read_clock_ns(self.session.meter, clock.MONOTONIC)

    def block(self) -> None:
        meter = self.session.meter
        meter.slept_ns += max(0, self.due_ns - clock.read_clock_ns(meter, clock.MONOTONIC))


def poll(session: ComponentSession, pollables: Sequence[Pollable]) -> list[Integer]:
    """Advance the clocks to the first event, and return the indexes of all events that are ready."""
    if not pollables:
        raise GuestStopped(RunStatus.ABORTED, "the program called poll with an empty list, which WASI forbids")
    min(pollables, key=lambda pollable: pollable.due_ns).block()
    return [Integer(U32, index) for index, pollable in enumerate(pollables) if pollable.ready()]


class AlwaysReady(Resource):
    def subscribe(self) -> Pollable:
        return Pollable(self.session)


class _Stream(AlwaysReady):
    """A position in a file or in one of the guest's streams. It keeps a file open after its descriptor is gone."""

    def __init__(self, session: ComponentSession, inode: Inode, offset: int = 0) -> None:
        super().__init__(session)
        self._inode = inode
        self._offset = offset
        inode.opened += 1

    def drop(self) -> None:
        super().drop()
        self._inode.opened -= 1
        self._inode.free_if_unused(self.session.meter)


class InputStream(_Stream):
    name = "input-stream"

    def read(self, size: int) -> bytes:
        data = read_inode(self.session, self._inode, self._offset, size)
        if size and not data:
            raise CallFailed(Variant("closed"))
        self._offset += len(data)
        return data

    def skip(self, size: int) -> int:
        skipped = len(self.read(size))
        self.session.meter.pay(skipped)
        return skipped

    blocking_read = read
    blocking_skip = skip


class OutputStream(_Stream):
    name = "output-stream"
    appends = False

    def check_write(self) -> int:
        return WRITE_BYTES_MAX

    def write(self, data: bytes) -> None:
        inode = self._inode
        if isinstance(inode, StreamInode):
            self.session.streams.write(inode.stream, data)
        elif data:
            assert isinstance(inode, FileInode)
            inode.write(self.session.meter, inode.size if self.appends else self._offset, data)
            self._offset += len(data)

    def flush(self) -> None:
        """Do nothing, because no write is buffered."""

    def write_zeroes(self, size: int) -> None:
        if size > WRITE_BYTES_MAX:
            raise GuestStopped(RunStatus.ABORTED, "the program wrote more zeroes than check-write had permitted")
        self.session.meter.pay(size)
        self.write(bytes(size))

    def splice(self, source: InputStream, size: int) -> int:
        data = source.read(size)
        self.session.meter.pay(2 * len(data))
        self.write(data)
        return len(data)

    blocking_write_and_flush = write
    blocking_flush = flush
    blocking_write_zeroes_and_flush = write_zeroes
    blocking_splice = splice


FUNCTIONS = {"io/poll#poll": poll}
RESOURCES = (Pollable, InputStream, OutputStream)
