"""Determines what a credential proves at a given time, from the DID documents and status lists that are passed in.

The caller supplies the trusted issuers, which come from a signed policy, a signed clause or the command line. A
credential whose status list is missing proves nothing. All known lists apply, even those dated in the future, so that
neither an old list nor a clock that was set back undoes a revocation. Use `TrustFiles.as_of` to check a past decision.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import lru_cache
from typing import TypeAlias

import msgspec

from quorate.credentials import sd_jwt_library
from quorate.credentials.dids import Documents, PublicJwk, day_of, keys_of, require_in_force, signing_key
from quorate.credentials.token_parser import KINDS, RESERVED, TYPE_PREFIX, CredentialFields, ListText, read_credential
from quorate.errors import BadCredential, MissingExtra, RevokedCredential
from quorate.model.responses.credential_views import CredentialStatus
from quorate.model.signing.identity import KeyBundle

STATUSES: tuple[CredentialStatus, ...] = ("valid", "revoked", "suspended")
"""The statuses, indexed by their numeric value in a status list."""
STATUSES_BYTES_MAX = 256 * 1024
EARLY_MS = 60_000
"""How far the issuer's clock may be ahead."""
Claims: TypeAlias = Mapping[str, str]
IssuersClaims: TypeAlias = Mapping[str, dict[str, str]]


class ProvedClaims(msgspec.Struct, frozen=True):
    """The content of a verified credential. `claims` has the disclosed claims whose values are strings."""

    id: str
    issuer: str
    subject: str
    kind: str
    claims: dict[str, str]
    issued_ms: int
    expires_ms: int


@dataclass(frozen=True, eq=False)
class TrustFiles:
    """The DID documents and status lists of one machine or one export."""

    documents: Documents = field(default_factory=dict)
    lists: tuple[ListText, ...] = ()

    def resolver(self, at_ms: int) -> Callable[[str], tuple[bytes | KeyBundle, ...]]:
        """Return a function that resolves a DID to the keys that may sign texts and events at `at_ms`."""
        return lambda did: keys_of(did, self.documents, at_ms)

    def as_of(self, at_ms: int) -> TrustFiles:
        """Return a copy without the status lists issued after `at_ms`, but always keep each list's oldest version."""
        first: dict[tuple[str, str], ListText] = {}
        for one in sorted(self.lists, key=lambda one: one.fields.issued_ms):
            first.setdefault((one.fields.iss, one.fields.sub), one)
        kept = (one for one in self.lists if one.fields.issued_ms <= at_ms or one in first.values())
        return TrustFiles(self.documents, tuple(kept))

    def lists_for(self, fields: CredentialFields, at_ms: int) -> list[tuple[ListText, bytes]]:
        """Return the validly signed status lists that cover this credential, with their statuses, oldest first."""
        found = []
        for one in self.lists:
            if (one.fields.iss, one.fields.sub) == (fields.iss, fields.status.status_list.uri):
                with suppress(BadCredential, RevokedCredential):
                    found.append((one, statuses_of(one, self.documents, at_ms)))
        return sorted(found, key=lambda pair: pair[0].fields.issued_ms)


def statuses_of(text: ListText, documents: Documents, at_ms: int) -> bytes:
    """Return a list's packed statuses. Raises unless its issuer signed it with a key that is valid."""
    key = signing_key(text.fields.iss, text.key_id, documents)
    require_in_force(key, text.fields.issued_ms, at_ms)
    return _statuses(text.token, key.public_key_jwk, text.fields.iat)


@lru_cache(maxsize=1024)
def _statuses(token: str, jwk: PublicJwk, issued_s: int) -> bytes:
    if len(statuses := sd_jwt_library.verified_statuses(token, jwk, issued_s)) > STATUSES_BYTES_MAX:
        raise BadCredential(
            f"the status list unpacks to {len(statuses):,} bytes, which is too large",
            field="status list",
            limit=f"{STATUSES_BYTES_MAX:,}",
        )
    return statuses


@lru_cache(maxsize=16_384)
def _claims(presentation: str, jwk: PublicJwk) -> tuple[tuple[str, str], ...]:
    fields = sd_jwt_library.verified_fields(presentation, jwk).items()
    return tuple(sorted((name, value) for name, value in fields if name not in RESERVED and isinstance(value, str)))


