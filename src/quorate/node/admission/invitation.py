"""The invitation that a joining machine's user pastes: ADDRESS/HASH/SECRET."""

from __future__ import annotations

import re
from dataclasses import dataclass, field
from itertools import islice

from quorate.access.invitations import PREFIX
from quorate.access.pasted_text import the_only, unquoted
from quorate.errors import InvalidField
from quorate.model.networks.admission import SECRET_BYTES
from quorate.model.nodes.addresses import parse_endpoint

_HOST_CHARACTERS_MAX = 400
_LINES_MAX = 32  # the most invitations that are read from one pasted text
_DIGIT = r"(?:\s?[0-9a-fA-F])"
_FROM_PORT = re.compile(
    rf":((?:\s?[0-9]){{1,5}})\s?/({_DIGIT}{{64}})(?:\s?/({_DIGIT}{{{2 * SECRET_BYTES}}})|(?!\s?/))(?![0-9A-Za-z])"
)
_IPV6 = r"\[[0-9a-fA-F:.\n]+\]"
_COMMAND = "|".join(r"\s?".join(words) for words in ("nodejoin", "ledgerjoin"))
_HOSTS = (
    rf"({_IPV6})\Z",
    rf"(?:{_COMMAND})\s[\"']?([\w.-]+\n[\w.-]+)\Z",
    r"(?<![\w.-])(\d+(?:\.\d+){3})\Z",
    r"(?<![\w.-])(\d[\d.]{0,14}\n[\d.]+)\Z",
    r"((?:[\w.-]|(?<=\w-)\n|\n(?=[.-]))*)\Z",
)
"""Patterns for the host in pasted text that may be wrapped. A word before a line break counts as part of the host only
inside brackets, after the join command, in a numeric address, and at a hyphen or dot."""


@dataclass(frozen=True)
class Invitation:
    """An invitation. `address` is the admission endpoint, and `fingerprint` is the SHA-256 of its certificate. Without
    a `secret`, joining needs a proof of work. `str` shows the secret, and `repr` does not."""

    address: str
    fingerprint: bytes
    secret: bytes = field(default=b"", repr=False)

    @classmethod
    def parse(cls, line: str) -> Invitation:
        """Find the invitation in a pasted text, or raise a UserError that does not quote the secret."""
        text, invitations = unquoted(line), set()
        for found in islice(_FROM_PORT.finditer(text), _LINES_MAX):
            port, fingerprint, secret = ("".join(part.split()) for part in found.groups(""))
            address = parse_endpoint(f"{_host_before(text, found.start())}:{port}", "invitation")
            invitations.add(cls(str(address), bytes.fromhex(fingerprint), bytes.fromhex(secret)))
        if invitations:
            return the_only(invitations)
        if PREFIX in text:
            raise InvalidField(
                "this invitation is for a person who joins a tenant, not for a machine",
                field="invitation",
                fix="use it with quorate tenant join",
            )
        limit = f"HOST:PORT/HASH/SECRET, with 64 and {2 * SECRET_BYTES} hexadecimal digits"
        fix = "paste the whole line that quorate network invite printed"
        raise InvalidField("the invitation is incomplete or mistyped", field="invitation", limit=limit, fix=fix)

    def __str__(self) -> str:
        return f"{self.address}/{self.fingerprint.hex()}" + (f"/{self.secret.hex()}" if self.secret else "")


def _host_before(text: str, end: int) -> str:
    before = text[max(0, end - _HOST_CHARACTERS_MAX) : end].rstrip()
    return next(found[1] for form in _HOSTS if (found := re.search(form, before))).replace("\n", "")
