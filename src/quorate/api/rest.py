"""Serves the HTTP API on a Unix socket that only its owner can open, and optionally on TCP. `routes` handles requests.

The socket is created with mode 0600. A dead process's socket is replaced, but a live one is not. The node handles
signals itself. Cancel `serve` to stop the server: open requests then have one second to finish.
"""

from __future__ import annotations

import asyncio
import importlib
import os
import socket
from contextlib import ExitStack
from pathlib import Path
from typing import TYPE_CHECKING

from quorate.api.endpoints.registry import ACCESS, REQUESTER, Handlers
from quorate.errors import NetworkRunning, WorldError
from quorate.home.config import API_URL, TcpListener, api_url, check_socket_path
from quorate.model.users.access import DoorAddress

if TYPE_CHECKING:
    from quorate.node.deployment.tcp_listener import OpenListener

OTHERS = 0o177  # the umask that gives the socket mode 0600


async def serve(handlers: Handlers, socket_path: Path, tcp: TcpListener | None = None) -> None:
    """Serve until cancelled, and then remove the socket. Raises PathTooLong, WorldError, the errors of
    `open_tcp_listener`, or NetworkRunning if another process listens on the socket."""
    with ExitStack() as held:
        listener = held.enter_context(listen_unix(socket_path))
        held.callback(socket_path.unlink, missing_ok=True)
        handlers[ACCESS].address = DoorAddress(f"unix:{socket_path}")
        opened = _open_tcp(handlers, socket_path.parent, tcp, held)
        if REQUESTER not in handlers and not opened:
            # Only a requester gets many requests, so other nodes load the costly HTTP stack on first use, in a thread.
            await _first_caller(listener)
            for name in ("routes", "uvicorn_server"):
                await asyncio.to_thread(importlib.import_module, f"quorate.api.{name}")
        from quorate.api.routes import ApiApp
        from quorate.api.same_origin import LOOPBACK, SameOrigin
        from quorate.api.uvicorn_server import answer_on

        app = ApiApp(handlers)
        async with asyncio.TaskGroup() as servers:
            servers.create_task(answer_on(listener, app.at_socket))
            if tcp and opened:
                hosts = None if opened.tls else (opened.endpoint.host, *LOOPBACK)
                servers.create_task(
                    answer_on(opened.listener, SameOrigin(app.over_tcp, hosts, tcp.origins), opened.tls)
                )


def _open_tcp(handlers: Handlers, folder: Path, tcp: TcpListener | None, held: ExitStack) -> OpenListener | None:
    """Open the TCP listener, if one is configured, and record its address for invitations and commands."""
    if not (tcp and tcp.address):
        (folder / API_URL).unlink(missing_ok=True)
        return None
    from quorate.node.deployment.tcp_listener import open_tcp_listener

    opened = open_tcp_listener(tcp, api_url(folder))
    held.enter_context(opened.listener)
    opened.note_in(folder)
    handlers[ACCESS].aliases = [handlers[ACCESS].address.url, *opened.aliases, *tcp.origins]
    handlers[ACCESS].address = DoorAddress(opened.url, authority=opened.authority)
    return opened


async def _first_caller(listener: socket.socket) -> None:
    loop, called = asyncio.get_running_loop(), asyncio.Event()
    loop.add_reader(listener.fileno(), called.set)
    try:
        await called.wait()
    finally:
        loop.remove_reader(listener.fileno())


def listen_unix(path: Path) -> socket.socket:
    check_socket_path(path)
    _remove_stale(path)
    listener = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    before = os.umask(OTHERS)
    try:
        listener.bind(os.fspath(path))
        listener.listen(1024)
    except OSError as error:
        listener.close()
        raise WorldError(
            f"the node cannot listen on {path}: {error.strerror}",
            field="socket",
            fix="check that the socket's directory exists and belongs to you",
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
        f"another node is already listening on {path}",
        field="QUORATE_HOME",
        fix="stop that node, or use another QUORATE_HOME",
    )