def signed_content(presentation: str, documents: Documents, at_ms: int) -> ProvedClaims:
    """Verify the issuer's signature on a presentation (a credential with the claims that its holder discloses), and
    return the content. The credential's expiry and status are not checked."""
    name, key_id, fields = read_credential(presentation)
    key = signing_key(fields.iss, key_id, documents)
    claims = dict(_claims(presentation, key.public_key_jwk))
    require_in_force(key, 1000 * fields.iat, at_ms)
    kind = fields.vct.removeprefix(TYPE_PREFIX)
    if kind not in KINDS or kind == fields.vct:
        raise BadCredential(
            f"the credential is of the type {fields.vct}, which is not supported",
            field="credential",
            limit=f"{TYPE_PREFIX}{'|'.join(KINDS)}",
        )
    return ProvedClaims(
        name, fields.iss, fields.sub, kind, claims, 1000 * max(fields.iat, fields.nbf), 1000 * fields.exp
    )


def status_of(fields: CredentialFields, trust: TrustFiles, at_ms: int) -> CredentialStatus:
    """Return a credential's status. A revocation in any list is final, but a newer list can lift a suspension."""
    lists = trust.lists_for(fields, at_ms)
    fix = "run quorate credential add FILE, with the issuer's newest status list"
    if not lists:
        raise BadCredential(f"no status list of {fields.iss} is stored here", field="status list", fix=fix)
    index, newest = fields.status.status_list.idx, lists[-1][0].fields
    found = [
        (one.fields.issued_ms, sd_jwt_library.status_at(data, index, one.fields.status_list.bits))
        for one, data in lists
    ]
    if any(status == STATUSES.index("revoked") for _, status in found):
        return "revoked"
    if newest.exp is not None and 1000 * newest.exp <= at_ms:
        raise BadCredential(
            f"the issuer's status list expired on {day_of(1000 * newest.exp)}", field="status list", fix=fix
        )
    return "suspended" if max(found)[1] else "valid"


def proved(presentation: str, trust: TrustFiles, issuers: Collection[str], at_ms: int) -> ProvedClaims:
    """Fully verify a credential at `at_ms`. Raises BadCredential, RevokedCredential or MissingExtra."""
    name, _, fields = read_credential(presentation)
    about = f"credential {name}"
    if fields.iss not in issuers:
        limit = ", ".join(sorted(issuers)[:4]) or "no issuer is named"
        raise BadCredential(f"the credential's issuer {fields.iss} is not trusted", field=about, limit=limit)
    found = signed_content(presentation, trust.documents, at_ms)
    if at_ms + EARLY_MS < found.issued_ms:
        raise BadCredential(
            f"the credential is not valid until {day_of(found.issued_ms)}", field=about, fix="check the clock"
        )
    if at_ms >= found.expires_ms:
        raise BadCredential(
            f"the credential expired on {day_of(found.expires_ms)}", field=about, fix="ask its issuer for a new one"
        )
    if (status := status_of(fields, trust, at_ms)) != "valid":
        raise RevokedCredential(f"the credential is {status}", field=about, fix=f"ask {fields.iss} why")
    return found


def holding(
    presentations: Iterable[str], subject: str, trust: TrustFiles, issuers: Collection[str], at_ms: int
) -> dict[str, ProvedClaims]:
    """Return the content of each valid presentation about `subject`. Invalid ones are skipped without an error."""
    found = {}
    for presentation in presentations if issuers else ():
        with suppress(BadCredential, RevokedCredential, MissingExtra):
            if read_credential(presentation).fields.sub == subject:
                found[presentation] = proved(presentation, trust, issuers, at_ms)
    return found


def claims_of(credentials: Iterable[ProvedClaims], kind: str) -> dict[str, dict[str, str]]:
    """Return each issuer's claims in credentials of this kind. A claim with conflicting values is omitted."""
    values: dict[tuple[str, str], set[str]] = {}
    for one in credentials:
        for name, value in one.claims.items() if one.kind == kind else ():
            values.setdefault((one.issuer, name), set()).add(value)
    claims: dict[str, dict[str, str]] = {}
    for (issuer, name), distinct in sorted(values.items()):
        if len(distinct) == 1:
            claims.setdefault(issuer, {})[name] = distinct.pop()
    return claims


def demanded(
    presentations: Sequence[str], about: tuple[str, str], trust: TrustFiles, issuers: Collection[str], at_ms: int
) -> str:
    """Return the first valid presentation for `about`, a (kind, subject) pair. If there is none, raise the reason."""
    kind, subject = about
    refusal: BadCredential | RevokedCredential = BadCredential(
        f"a credential of the kind {kind} is required, and none was found",
        field="credential",
        limit=f"issued by {', '.join(sorted(issuers)[:4])}",
        fix=f"run quorate credential issue {kind} FILE, or quorate credential add FILE",
    )
    for presentation in presentations:
        fields = read_credential(presentation).fields
        if (fields.vct, fields.sub) == (TYPE_PREFIX + kind, subject) and fields.iss in issuers:
            try:
                proved(presentation, trust, issuers, at_ms)
                return presentation
            except (BadCredential, RevokedCredential) as error:
                refusal = error
    raise refusal
