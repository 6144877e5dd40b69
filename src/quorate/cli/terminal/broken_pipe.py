"""Handles a closed output pipe, as with `| head`.

Further output is dropped, and the command finishes its work and returns its normal exit code. Only a command that
merely streams updates exits early.
"""

from __future__ import annotations

import errno
import io
import os
import stat
import sys
from typing import TYPE_CHECKING, TextIO, TypeVar

from quorate.files.operating_system import IS_WINDOWS

if TYPE_CHECKING:
    from collections.abc import Awaitable

    from _typeshed import ReadableBuffer

T = TypeVar("T")
UNREAD = 141
"""The exit code that a shell reports for a program that was killed by SIGPIPE."""
POLL_S = 0.5


class ReaderGone(Exception):
    """Raised to end a streaming command silently when the reader of its output has closed the pipe."""

    def __init__(self, exit_code: int) -> None:
        self.exit_code = exit_code


class _Pipe(io.FileIO):
    def write(self, data: ReadableBuffer, /) -> int:
        try:
            return super().write(data)
        except ConnectionError:  # a broken pipe, or a socket that was reset
            return memoryview(data).nbytes
        except OSError as error:
            if IS_WINDOWS and error.errno == errno.EINVAL:  # its error for a broken pipe
                return memoryview(data).nbytes
            raise


def outlive_readers() -> None:
    """Wrap standard output and standard error so that writes to a closed pipe are dropped instead of failing."""
    sys.stdout = _wrap_pipe(sys.stdout)
    sys.stderr = _wrap_pipe(sys.stderr)


def _wrap_pipe(stream: TextIO) -> TextIO:
    if not _is_pipe(stream):
        return stream
    stream.flush()
    buffer = io.BufferedWriter(_Pipe(stream.fileno(), "w", closefd=False))
    return io.TextIOWrapper(buffer, stream.encoding, stream.errors, "\n", line_buffering=True)


def _is_pipe(stream: TextIO | None) -> bool:
    try:
        mode = os.fstat(stream.fileno()).st_mode if stream else 0
    except OSError:  # a stream in memory
        return False
    return stat.S_ISFIFO(mode) or stat.S_ISSOCK(mode)


async def while_read(following: Awaitable[T], exit_code: int = UNREAD) -> T:
    """Await `following`, but raise ReaderGone as soon as the output pipe is closed, even if nothing is written.

    Pass 0 as `exit_code` only if the command checks nothing, so that 0 cannot be mistaken for a passed check.
    """
    import asyncio
    import select

    if IS_WINDOWS or not _is_pipe(sys.stdout):  # Windows cannot ask whether a pipe is still read
        return await following
    poller = select.poll()
    task = asyncio.ensure_future(following)
    poller.register(sys.stdout, select.POLLERR)
    try:
        while not (await asyncio.wait([task], timeout=POLL_S))[0]:
            if poller.poll(0):
                raise ReaderGone(exit_code)
        return task.result()
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)
