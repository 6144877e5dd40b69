"""`SignedText`: a DSSE envelope with several signatures over exact bytes. It is not tied to a Quorate network.

Every signature covers DSSE's encoding of payload type and payload, so a signed event never passes as a signed clause. A
signer is named by a DID:

- `did:quorate:<id>` is an identity. The signature carries its public keys in the extra field `key`, and the id is their
  digest. Both parts of the hybrid key sign the encoding's SHA-256, in the domain "signed text" (protocol R9).
- Any other DID is looked up by a resolver. A plain Ed25519 key signs the encoding itself, as every DSSE library does.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Collection, Sequence
from typing import Annotated

import msgspec
from nacl.bindings import crypto_sign_open
from nacl.exceptions import CryptoError

from quorate.crypto.signing import Identity, node_id, verify
from quorate.errors import BadSignature, BadText, MalformedBytes, TooFewSignatures
from quorate.model.serialization.codec import decode, encode
from quorate.model.signing.identity import KeyBundle
from quorate.model.units import Digest
from quorate.model.users.grant import DID, did_of
from quorate.texts.strict_parsers import Refusal, json_bytes, read_json, typed

CLAUSE_TYPE = "application/vnd.quorate.clause+toml"
POLICY_TYPE = "application/vnd.quorate.policy+toml"
ORDER_TYPE = "application/vnd.quorate.order+toml"
EVENT_TYPE = "application/cloudevents+json"
SIGNERS_MAX = 32
ENVELOPE_BYTES_MAX = 1 << 20
_DOMAIN = "signed text"

Resolver = Callable[[str], Sequence[bytes | KeyBundle]]
"""Returns the keys of a DID: 32-byte Ed25519 keys or identity key bundles. The result is empty for an unknown DID."""


def no_resolver(did: str) -> Sequence[bytes | KeyBundle]:
    return ()


class TextSignature(msgspec.Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    keyid: Annotated[str, msgspec.Meta(max_length=5000)]
    sig: Annotated[bytes, msgspec.Meta(max_length=8192)]
    key: Annotated[bytes, msgspec.Meta(max_length=4096)] = b""


class SignedText(msgspec.Struct, frozen=True, forbid_unknown_fields=True, rename="camel"):
    payload_type: Annotated[str, msgspec.Meta(max_length=200)]
    payload: bytes
    signatures: Annotated[tuple[TextSignature, ...], msgspec.Meta(max_length=SIGNERS_MAX)] = ()

    @property
    def digest(self) -> str:
        """The SHA-256 of the payload. Adding signatures does not change it."""
        return hashlib.sha256(self.payload).hexdigest()

    def to_bytes(self) -> bytes:
        return json_bytes(self)

    def signed_bytes(self) -> bytes:
        """Return the bytes that are signed: DSSE's pre-authentication encoding."""
        kind = self.payload_type.encode()
        return b"DSSEv1 %d %b %d %b" % (len(kind), kind, len(self.payload), self.payload)

    def with_signature(self, signature: TextSignature) -> SignedText:
        """Return a copy with `signature` added. It replaces an earlier signature by the same signer."""
        others = (each for each in self.signatures if each.keyid != signature.keyid)
        return SignedText(self.payload_type, self.payload, (*others, signature))

    def signed_by(self, identity: Identity, did: str = "") -> SignedText:
        """Return a copy that `identity` has also signed. To sign under another DID, pass a resolvable `did`."""
        identity.require_first_keys("a text that is checked without the ledger")
        signature = identity.sign(_DOMAIN, b"", _hashed(self.signed_bytes()))
        return self.with_signature(TextSignature(did or did_of(identity.node_id), signature, encode(identity.bundle)))


def sign(payload_type: str, payload: bytes, *identities: Identity) -> SignedText:
    text = SignedText(payload_type, payload)
    for identity in identities:
        text = text.signed_by(identity)
    return text


def read_signed(data: bytes, payload_type: str | None, name: str = "envelope", error: Refusal = BadText) -> SignedText:
    """Parse an envelope of `payload_type`, or of any type if None. Use `signers_of` to check the signatures."""
    text = typed(read_json(data, name, error, ENVELOPE_BYTES_MAX), SignedText, name, error)
    if payload_type not in (None, text.payload_type):
        raise error(
            f"the signed document has the type {text.payload_type!r}, which is not the expected one",
            field=name,
            limit=str(payload_type),
        )
    return text


def signers_of(text: SignedText, resolve: Resolver = no_resolver) -> tuple[str, ...]:
    """Return the signers' DIDs, counting each key once. Raises BadSignature for any invalid or unknown signature."""
    message, found = text.signed_bytes(), dict[bytes, str]()
    for signature in text.signatures:
        key = next((key for key in _keys(signature, resolve) if _is_valid(key, message, signature.sig)), None)
        if key is None:
            reason = f"the signature of {signature.keyid[:80]} is not valid for this document"
            raise BadSignature(reason, field="signatures", fix="sign it again")
        found.setdefault(key if isinstance(key, bytes) else key.ed25519, signature.keyid)
    return tuple(dict.fromkeys(found.values()))


def require_signed(
    text: SignedText, authorities: Collection[str], needed: int, resolve: Resolver = no_resolver, name: str = "text"
) -> tuple[str, ...]:
    """Return the `authorities` that signed, if there are at least `needed`. Raises TooFewSignatures or BadSignature."""
    signed = tuple(did for did in signers_of(text, resolve) if did in authorities)
    if len(signed) < max(needed, 1):
        message = f"only {len(signed)} of {len(authorities)} authorities signed"
        raise TooFewSignatures(
            message, field=name, limit=f"at least {needed}", fix="have another authority sign the document"
        )
    return signed


def _hashed(message: bytes) -> Digest:
    return Digest(hashlib.sha256(message).digest())


def _keys(signature: TextSignature, resolve: Resolver) -> Sequence[bytes | KeyBundle]:
    if signature.keyid.startswith(DID):
        try:
            bundle = decode(signature.key, KeyBundle)
        except MalformedBytes:
            return ()
        return (bundle,) if did_of(node_id(bundle)) == signature.keyid else ()
    if not (keys := resolve(signature.keyid)):
        raise BadSignature(f"no key of {signature.keyid[:80]} is known here", field="signatures")
    return keys


def _is_valid(key: bytes | KeyBundle, message: bytes, signature: bytes) -> bool:
    try:
        if isinstance(key, KeyBundle):
            verify(node_id(key), key, _DOMAIN, b"", _hashed(message), signature)
            return True
        return (len(key), len(signature)) == (32, 64) and crypto_sign_open(signature + message, key) == message
    except (BadSignature, CryptoError):
        return False
