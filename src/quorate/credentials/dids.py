"""Resolves a DID to its keys offline: a did:key directly, and a did:web from locally stored documents.

A document lists its keys as verification methods (W3C Controlled Identifiers 1.0). A JSON Web Key signs credentials. A
Multikey may hold a whole Quorate identity, which then signs clauses and events under that DID.

A rotated key has an `expires` date, and its earlier signatures remain valid. From a key's `revoked` date on, all its
signatures are invalid, because a thief can backdate a signature.
"""

from __future__ import annotations

import base64
import re
from collections.abc import Iterable, Mapping
from datetime import datetime
from functools import lru_cache
from typing import Annotated

import msgspec
from msgspec.structs import replace

from quorate.crypto.did import did_key, parse_did_key
from quorate.crypto.signing import UNDATED_MS
from quorate.errors import BadCredential, PeerError, RevokedCredential
from quorate.model.signing.identity import KeyBundle, Suite
from quorate.texts.strict_parsers import moment_of, ms_of, read_json, typed

DOCUMENT_BYTES_MAX = 64 * 1024
DOCUMENT_KEYS_MAX = 64
KEY, WEB = "did:key:", "did:web:"
_WEB = re.compile(r"did:web:[A-Za-z0-9][A-Za-z0-9._%:-]{0,199}")
_Date = Annotated[datetime, msgspec.Meta(tz=True)]


class PublicJwk(msgspec.Struct, frozen=True, omit_defaults=True):
    kty: str  # the key type
    crv: str = ""  # the curve
    x: str = ""
    y: str = ""


class DidKey(msgspec.Struct, frozen=True, omit_defaults=True, rename="camel"):
    """One verification method."""

    id: str
    type: str
    controller: str
    public_key_jwk: PublicJwk | None = None
    public_key_multibase: str = ""
    expires: _Date | None = None
    revoked: _Date | None = None

    def is_revoked(self, at_ms: int) -> bool:
        return self.revoked is not None and ms_of(self.revoked) <= at_ms

    def could_sign(self, at_ms: int) -> bool:
        return not self.is_revoked(at_ms) and (self.expires is None or at_ms < ms_of(self.expires))


class DidDocument(msgspec.Struct, frozen=True, rename="camel"):
    """A DID document. Only the keys that `assertion_method` lists may sign."""

    id: str
    verification_method: tuple[DidKey, ...] = ()
    assertion_method: tuple[str, ...] = ()

    @property
    def keys(self) -> tuple[DidKey, ...]:
        named = {self.whole(name) for name in self.assertion_method}
        return tuple(key for key in self.verification_method if self.whole(key.id) in named)

    def whole(self, key_id: str) -> str:
        """Return `key_id` as an absolute id: one that starts with # gets this document's DID as a prefix."""
        return self.id + key_id if key_id.startswith("#") else key_id


class _WrittenDocument(msgspec.Struct, frozen=True, rename="camel"):
    """A DID document as found in a file, where `assertion_method` may embed whole keys (DID Core, section 5.3.2)."""

    id: str
    verification_method: tuple[DidKey, ...] = ()
    assertion_method: tuple[str | DidKey, ...] = ()
    former_assertion_method: tuple[str, ...] = ()


Documents = Mapping[str, DidDocument]


def day_of(at_ms: int) -> str:
    return f"{moment_of(at_ms):%Y-%m-%d %H:%M} UTC"


def require_web(did: str) -> str:
    if not _WEB.fullmatch(did):
        raise BadCredential(
            f"{did[:80]!r} is not a valid did:web", field="did", fix="write it like did:web:met.example"
        )
    return did


