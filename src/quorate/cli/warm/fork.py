"""A fork of the warm process. It takes the place of one front, runs its command, and ends."""

from __future__ import annotations

import contextlib
import fcntl
import io
import os
import select
import signal
import socket
import sys
from functools import partial
from typing import NoReturn, TextIO

from quorate.cli.main import interrupted, main
from quorate.cli.warm import fingerprint
from quorate.cli.warm.messages import BEGUN, COMMAND_BYTES_MAX, DESCRIPTORS_MAX, HandedCommand
from quorate.client.local.places import Place

PATIENCE_S = 10.0


def attend(connection: socket.socket, server: socket.socket | None) -> NoReturn:
    """Runs the command of the front at `connection`. Every refusal just ends the connection; the front then runs the
    command itself."""
    try:
        signal.signal(signal.SIGCHLD, signal.SIG_DFL)
        signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGINT})
        command, received = _receive(connection)
        own, lifeline, folder, *inherited = _moved_above(max(command.numbers), [connection.detach(), *received])
        place = _place_with_workers(*_moved_above(max(command.numbers), [server.detach()])) if server else None
        connection = socket.socket(fileno=own)
        connection.setblocking(True)
        _die_with_front(lifeline)
        _take_place(command, folder, inherited)
        connection.send(BEGUN)
        code = _run(command.arguments, place)
        _let_go(command.numbers)
        connection.send(b"%d" % code)
        connection.recv(1)  # while the front may send signals, no other process must get this id
    finally:
        os._exit(0)


def _receive(connection: socket.socket) -> tuple[HandedCommand, list[int]]:
    fingerprint.require_alike(fingerprint.peer_of(connection))
    connection.settimeout(PATIENCE_S)
    connection.send(b"%d" % os.getpid())
    data, descriptors, flags, _ = socket.recv_fds(connection, COMMAND_BYTES_MAX, DESCRIPTORS_MAX)
    if flags & (socket.MSG_TRUNC | socket.MSG_CTRUNC):
        raise ValueError("the command is too large to pass to a warm process")
    command = HandedCommand.from_bytes(data)
    if command.interpreter != fingerprint.interpreter():
        raise ValueError("the calling process uses another Python or another version of Quorate")
    return command, descriptors


def _moved_above(number: int, descriptors: list[int]) -> list[int]:
    """Gives the descriptors higher numbers, so that the front's numbers are free."""
    moved = [fcntl.fcntl(descriptor, fcntl.F_DUPFD_CLOEXEC, number + 1) for descriptor in descriptors]
    for descriptor in descriptors:
        os.close(descriptor)
    return moved


def _place_with_workers(server: int) -> Place:
    from quorate.cli.warm.workers import run_kept

    return Place(workers=partial(run_kept, server))


def _die_with_front(lifeline: int) -> None:
    """Only the front has the other end of this pipe. When it closes, the kernel kills this process, even if that is
    stopped or busy (fcntl(2), F_SETSIG)."""
    fcntl.fcntl(lifeline, fcntl.F_SETOWN, os.getpid())
    fcntl.fcntl(lifeline, fcntl.F_SETSIG, signal.SIGKILL)
    fcntl.fcntl(lifeline, fcntl.F_SETFL, os.O_ASYNC)
    if select.select([lifeline], [], [], 0)[0]:
        raise ConnectionError("the calling process has already exited")


def _take_place(command: HandedCommand, folder: int, inherited: list[int]) -> None:
    os.fchdir(folder)
    os.umask(command.umask)
    os.environb.clear()
    os.environb.update(command.variables)
    for descriptor, number in zip(inherited, command.numbers, strict=True):
        os.dup2(descriptor, number)
        os.close(descriptor)
    sys.stdin = _reopened(sys.stdin)
    sys.stdout = _reopened(sys.stdout)
    sys.stderr = _reopened(sys.stderr)


def _reopened(stream: TextIO) -> TextIO:
    """A stream remembers what kind of file it had at its start, so the front's files need new ones."""
    raw = io.FileIO(stream.fileno(), stream.mode, closefd=False)
    buffer = io.BufferedReader(raw) if raw.readable() else io.BufferedWriter(raw)
    return io.TextIOWrapper(buffer, stream.encoding, stream.errors, "\n", line_buffering=True)


def _run(arguments: list[str], place: Place | None) -> int:
    """The exit code that Python itself would make of the command's end."""
    try:
        signal.pthread_sigmask(signal.SIG_UNBLOCK, {signal.SIGINT})
        return main(arguments, place)
    except KeyboardInterrupt:
        return interrupted(arguments)
    except SystemExit as end:
        return end.code if isinstance(end.code, int) else int(end.code is not None)
    except Exception as error:
        sys.excepthook(type(error), error, error.__traceback__)
        return 1
    finally:
        signal.signal(signal.SIGINT, signal.SIG_IGN)


def _let_go(numbers: list[int]) -> None:
    """Closes the front's files, so that a pipe or a lock ends when the front does."""
    for stream in (sys.stdout, sys.stderr):
        with contextlib.suppress(OSError):
            stream.flush()
    for number in numbers:
        os.close(number)
