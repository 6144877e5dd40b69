"""Speaks HTTP on a socket that listens already."""

from __future__ import annotations

import asyncio
import contextlib
import socket
from collections.abc import Generator

import uvicorn

from quorate.doors.routes import app
from quorate.doors.verbs import OWNER
from quorate.doors.verbs.table import Desks

CLOSE_S = 1
KEEP_ALIVE_S = 75


class _Server(uvicorn.Server):
    @contextlib.contextmanager
    def capture_signals(self) -> Generator[None, None, None]:
        """The node handles signals itself."""
        yield


async def answer_on(listener: socket.socket, desks: Desks) -> None:
    """Answers until it is cancelled."""
    settings = uvicorn.Config(
        app(desks, OWNER),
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
        await asyncio.shield(serving)
    finally:
        server.should_exit = True
        with contextlib.suppress(asyncio.CancelledError):
            await serving