def read_document(data: bytes) -> DidDocument:
    fields = read_json(data, "DID document", BadCredential, DOCUMENT_BYTES_MAX)
    written = typed(fields, _WrittenDocument, "DID document", BadCredential)
    keys = written.verification_method
    keys += tuple(one for one in written.assertion_method if isinstance(one, DidKey) and one not in keys)
    if len(keys) > DOCUMENT_KEYS_MAX:
        raise BadCredential(
            f"the document has {len(keys)} keys, which is too many", field="DID document", limit=str(DOCUMENT_KEYS_MAX)
        )
    signing = tuple(one.id if isinstance(one, DidKey) else one for one in written.assertion_method)
    if former := {key.id for key in keys if key.revoked and key.id in written.former_assertion_method}:
        current = DidDocument(written.id, keys, signing).keys
        signing = tuple(key.id for key in keys if key.id in former or key in current)
    document = DidDocument(require_web(written.id), keys, signing)
    if len({document.whole(key.id) for key in document.verification_method}) < len(document.verification_method):
        raise BadCredential("two keys have the same id", field="DID document", fix="give each key its own id")
    return document


def document_bytes(document: DidDocument, *, is_published: bool = False) -> bytes:
    """Serialize a document. If published, it lists revoked keys separately, since other verifiers ignore `revoked`."""
    fields = {"@context": ["https://www.w3.org/ns/did/v1"], **msgspec.to_builtins(document)}
    if is_published and (former := [key.id for key in document.keys if key.revoked]):
        fields["assertionMethod"] = [key.id for key in document.keys if not key.revoked]
        fields["formerAssertionMethod"] = former
    return msgspec.json.format(msgspec.json.encode(fields)) + b"\n"


def documents_of(files: Iterable[bytes]) -> dict[str, DidDocument]:
    """Parse documents, and return them by DID. Raises BadCredential if two different documents have the same DID."""
    found: dict[str, DidDocument] = {}
    for document in map(read_document, files):
        if found.setdefault(document.id, document) != document:
            raise BadCredential(
                f"{document.id} has two documents that differ, so it is unclear which keys belong to this credential "
                "issuer",
                field="DID document",
                fix="keep the newer one",
            )
    return found


def require_no_step_back(old: DidDocument, new: DidDocument) -> None:
    """Raise if `new` drops or postpones a key's expiry or revocation, as a replayed older document would."""
    for before in old.verification_method:
        public = before.public_key_jwk, before.public_key_multibase
        again = [key for key in new.verification_method if (key.public_key_jwk, key.public_key_multibase) == public]
        for name in ("expires", "revoked"):
            ended, dates = getattr(before, name), [getattr(key, name) for key in again] or [None]
            if ended is not None and any(date is None or date > ended for date in dates):
                fix = "get the newest document; it must keep the keys that have expired or were revoked"
                raise BadCredential(
                    f"the new document lacks the date `{name}` of {before.id[:120]}, which the stored one has, so it "
                    "would make an ended key valid again",
                    field="DID document",
                    fix=fix,
                )


def keys_of(did: str, documents: Documents, at_ms: int) -> tuple[bytes | KeyBundle, ...]:
    """Return the identities and plain Ed25519 keys that may sign for `did` at `at_ms`. An unknown DID has none."""
    if did.startswith(KEY):
        return _keys_in(did)
    valid = [key for key in documents[did].keys if key.could_sign(at_ms)] if did in documents else []
    return tuple(found for key in valid for found in _keys_in(_as_did_key(key)))


def _as_did_key(key: DidKey) -> str:
    jwk = key.public_key_jwk
    if jwk and (jwk.kty, jwk.crv) == ("OKP", "Ed25519") and re.fullmatch(r"[\w-]{43}", jwk.x, re.ASCII):
        return did_of_key(base64.urlsafe_b64decode(f"{jwk.x}="))
    return KEY + key.public_key_multibase


@lru_cache(maxsize=256)
def _keys_in(did: str) -> tuple[bytes | KeyBundle, ...]:
    """Parse a did:key. A lone Ed25519 key counts as an identity and as a plain key; part of a hybrid key never does."""
    try:
        bundle = parse_did_key(did)
    except PeerError:
        return ()
    return (bundle, bundle.ed25519) if (bundle.suite, bundle.created_ms) == (Suite.ED25519, UNDATED_MS) else (bundle,)


