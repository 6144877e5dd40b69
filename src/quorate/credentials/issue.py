"""Issues credentials and status lists. Any claim can be hidden, but issuer, subject, kind and dates cannot."""

from __future__ import annotations

import re
from typing import NamedTuple

from quorate.credentials import sd_jwt_library
from quorate.credentials.sd_jwt_library import IssuerKey
from quorate.credentials.token_parser import CREDENTIAL_BYTES_MAX, FILE_PREFIX, KINDS, RESERVED, TYPE_PREFIX
from quorate.credentials.verify import STATUSES, Claims
from quorate.errors import InvalidField, RevokedCredential, TooLarge
from quorate.model.responses.credential_views import CredentialStatus
from quorate.model.users.grant import DID

PLACES = 65_536
"""The number of credentials in one issuer's status list, in which each has two bits: valid, suspended or revoked."""
ALL_VALID = bytes(PLACES // 4)  # a status list in which nothing is suspended or revoked
CLAIMS_MAX = 16
_CLAIM = re.compile(r"[a-z][a-z0-9_]{0,31}")


class IssuerWord(NamedTuple):
    """The statement that an issuer signs in a credential."""

    kind: str
    subject: str
    claims: Claims
    issued_ms: int
    expires_ms: int


def list_name(issuer: str) -> str:
    return f"{issuer}/status/1"


def require_sound(content: IssuerWord) -> None:
    if content.kind not in KINDS:
        raise InvalidField(f"{content.kind[:32]!r} is not a kind of credential", field="kind", limit=", ".join(KINDS))
    prefix = DID if content.kind in ("node", "person") else FILE_PREFIX
    if not re.fullmatch(f"{prefix}[0-9a-f]{{64}}", content.subject):
        raise InvalidField(
            f"{content.subject[:90]!r} is not a valid subject for this kind of credential",
            field="subject",
            limit=f"{prefix} and 64 characters of 0-9a-f",
        )
    if len(content.claims) > CLAIMS_MAX:
        raise InvalidField(
            f"the credential has {len(content.claims)} claims, which is too many",
            field="claim",
            limit=str(CLAIMS_MAX),
            fix="issue two credentials",
        )
    for name, value in content.claims.items():
        if not _CLAIM.fullmatch(name) or name in RESERVED:
            limit = f"1 to 32 of a-z, 0-9 and _, and none of {', '.join(sorted(RESERVED))}"
            raise InvalidField(f"{name[:40]!r} is not a valid name for a claim", field="claim", limit=limit)
        if not (isinstance(value, str) and value.isprintable()):
            raise InvalidField("the value of this claim is not printable text", field=name, limit="one line of text")


def credential(content: IssuerWord, issuer: str, key: IssuerKey, place: int) -> str:
    require_sound(content)
    fields = {
        **content.claims,
        "iss": issuer,
        "sub": content.subject,
        "vct": TYPE_PREFIX + content.kind,
        "iat": content.issued_ms // 1000,
        "exp": content.expires_ms // 1000,
        "status": {"status_list": {"idx": place, "uri": list_name(issuer)}},
    }
    text = sd_jwt_library.signed_credential(fields, content.claims, key)
    if len(text) > CREDENTIAL_BYTES_MAX:
        limit = f"{CREDENTIAL_BYTES_MAX:,} bytes"
        raise TooLarge(
            f"the credential has {len(text):,} bytes, which is too large",
            field="credential",
            limit=limit,
            fix="use fewer or shorter claims",
        )
    return text


def changed(statuses: bytes, place: int, status: CredentialStatus) -> bytes:
    if STATUSES[sd_jwt_library.status_at(statuses, place, 2)] == "revoked" and status != "revoked":
        raise RevokedCredential(
            "the credential is revoked, and that is final", field="credential", fix="issue a new one"
        )
    return sd_jwt_library.with_status(statuses, place, STATUSES.index(status))


def status_list(statuses: bytes, issuer: str, key: IssuerKey, at_ms: int) -> str:
    fields = {"iss": issuer, "sub": list_name(issuer), "iat": at_ms // 1000, "iat_ms": at_ms}
    return sd_jwt_library.signed_statuses(fields, statuses, key)
