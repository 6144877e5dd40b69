"""The address of a node: `10.0.0.1:7700`, `[fd00::1]:7700` or `host.example:7700`."""

from __future__ import annotations

import ipaddress
import re
from typing import Literal, NamedTuple

from quorate.errors import InvalidField

PORT_MAX = 65_535
LinkKind = Literal["tls", "quic"]
"""TLS 1.3 over TCP, or QUIC over UDP. Both use the same certificates and the same port number."""

# Accept only these characters, because Zenoh parses options that follow `#` or `?` in an address.
_FORM = re.compile(r"(?:\[(?P<six>[0-9a-f:.]{2,45})\]|(?P<host>[a-z0-9.-]{1,253})):(?P<port>[0-9]{1,5})")
_LABEL = re.compile(r"[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?")


class NodeAddress(NamedTuple):
    """A host and a port. An IPv6 `host` has no brackets, so the pair can be passed to a socket."""

    host: str
    port: int

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"

    @property
    def is_wildcard(self) -> bool:
        """Whether the host means all addresses of a machine, which is valid for listening but not for connecting."""
        return self.host in ("0.0.0.0", "::")


def parse_endpoint(text: str, field: str) -> NodeAddress:
    """Parse HOST:PORT, or raise InvalidField. A host name is not resolved."""
    match = _FORM.fullmatch(text.lower())
    host = _normalize_host(match) if match else None
    if match is None or host is None or not 1 <= int(match["port"]) <= PORT_MAX:
        fix = "write it like 10.0.0.1:7700, [fd00::1]:7700 or host.example:7700"
        raise InvalidField(f"{text[:80]!r} is not a valid address", field=field, limit="HOST:1 to HOST:65535", fix=fix)
    return NodeAddress(host, int(match["port"]))


def _normalize_host(match: re.Match[str]) -> str | None:
    try:
        if match["six"]:
            return str(ipaddress.IPv6Address(match["six"]))
        labels = match["host"].split(".")
        if labels[-1].isdigit():
            return str(ipaddress.IPv4Address(match["host"]))
    except ValueError:
        return None
    return match["host"] if all(map(_LABEL.fullmatch, labels)) else None
