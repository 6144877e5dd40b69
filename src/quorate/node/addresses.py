"""Chooses and checks the addresses at which the processes of a site listen."""

from __future__ import annotations

import contextlib
import errno
import ipaddress
import socket
from collections.abc import Sequence
from typing import Any

from quorate.errors import InvalidField, PortTaken
from quorate.model.endpoints import PORT_MAX, Endpoint, parse_endpoint

LOOPBACK = "127.0.0.1"


def in_a_row(first: str, count: int) -> list[Endpoint]:
    """`first` and the ports after it."""
    host, port = parse_endpoint(first, "listen")
    if port + count - 1 > PORT_MAX:
        limit = f"port {PORT_MAX - count + 1}"
        raise InvalidField(f"{count} ports in a row are needed", field="listen", limit=limit, fix="choose a lower port")
    return [Endpoint(host, port + step) for step in range(count)]


def require_free(address: str, fix: str) -> None:
    """Raises PortTaken, or InvalidField if nothing on this machine can listen there."""
    try:
        bound(parse_endpoint(address, "listen")).close()
    except OSError as fault:
        if fault.errno == errno.EADDRINUSE:
            raise PortTaken(f"{address} is in use", field="listen", fix=f"stop what listens there, or {fix}") from None
        limit = "an address of this machine, and a port that you may use"
        raise InvalidField(f"{address}: {fault.strerror}", field="listen", limit=limit, fix=fix) from None


def kept_or_free(host: str, before: Sequence[str]) -> list[str]:
    """An address on `host` for each of `before`: with the same port if that is free, else with another one."""
    with contextlib.ExitStack() as held:
        ports: dict[int, int] = {}
        for place, address in enumerate(before):
            with contextlib.suppress(OSError, InvalidField):
                port = parse_endpoint(address, "listen").port
                held.enter_context(bound(Endpoint(host, port)))
                ports[place] = port
        try:
            for place in set(range(len(before))) - ports.keys():
                ports[place] = held.enter_context(bound(Endpoint(host, 0))).getsockname()[1]
        except OSError as fault:
            raise PortTaken(
                f"no free port on {host}: {fault.strerror}", field="port", fix="close some programs"
            ) from None
    return [str(Endpoint(host, ports[place])) for place in range(len(before))]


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


def _resolved(endpoint: Endpoint) -> tuple[socket.AddressFamily, Any]:
    family, _, _, _, place = socket.getaddrinfo(*endpoint, type=socket.SOCK_STREAM)[0]
    return family, place


def bound(endpoint: Endpoint) -> socket.socket:
    """Binds as a server does, so the closing connections of the last start do not count as users of the port."""
    family, place = _resolved(endpoint)
    return socket.create_server(place, family=family)
