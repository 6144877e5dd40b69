"""A fork of the warm (preloaded) process. It runs one command for a "front", the process that the user started."""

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

PATIENCE_S = 10.0  # the socket timeout while receiving the command


def attend(connection: socket.socket, server: socket.socket | None) -> NoReturn:
    """Run the command from `connection`, then exit. If it is rejected, just exit; the front then runs it itself.
    `server`, if given, leads to the process that keeps the workers of `run --here` alive between commands."""
    try:
        signal.signal(signal.SIGCHLD, signal.SIG_DFL)
        signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGINT})
        command, received = _receive(connection)
        own, lifeline, folder, *inherited = _move_above(max(command.numbers), [connection.detach(), *received])
        place = _place_with_workers(*_move_above(max(command.numbers), [server.detach()])) if server else None
        connection = socket.socket(fileno=own)
        connection.setblocking(True)
        _die_with_front(lifeline)
        _adopt_context(command, folder, inherited)
        connection.send(BEGUN)
        code = _run(command.arguments, place)
        _close_files(command.numbers)
        connection.send(b"%d" % code)
        connection.recv(1)  # Keep this pid reserved while the front may still send signals to it.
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


def _move_above(number: int, descriptors: list[int]) -> list[int]:
    """Renumber the descriptors above `number`, so that the numbers that the front uses are free."""
    moved = [fcntl.fcntl(descriptor, fcntl.F_DUPFD_CLOEXEC, number + 1) for descriptor in descriptors]
    for descriptor in descriptors:
        os.close(descriptor)
    return moved


def _place_with_workers(server: int) -> Place:
    from quorate.cli.warm.workers import run_kept

    return Place(workers=partial(run_kept, server))


def _die_with_front(lifeline: int) -> None:
    """Have the kernel kill this process, even if stopped, when the front's end of the pipe closes (F_SETSIG)."""
    fcntl.fcntl(lifeline, fcntl.F_SETOWN, os.getpid())
    fcntl.fcntl(lifeline, fcntl.F_SETSIG, signal.SIGKILL)
    fcntl.fcntl(lifeline, fcntl.F_SETFL, os.O_ASYNC)
    if select.select([lifeline], [], [], 0)[0]:
        raise ConnectionError("the calling process has already exited")


def _adopt_context(command: HandedCommand, folder: int, inherited: list[int]) -> None:
    os.fchdir(folder)
    os.umask(command.umask)
    os.environb.clear()
    os.environb.update(command.variables)
    for descriptor, number in zip(inherited, command.numbers, strict=True):
        os.dup2(descriptor, number)
        os.close(descriptor)
    sys.stdin = _reopen(sys.stdin)
    sys.stdout = _reopen(sys.stdout)
    sys.stderr = _reopen(sys.stderr)


def _reopen(stream: TextIO) -> TextIO:
    """Return a new stream for the same descriptor. The old stream has cached the type of its original file."""
    raw = io.FileIO(stream.fileno(), stream.mode, closefd=False)
    buffer = io.BufferedReader(raw) if raw.readable() else io.BufferedWriter(raw)
    return io.TextIOWrapper(buffer, stream.encoding, stream.errors, "\n", line_buffering=True)


def _run(arguments: list[str], place: Place | None) -> int:
    """Run the command, and return the exit code that the Python interpreter would give it."""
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


def _close_files(numbers: list[int]) -> None:
    """Flush and close the front's files, so that its pipes and locks are released when the front exits."""
    for stream in (sys.stdout, sys.stderr):
        with contextlib.suppress(OSError):
            stream.flush()
    for number in numbers:
        os.close(number)
