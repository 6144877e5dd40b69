"""Serves the HTTP door on a Unix socket that only its owner can open. `routes` has the answers.

The socket has mode 0600 from its first moment. A socket of a dead process is replaced; a socket that answers is not.
The node handles signals itself. Cancel `serve` to stop the server: open questions then have one second to finish.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import socket
from collections.abc import Callable, Generator
from pathlib import Path

import uvicorn

from quorate.doors.routes import app
from quorate.doors.verbs import OWNER
from quorate.errors import NetworkRunning, WorldError
from quorate.node.config import check_socket_path
from quorate.node.roles.requester.desk import JobDesk

CLOSE_S = 1
KEEP_ALIVE_S = 75
OTHERS = 0o177


class _Server(uvicorn.Server):
    @contextlib.contextmanager
    def capture_signals(self) -> Generator[None, None, None]:
        """The node handles signals itself."""
        yield


async def serve(desk: JobDesk, socket_path: Path, ready: Callable[[], None] = lambda: None) -> None:
    """Serves on `socket_path` until it is cancelled. Calls `ready` once it accepts connections. Removes the socket at
    the end.

    Raises PathTooLong, NetworkRunning if another process answers there, or WorldError.
    """
    listener = _listen(socket_path)
    settings = uvicorn.Config(
        app(desk, OWNER),
        lifespan="off",
        ws="none",
        log_config=None,
        access_log=False,
        proxy_headers=False,
        server_header=False,
        timeout_keep_alive=KEEP_ALIVE_S,
        timeout_graceful_shutdown=CLOSE_S,
    )
    server = _Server(settings)
    serving = asyncio.create_task(server.serve(sockets=[listener]))
    try:
        ready()
        await asyncio.shield(serving)
    finally:
        server.should_exit = True
        with contextlib.suppress(asyncio.CancelledError):
            await serving
        listener.close()
        socket_path.unlink(missing_ok=True)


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
