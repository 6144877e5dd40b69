"""Serves the HTTP door on a Unix socket that only its owner can open. `routes` has the answers.

The socket has mode 0600 from its first moment. A socket of a dead process is replaced; a socket that answers is not.
The node handles signals itself. Cancel `serve` to stop the server: open questions then have one second to finish.
"""

from __future__ import annotations

import asyncio
import importlib
import os
import socket
from pathlib import Path

from quorate.doors.verbs.table import Desks
from quorate.errors import NetworkRunning, WorldError
from quorate.node.config import check_socket_path

OTHERS = 0o177


async def serve(desks: Desks, socket_path: Path) -> None:
    """Serves on `socket_path` until it is cancelled. Removes the socket at the end.

    Raises PathTooLong, NetworkRunning if another process answers there, or WorldError.
    """
    listener = _listen(socket_path)
    try:
        if "requester" not in desks:
            # Most other doors are never opened, and the HTTP stack costs time and memory. The node works on meanwhile.
            await _first_caller(listener)
            await asyncio.to_thread(importlib.import_module, "quorate.doors.uvicorn_server")
        from quorate.doors.uvicorn_server import answer_on

        await answer_on(listener, desks)
    finally:
        listener.close()
        socket_path.unlink(missing_ok=True)


async def _first_caller(listener: socket.socket) -> None:
    loop, called = asyncio.get_running_loop(), asyncio.Event()
    loop.add_reader(listener.fileno(), called.set)
    try:
        await called.wait()
    finally:
        loop.remove_reader(listener.fileno())


def _listen(path: Path) -> socket.socket:
    check_socket_path(path)
    _remove_stale(path)
    listener = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    before = os.umask(OTHERS)
    try:
        listener.bind(os.fspath(path))
        listener.listen(1024)
    except OSError as fault:
        listener.close()
        raise WorldError(
            f"{path}: {fault.strerror}", field="socket", fix="check that its folder exists and is yours"
        ) from None
    finally:
        os.umask(before)
    listener.setblocking(False)
    return listener


def _remove_stale(path: Path) -> None:
    if not path.is_socket():
        return
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as probe:
        try:
            probe.connect(os.fspath(path))
        except OSError:
            path.unlink(missing_ok=True)
            return
    raise NetworkRunning(
        f"another node answers on {path}", field="QUORATE_HOME", fix="stop it, or use another QUORATE_HOME"
    )
