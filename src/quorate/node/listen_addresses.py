"""Chooses and checks the addresses at which the processes of a deployment listen."""

from __future__ import annotations

import contextlib
import errno
import ipaddress
import socket
from collections.abc import Sequence
from typing import Any

from quorate.errors import InvalidField, PortTaken
from quorate.model.nodes.addresses import PORT_MAX, NodeAddress, parse_endpoint

LOOPBACK = "127.0.0.1"
SET_ASIDE_S_MAX = 0.2  # the timeout of the connection that reserves a port


def consecutive_addresses(first: str, count: int) -> list[NodeAddress]:
    """Return `count` addresses with consecutive ports, starting at `first`."""
    host, port = parse_endpoint(first, "listen")
    if port + count - 1 > PORT_MAX:
        limit = f"port {PORT_MAX - count + 1}"
        raise InvalidField(
            f"{count} consecutive ports are needed, but this port is too high to leave room for them",
            field="listen",
            limit=limit,
            fix="choose a lower port",
        )
    return [NodeAddress(host, port + step) for step in range(count)]


def require_free(address: str, fix: str) -> None:
    """Raise PortTaken if the address is in use, or InvalidField if this machine cannot listen there."""
    try:
        bound(parse_endpoint(address, "listen")).close()
    except OSError as error:
        if error.errno == errno.EADDRINUSE:
            raise PortTaken(
                f"{address} is already in use", field="listen", fix=f"stop the program that listens there, or {fix}"
            ) from None
        limit = "an address of this machine, and a port that you may use"
        raise InvalidField(f"{address}: {error.strerror}", field="listen", limit=limit, fix=fix) from None


def kept_or_free(host: str, before: Sequence[str]) -> list[str]:
    """Return an address on `host` for each of `before`, with the same port if it is free, and else with another. The
    ports are reserved for a minute, so that they are still free when their processes start."""
    with contextlib.ExitStack() as held:
        listeners: dict[int, socket.socket] = {}
        for index, address in enumerate(before):
            with contextlib.suppress(OSError, InvalidField):
                port = parse_endpoint(address, "listen").port
                listeners[index] = held.enter_context(bound(NodeAddress(host, port)))
        try:
            for index in set(range(len(before))) - listeners.keys():
                listeners[index] = held.enter_context(bound(NodeAddress(host, 0)))
        except OSError as error:
            raise PortTaken(
                f"there is no free port on {host}: {error.strerror}", field="port", fix="close some programs"
            ) from None
        return [str(NodeAddress(host, _reserve_port(listeners[index]))) for index in range(len(before))]


def _reserve_port(listener: socket.socket) -> int:
    """Return the port of `listener`, and keep the kernel from assigning it as an ephemeral port for a minute.

    Seconds pass between the choice of a port and the start of its process. A connection that the listener closes first
    stays in TIME_WAIT for that minute, and a server that binds the port explicitly still gets it (ip(7), SO_REUSEADDR).
    """
    sockaddr = listener.getsockname()
    with contextlib.suppress(OSError), socket.socket(listener.family) as caller:  # a firewall may block this connection
        for end in (listener, caller):
            end.settimeout(SET_ASIDE_S_MAX)
        caller.connect(sockaddr)
        listener.accept()[0].close()
    return int(sockaddr[1])


def host_towards(address: str) -> str:
    """Return the local address that routes to `address`, or an empty string if there is no route. Nothing is sent."""
    with contextlib.suppress(OSError):
        family, sockaddr = _resolved(parse_endpoint(address, "desk"))
        with socket.socket(family, socket.SOCK_DGRAM) as probe:
            probe.connect(sockaddr)
            return str(probe.getsockname()[0])
    return ""


def is_loopback(address: str) -> bool:
    """Return whether `address` resolves to loopback, as a machine's own host name does on many systems."""
    with contextlib.suppress(OSError):
        return ipaddress.ip_address(_resolved(parse_endpoint(address, "listen"))[1][0]).is_loopback
    return False


def _resolved(endpoint: NodeAddress) -> tuple[socket.AddressFamily, Any]:
    family, _, _, _, sockaddr = socket.getaddrinfo(*endpoint, type=socket.SOCK_STREAM)[0]
    return family, sockaddr


def bound(endpoint: NodeAddress) -> socket.socket:
    """Return a server socket. It sets SO_REUSEADDR, so connections from the last start do not block the port."""
    family, sockaddr = _resolved(endpoint)
    return socket.create_server(sockaddr, family=family)
