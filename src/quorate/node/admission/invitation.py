"""The line that a newcomer pastes: ADDRESS/HASH/SECRET."""

from __future__ import annotations

import re
from dataclasses import dataclass, field

from quorate.errors import InvalidField
from quorate.model.addresses import parse_endpoint
from quorate.model.admission import SECRET_BYTES

_LINE = re.compile(rf"([^/\s]{{1,300}})/([0-9a-f]{{64}})(?:/([0-9a-f]{{{2 * SECRET_BYTES}}}))?")


@dataclass(frozen=True)
class Invitation:
    """`address` is the authority's admission endpoint, and `fingerprint` the SHA-256 of its certificate. Without a
    `secret`, the newcomer has to solve the network's puzzle. Only `str` shows the secret."""

    address: str
    fingerprint: bytes
    secret: bytes = field(default=b"", repr=False)

    @classmethod
    def parse(cls, line: str) -> Invitation:
        """Raises InvalidField, which does not quote the secret."""
        found = _LINE.fullmatch(line.strip())
        if found is None:
            limit = f"HOST:PORT/HASH/SECRET, with 64 and {2 * SECRET_BYTES} hexadecimal digits"
            fix = "paste the whole line that quorate network invite has printed"
            raise InvalidField("incomplete or mistyped", field="invitation", limit=limit, fix=fix)
        return cls(str(parse_endpoint(found[1], "invitation")), bytes.fromhex(found[2]), bytes.fromhex(found[3] or ""))

    def __str__(self) -> str:
        return f"{self.address}/{self.fingerprint.hex()}" + (f"/{self.secret.hex()}" if self.secret else "")
