"""Free ports of the loopback interface."""

from __future__ import annotations

import contextlib
import socket
from collections.abc import Iterable, Iterator

from quorate.model.nodes.addresses import parse_endpoint
from quorate.node.listen_addresses import LOOPBACK, kept_or_free


def free_ports(count: int) -> list[int]:
    """Different ports that nothing listens on, and that no other test is given in the next minute."""
    return [parse_endpoint(address, "listen").port for address in kept_or_free(LOOPBACK, [""] * count)]


@contextlib.contextmanager
def held(ports: Iterable[int]) -> Iterator[None]:
    """No other test is given these ports while their servers are dead. Nothing listens here, so the servers can."""
    with contextlib.ExitStack() as holders:
        for port in ports:
            holder = holders.enter_context(socket.socket())
            holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            holder.bind((LOOPBACK, port))
        yield
