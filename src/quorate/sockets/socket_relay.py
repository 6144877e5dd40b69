"""Copies bytes between two connections, because Zenoh can neither use a proxy nor take over an open socket."""

from __future__ import annotations

import asyncio
import contextlib
import socket
import threading
from functools import cache

from quorate.sockets.unsent_bytes import limit_unsent_bytes

BUFFER_BYTES = 65_536
IDLE_S = 60.0
"""Both ends of a live link send a keep-alive every few seconds."""


async def relay(first: socket.socket, second: socket.socket, idle_s: float = IDLE_S) -> None:
    """Relay between two non-blocking sockets, and close both when one ends or a direction is idle for `idle_s`."""
    await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(_copy_both(first, second, idle_s), _start_loop()))


@cache
def _start_loop() -> asyncio.AbstractEventLoop:
    """Start the thread of all relays. On the node's own loop, a long step would hold up the traffic of others."""
    loop = asyncio.SelectorEventLoop()
    threading.Thread(target=loop.run_forever, name="relay", daemon=True).start()
    return loop


async def _copy_both(first: socket.socket, second: socket.socket, idle_s: float) -> None:
    with first, second:
        copies = [asyncio.create_task(_copy(*ends, idle_s)) for ends in ((first, second), (second, first))]
        try:
            await asyncio.wait(copies, return_when=asyncio.FIRST_COMPLETED)
        finally:
            for copy in copies:
                copy.cancel()
            await asyncio.gather(*copies, return_exceptions=True)


async def _copy(source: socket.socket, sink: socket.socket, idle_s: float) -> None:
    loop = asyncio.get_running_loop()
    with contextlib.suppress(OSError):
        sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        # A backlog must stay in Zenoh's queues, where messages overtake blobs.
        limit_unsent_bytes(sink, BUFFER_BYTES)
        while True:
            async with asyncio.timeout(idle_s):
                if not (data := await loop.sock_recv(source, BUFFER_BYTES)):
                    return
                await loop.sock_sendall(sink, data)
            await asyncio.sleep(0)  # neither call yields while its socket is ready
