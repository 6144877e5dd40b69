"""Parses the text of a credential or a status list. Signatures are not checked here, but in `verify.py`. The formats
and field names are those of SD-JWT VC and Token Status Lists; `vct` is the credential's type."""

from __future__ import annotations

import base64
import hashlib
import re
from collections.abc import Collection
from functools import lru_cache
from typing import Annotated, Any, Literal, NamedTuple, TypeVar, get_args

import msgspec

from quorate.errors import BadCredential
from quorate.model.responses.credential_views import CredentialKind

CREDENTIAL_BYTES_MAX = 4096
LIST_BYTES_MAX = 64 * 1024
KINDS: tuple[str, ...] = get_args(CredentialKind)
TYPE_PREFIX = "urn:quorate:credential:"
FILE_PREFIX = "urn:sha256:"
"""The subject of a program or model credential is this prefix and the SHA-256 of the file."""
RESERVED = frozenset({"iss", "sub", "vct", "iat", "nbf", "exp", "status", "cnf", "aud", "jti", "aka_vcts"})
_JWT = r"[\w-]+\.[\w-]+\.[\w-]+"
_CREDENTIAL, _LIST = re.compile(rf"{_JWT}~(?:[\w-]+~)*", re.ASCII), re.compile(_JWT, re.ASCII)
_Seconds = Annotated[int, msgspec.Meta(ge=0, le=2**37)]
_Name = Annotated[str, msgspec.Meta(pattern=r"^[!-~]{1,256}\Z")]
_T = TypeVar("_T")


class _Header(msgspec.Struct, frozen=True):
    kid: str = ""


class _Place(msgspec.Struct, frozen=True):
    idx: Annotated[int, msgspec.Meta(ge=0, le=2**31)]
    uri: _Name


class _StatusClaim(msgspec.Struct, frozen=True):
    status_list: _Place


class CredentialFields(msgspec.Struct, frozen=True):
    """The fields that a credential always discloses. An expiry and an index in a status list are required."""

    iss: _Name
    sub: _Name
    vct: _Name
    iat: _Seconds
    exp: _Seconds
    status: _StatusClaim
    nbf: _Seconds = 0


class _Packing(msgspec.Struct, frozen=True):
    bits: Literal[1, 2, 4, 8]  # the size of each credential's status in the list


class ListFields(msgspec.Struct, frozen=True):
    iss: _Name
    sub: _Name
    iat: _Seconds
    status_list: _Packing
    iat_ms: Annotated[int, msgspec.Meta(ge=0, le=2**47)] = 0
    exp: _Seconds | None = None

    @property
    def issued_ms(self) -> int:
        return self.iat_ms or 1000 * self.iat


class CredentialText(NamedTuple):
    """A parsed, unverified credential. `id` is the same for a credential and all its presentations."""

    id: str
    key_id: str
    fields: CredentialFields


class ListText(NamedTuple):
    token: str
    key_id: str
    fields: ListFields


def subject_of_file(sha256: str) -> str:
    return FILE_PREFIX + sha256


def _part(text: str, kind: type[_T], field: str) -> _T:
    try:
        return msgspec.json.decode(base64.urlsafe_b64decode(text + "=" * (-len(text) % 4)), type=kind)
    except (ValueError, msgspec.DecodeError, RecursionError) as error:
        raise BadCredential(
            f"the {field} cannot be read: {str(error)[:120]}", field=field, fix="ask for it again"
        ) from None


def _require_form(text: str, form: re.Pattern[str], bytes_max: int, field: str) -> None:
    if len(text) > bytes_max:
        raise BadCredential(
            f"the {field} has {len(text):,} bytes, which is too large", field=field, limit=f"{bytes_max:,} bytes"
        )
    if not form.fullmatch(text):
        raise BadCredential(
            f"the text is not in the format of a {field}", field=field, fix="ask its issuer for it again"
        )


@lru_cache(maxsize=4096)
def read_credential(text: str) -> CredentialText:
    _require_form(text, _CREDENTIAL, CREDENTIAL_BYTES_MAX, "credential")
    header, fields, _ = text.partition("~")[0].split(".")
    name = hashlib.sha256(f"{header}.{fields}".encode()).hexdigest()[:16]
    return CredentialText(name, _part(header, _Header, "credential").kid, _part(fields, CredentialFields, "credential"))


def read_list(text: str) -> ListText:
    _require_form(text, _LIST, LIST_BYTES_MAX, "status list")
    header, fields, _ = text.split(".")
    return ListText(text, _part(header, _Header, "status list").kid, _part(fields, ListFields, "status list"))


def presented(credential: str, claims: Collection[str]) -> str:
    """Return a presentation that discloses only `claims`. The other claims remain as salted digests."""
    read_credential(credential)
    signed, *disclosures, _ = credential.split("~")
    names = {one: _part(one, tuple[str, str, Any], "credential")[1] for one in disclosures}
    if missing := sorted(set(claims) - set(names.values())):
        limit = f"some of: {', '.join(sorted(names.values())) or 'none'}"
        raise BadCredential(
            f"the credential does not have {missing[0][:64]!r} among its claims, so that claim cannot be shown",
            field="claim",
            limit=limit,
        )
    return "".join(f"{part}~" for part in (signed, *(one for one in disclosures if names[one] in claims)))
