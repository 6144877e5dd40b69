"""Limits how much of a TCP connection's outgoing data waits in the kernel, which otherwise accepts megabytes."""

from __future__ import annotations

import contextlib
import socket
import sys

# The Python of conda lacks this name on Linux, and Windows has no such option.
_TCP_NOTSENT_LOWAT = getattr(socket, "TCP_NOTSENT_LOWAT", 25 if sys.platform == "linux" else None)


def limit_unsent_bytes(connection: socket.socket, limit_bytes: int) -> None:
    """Let the kernel hold about `limit_bytes` that it has not sent yet, where the system can."""
    if _TCP_NOTSENT_LOWAT is not None:
        with contextlib.suppress(OSError):
            connection.setsockopt(socket.IPPROTO_TCP, _TCP_NOTSENT_LOWAT, limit_bytes)
