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
SET_ASIDE_S_MAX = 0.2


def in_a_row(first: str, count: int) -> list[NodeAddress]:
    """`first` and the ports after it."""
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
    """Raises PortTaken, or InvalidField if nothing on this machine can listen there."""
    try:
        bound(parse_endpoint(address, "listen")).close()
    except OSError as fault:
        if fault.errno == errno.EADDRINUSE:
            raise PortTaken(
                f"{address} is already in use", field="listen", fix=f"stop the program that listens there, or {fix}"
            ) from None
        limit = "an address of this machine, and a port that you may use"
        raise InvalidField(f"{address}: {fault.strerror}", field="listen", limit=limit, fix=fix) from None


def kept_or_free(host: str, before: Sequence[str]) -> list[str]:
    """An address on `host` for each of `before`: with the same port if that is free, else with another one. The ports
    are set aside for a minute, so that their processes find them free."""
    with contextlib.ExitStack() as held:
        listeners: dict[int, socket.socket] = {}
        for place, address in enumerate(before):
            with contextlib.suppress(OSError, InvalidField):
                port = parse_endpoint(address, "listen").port
                listeners[place] = held.enter_context(bound(NodeAddress(host, port)))
        try:
            for place in set(range(len(before))) - listeners.keys():
                listeners[place] = held.enter_context(bound(NodeAddress(host, 0)))
        except OSError as fault:
            raise PortTaken(
                f"there is no free port on {host}: {fault.strerror}", field="port", fix="close some programs"
            ) from None
        return [str(NodeAddress(host, _set_aside(listeners[place]))) for place in range(len(before))]


def _set_aside(listener: socket.socket) -> int:
    """The port of `listener`. For a minute the kernel gives it to nobody who asks for any free port.

    Seconds pass between the choice of a port and the start of its process. A connection that the listener closes first
    stays in TIME_WAIT for that minute, and a server that names the port can still have it (ip(7), SO_REUSEADDR).
    """
    place = listener.getsockname()
    with contextlib.suppress(OSError), socket.socket(listener.family) as caller:  # a firewall may forbid it
        for end in (listener, caller):
            end.settimeout(SET_ASIDE_S_MAX)
        caller.connect(place)
        listener.accept()[0].close()
    return int(place[1])


def host_towards(address: str) -> str:
    """The address of this machine from which it reaches `address`. Empty if it has no route. Nothing is sent there."""
    with contextlib.suppress(OSError):
        family, place = _resolved(parse_endpoint(address, "desk"))
        with socket.socket(family, socket.SOCK_DGRAM) as probe:
            probe.connect(place)
            return str(probe.getsockname()[0])
    return ""


def is_loopback(address: str) -> bool:
    """Whether only this machine can reach it. Many systems resolve their own name so."""
    with contextlib.suppress(OSError):
        return ipaddress.ip_address(_resolved(parse_endpoint(address, "listen"))[1][0]).is_loopback
    return False


def _resolved(endpoint: NodeAddress) -> tuple[socket.AddressFamily, Any]:
    family, _, _, _, place = socket.getaddrinfo(*endpoint, type=socket.SOCK_STREAM)[0]
    return family, place


def bound(endpoint: NodeAddress) -> socket.socket:
    """Binds as a server does, so the closing connections of the last start do not count as users of the port."""
    family, place = _resolved(endpoint)
    return socket.create_server(place, family=family)
