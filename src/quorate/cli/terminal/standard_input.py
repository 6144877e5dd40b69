"""Decides whether standard input is meant for the program, and reads the options that take a file or `-`.

Under `ssh` or a test runner, a command often inherits a pipe that is never written or closed, so reading would hang. A
slow command before `|` looks the same at first, but skipping its data would give a wrong result. The difference is that
only the slow command's pipe is the standard output of a process.
"""

from __future__ import annotations

import contextlib
import os
import stat
import sys
from pathlib import Path

from quorate.cli.terminal import render
from quorate.errors import InvalidField
from quorate.files.operating_system import await_input
from quorate.files.saved_text import read_bytes

PATIENCE_S = 1.0  # how long to wait for data before looking for a process that writes to the pipe


def is_redirected(descriptor: int = 0) -> bool:
    """Return whether a file or another command feeds this descriptor. Read nothing; print a note if no data comes."""
    if not is_stream(descriptor):
        return False
    if await_input(descriptor, PATIENCE_S):
        return True
    found = os.fstat(descriptor)
    if stat.S_ISFIFO(found.st_mode) and _is_output_of_a_process(found):
        render.note_field("waiting", f"for standard input; to run without it, add < {os.devnull}")
        return True
    if await_input(descriptor, 0):  # the writer may have ended during the search
        return True
    render.note_field("warning", "no data has arrived on standard input, so none is sent; --input - waits for it")
    return False


def is_stream(descriptor: int = 0) -> bool:
    """Return whether the descriptor is open, and neither a terminal nor /dev/null."""
    try:
        return not stat.S_ISCHR(os.fstat(descriptor).st_mode)
    except OSError:
        return False


def is_pending(descriptor: int = 0) -> bool:
    """Return whether the descriptor has neither data nor an end so far."""
    return is_stream(descriptor) and not await_input(descriptor, 0)


def refuse_unread(cause: str, descriptor: int = 0) -> None:
    """Raise InvalidField if there is input that the program does not get. Read nothing, because it may be meant for an
    enclosing shell loop."""
    with contextlib.suppress(OSError):
        if _has_unread_data(descriptor):
            fix = f"add --input - to pass it on, or < {os.devnull} to run without it"
            raise InvalidField(f"standard input has data, but {cause}", field="input", fix=fix)


def _has_unread_data(descriptor: int) -> bool:
    found = os.fstat(descriptor)
    if stat.S_ISREG(found.st_mode):
        return os.lseek(descriptor, 0, os.SEEK_CUR) < found.st_size
    if sys.platform == "win32" or stat.S_ISCHR(found.st_mode):
        return False
    import fcntl
    import termios

    if await_input(descriptor, 0):  # the pipe or socket has data, or has ended
        return any(fcntl.ioctl(descriptor, termios.FIONREAD, bytes(4)))
    return sys.platform == "linux" and stat.S_ISFIFO(found.st_mode) and _is_output_of_a_process(found)


def _is_output_of_a_process(pipe: os.stat_result) -> bool:
    if sys.platform != "linux" or not os.path.exists("/proc/self"):
        return True  # Without /proc, assume so: waiting is better than a wrong result.
    for pid in filter(str.isdecimal, os.listdir("/proc")):
        with contextlib.suppress(OSError):
            if os.path.samestat(os.stat(f"/proc/{pid}/fd/1"), pipe):
                return True
    return False


def file_or_input(file: Path | str, option: str, bytes_max: int, fix: str) -> bytes:
    """Read a file, or standard input for `-`. Raise UnreadableFile, or TooLarge with the advice `fix`."""
    return read_bytes(sys.stdin.buffer if str(file) == "-" else file, option, bytes_max, fix)


def warn_unless_utf8(lines: list[bytes], option: str) -> None:
    """Warn about the first line that is not UTF-8. It may be meant as bytes, or be text in another encoding."""
    for number, line in enumerate(lines, 1):
        try:
            line.decode()
        except UnicodeDecodeError:
            text = f"line {number} of --{option} is not UTF-8, and is treated as bytes; if it is text, save it as UTF-8"
            render.note_field("warning", text)
            return
