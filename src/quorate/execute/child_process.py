"""Starts and ends the child processes that work on jobs, and exchanges frames (messages) with them.

A child gets one end of a socket pair as its standard input, and replies on it (see `parent_channel`). It inherits no
other file descriptor or environment variable unless the caller passes them. The child jails itself, and from then on
dies when the thread that started it ends (see `worker_jail`). `IDLE_GROUP` can give children the lowest CPU priority.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import socket
import sys
import time
import weakref
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from subprocess import DEVNULL, Popen
from typing import Any

from quorate.errors import MalformedBytes
from quorate.execute import frames
from quorate.execute.limits.idle_group import IDLE_GROUP
from quorate.model.units import MIB

PYTHON = (sys.executable, "-I", "-B")
ENVIRONMENT_DEFAULT = {"LANG": "C.UTF-8", "TZ": "UTC", "PATH": "/usr/bin:/bin"}
SEND_BUFFER_BYTES = MIB


class Channel:
    """Exchanges frames with an untrusted peer over a socket. Use it in one event loop, or by `request_blocking` only.

    Reading raises OSError if the peer is gone, or if a frame is malformed or larger than `frame_bytes_max`.
    """

    def __init__(self, end: socket.socket, frame_bytes_max: int = frames.FRAME_BYTES_MAX) -> None:
        end.setblocking(False)
        self.socket = end
        self._received = frames.FrameReader(size_max=frame_bytes_max)
        self._unsent: deque[memoryview] = deque()
        self._readable = asyncio.Event()
        self._loop: asyncio.AbstractEventLoop | None = None

    @property
    def unsent_bytes(self) -> int:
        return sum(map(len, self._unsent))

    def send(self, *messages: object) -> None:
        """Send the messages in one write, so that the peer wakes only once. Buffer the rest if the socket is full."""
        self._unsent.append(memoryview(b"".join(map(frames.encode, messages))))
        if len(self._unsent) == 1 and not self._flush():
            self._loop = asyncio.get_running_loop()
            self._loop.add_writer(self.socket.fileno(), self._writable)

    async def receive(self, kind: Any) -> Any:
        """Return the next frame, decoded as `kind`. `asyncio.timeout` works, because this yields before each read."""
        try:
            while missing := self._received.missing_bytes():
                await self.readable()
                self._read(missing)
            return self._received.take(frames.decoder_of(kind))
        except MalformedBytes:
            raise ConnectionError("the child process sent an invalid response") from None

    def request_blocking(self, message: object, kind: Any, seconds: float) -> Any:
        """Send one frame and return the response. Raise TimeoutError if the exchange takes longer than `seconds`."""
        until = time.monotonic() + seconds
        self.socket.settimeout(seconds)
        self.socket.sendall(frames.encode(message))
        try:
            while missing := self._received.missing_bytes():
                if (left_s := until - time.monotonic()) <= 0:
                    raise TimeoutError
                self.socket.settimeout(left_s)
                self._read(missing)
            return self._received.take(frames.decoder_of(kind))
        except MalformedBytes:
            raise ConnectionError("the child process sent an invalid response") from None

    async def readable(self) -> None:
        """Wait until a read would not block."""
        if (descriptor := self.socket.fileno()) < 0:
            return
        self._loop = asyncio.get_running_loop()
        self._readable.clear()
        self._loop.add_reader(descriptor, self._readable.set)
        try:
            await self._readable.wait()
        finally:
            if self.socket.fileno() >= 0:  # after `close`, another socket may have reused the descriptor
                self._loop.remove_reader(descriptor)

    def close(self) -> None:
        """Close the socket. A pending `receive` raises OSError."""
        if self._loop is not None and self.socket.fileno() >= 0:
            self._loop.remove_reader(self.socket.fileno())
            self._loop.remove_writer(self.socket.fileno())
        self.socket.close()
        self._readable.set()

    def _read(self, missing: int) -> None:
        with contextlib.suppress(BlockingIOError):
            if not (data := self.socket.recv(max(frames.READ_BYTES, min(missing, SEND_BUFFER_BYTES)))):
                raise ConnectionError("the child process has ended")
            self._received.add(data)

    def _flush(self) -> bool:
        """Send as much buffered data as the socket accepts, and return whether the buffer is now empty."""
        try:
            while self._unsent:
                self._unsent[0] = self._unsent[0][self.socket.send(self._unsent[0]) :]
                if not self._unsent[0]:
                    self._unsent.popleft()
        except BlockingIOError:
            return False
        except OSError:
            self._unsent.clear()  # The peer is gone. `receive` reports that after reading the remaining frames.
        return True

    def _writable(self) -> None:
        if self._flush():
            asyncio.get_running_loop().remove_writer(self.socket.fileno())


class ChildProcess(Channel):
    """Starts a process and is the channel to it. Raises OSError if the process cannot be started.

    With `is_trusted`, the child has no jail. It shares this process's working directory and standard error, and is
    killed together with all processes that it starts.
    """

    def __init__(
        self,
        command: Sequence[str],
        environment: Mapping[str, str] = ENVIRONMENT_DEFAULT,
        *,
        frame_bytes_max: int = frames.FRAME_BYTES_MAX,
        folder: str = "/",
        inherited: Sequence[int] = (),
        is_trusted: bool = False,
    ) -> None:
        ours, theirs = socket_pair()
        with theirs, contextlib.ExitStack() as undo:
            undo.callback(ours.close)
            self.process = Popen(
                command,
                stdin=theirs.fileno(),
                stdout=DEVNULL,
                stderr=None if is_trusted else DEVNULL,
                env=environment,
                cwd=None if is_trusted else folder,
                close_fds=True,
                pass_fds=inherited,
                start_new_session=is_trusted,
            )
            undo.callback(self.process.wait)
            undo.callback(self.process.kill)
            IDLE_GROUP.hold(self.process)
            undo.pop_all()
        super().__init__(ours, frame_bytes_max)
        self._has_group = is_trusted

    def kill(self) -> None:
        """Kill the process without waiting for it. This method is thread-safe."""
        if self.process.returncode is None:
            IDLE_GROUP.release(self.process.pid)
        if self._has_group and self.process.returncode is None:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self.process.pid, signal.SIGKILL)
        self.process.kill()

    def end(self) -> int:
        """Kill and reap the process. Return its exit status, which is negative after a signal."""
        self.kill()
        self.close()
        return self.process.wait()

    def end_soon(self) -> asyncio.Future[int]:
        """Do the same as `end`, but wait in a thread, because the kernel is slow to free a large amount of memory."""
        self.kill()
        self.close()
        return asyncio.get_running_loop().run_in_executor(None, self.process.wait)


async def run_trusted_child(command: Sequence[str]) -> str:
    """Run a trusted child with this process's environment, and return its error message, which is empty on success.
    Cancelling the call kills the child."""
    try:
        child = ChildProcess(command, os.environ, is_trusted=True)
    except OSError as error:
        return str(error)
    try:
        return str(await child.receive(str))
    except OSError:
        return f"its process ended with {await child.end_soon()}"
    finally:
        await child.end_soon()


class ForkServer:
    """A child process that preloads its libraries and forks for each byte received, which is far faster than starting
    Python. The server receives only file descriptors, so no fork inherits another fork's secrets. It starts on demand,
    and ends on `close`, when this object is garbage-collected, or when this process exits."""

    def __init__(self, command: Sequence[str], environment: Mapping[str, str] = ENVIRONMENT_DEFAULT) -> None:
        self._command, self._environment = command, environment
        self._server: ChildProcess | None = None
        self.close: Callable[[], object] = lambda: None

    def fork(self, descriptors: Sequence[int], frame_bytes_max: int = frames.FRAME_BYTES_MAX) -> Channel:
        """Fork a child and return the channel to it, or raise OSError. The child gets its socket and `descriptors`."""
        if self._server is None or self._server.process.poll() is not None:
            self.close()
            self._server = ChildProcess(self._command, self._environment)
            self.close = weakref.finalize(self, self._server.end)
        ours, theirs = socket_pair()
        with theirs, contextlib.ExitStack() as undo:
            undo.callback(ours.close)
            socket.send_fds(self._server.socket, [b"f"], [theirs.fileno(), *descriptors])
            undo.pop_all()
        return Channel(ours, frame_bytes_max)


def socket_pair() -> tuple[socket.socket, socket.socket]:
    ends = socket.socketpair()
    for end in ends:
        end.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, SEND_BUFFER_BYTES)
    return ends