def signing_key(did: str, key_id: str, documents: Documents) -> DidKey:
    """Return the key with which `did` signs credentials and status lists. The caller must check its dates."""
    if did.startswith(KEY):
        return _key_of(did)
    if did not in documents:
        fix = "run quorate credential add FILE, with the DID document of the issuer"
        raise BadCredential(f"no document of {did[:120]} is stored here", field="issuer", fix=fix)
    document = documents[did]
    for key in document.keys:
        if key.public_key_jwk and document.whole(key.id) == document.whole(key_id):
            return key
    raise BadCredential(f"{did} has no key {key_id[:120]!r}", field="issuer", fix="get its newest DID document")


def require_in_force(key: DidKey, signed_ms: int, at_ms: int) -> None:
    """Raise unless a signature that `key` made at `signed_ms` is valid at `at_ms`."""
    if key.is_revoked(at_ms):
        raise RevokedCredential(
            f"the issuer's key {key.id[:120]} is revoked", field="issuer", fix="ask for a new credential"
        )
    if not key.could_sign(signed_ms):
        raise BadCredential(
            f"the issuer's key {key.id[:120]} was no longer valid when it signed",
            field="issuer",
            fix="ask for a new credential",
        )


@lru_cache(maxsize=1024)
def _key_of(did: str) -> DidKey:
    try:
        bundle = parse_did_key(did)
    except PeerError as error:
        raise BadCredential(f"the issuer is not a valid did:key: {error.message}", field="issuer") from None
    if bundle.suite is not Suite.ED25519:
        raise BadCredential(
            f"the issuer has a key of {bundle.suite}, which is not supported for credentials",
            field="issuer",
            limit="a did:key of Ed25519",
        )
    return DidKey(f"{did}#{did.removeprefix(KEY)}", "JsonWebKey", did, jwk_of(bundle.ed25519))


def jwk_of(ed25519: bytes) -> PublicJwk:
    return PublicJwk("OKP", "Ed25519", base64.urlsafe_b64encode(ed25519).rstrip(b"=").decode())


def multikey_of(bundle: KeyBundle) -> str:
    return did_key(bundle).removeprefix(KEY)


def did_of_key(ed25519: bytes) -> str:
    return did_key(KeyBundle(suite=Suite.ED25519, created_ms=UNDATED_MS, ed25519=ed25519, ml_dsa=b""))


def with_keys(document: DidDocument, ed25519: bytes, bundle: KeyBundle, at_ms: int) -> DidDocument:
    """Return the document with `ed25519` and `bundle` as its signing keys. All other keys expire at `at_ms`."""
    identity = multikey_of(bundle)
    did, wanted = document.id, {(jwk_of(ed25519), ""), (None, identity)}
    date = moment_of(at_ms)
    keys = [
        key if (key.public_key_jwk, key.public_key_multibase) in wanted or key.expires else replace(key, expires=date)
        for key in document.verification_method
    ]
    known = {(key.public_key_jwk, key.public_key_multibase) for key in keys}
    if (jwk_of(ed25519), "") not in known:
        keys.append(DidKey(f"{did}#key-{len(keys) + 1}", "JsonWebKey", did, jwk_of(ed25519)))
    if (None, identity) not in known:
        keys.append(DidKey(f"{did}#key-{len(keys) + 1}", "Multikey", did, public_key_multibase=identity))
    return DidDocument(did, tuple(keys), tuple(key.id for key in keys))


def with_revoked(document: DidDocument, name: str, at_ms: int) -> DidDocument:
    """Return the document with the key whose id ends in `#name` revoked at `at_ms`."""
    keys = document.verification_method
    if not any(key.id.endswith(f"#{name}") for key in keys):
        known = ", ".join(key.id.rpartition("#")[2] for key in keys)
        raise BadCredential(f"{document.id} has no key {name[:64]!r}", field="key", limit=f"one of {known}")
    ended = (
        replace(key, revoked=key.revoked or moment_of(at_ms)) if key.id.endswith(f"#{name}") else key for key in keys
    )
    return replace(document, verification_method=tuple(ended))
