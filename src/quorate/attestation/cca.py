"""Verifies Arm CCA evidence: two signed tokens (COSE_Sign1, RFC 9052), of the platform and of the realm (the enclave).

The platform signs the digest of the realm's key, and that key signs the realm's claims. No chip maker publishes the
keys of its platforms, so there is no built-in root: the user supplies trusted platform keys as anchors.
"""

from __future__ import annotations

import base64
import hashlib
import io
from collections.abc import Mapping
from typing import Any, NamedTuple, TypeVar

import cbor2
import msgspec

from quorate.attestation.certificate_chains import fingerprint, unwrapped
from quorate.attestation.policy import EvidencePolicy, Measured
from quorate.attestation.signatures import is_ecdsa_key, key_of_point, pair_fits
from quorate.errors import (
    AlteredEvidence,
    ForeignChain,
    InvalidField,
    MalformedEvidence,
    MissingCollateral,
    UnsafeEnclave,
)
from quorate.model.attestation import Attestation
from quorate.model.serialization.codec import DEPTH_MAX, NO_TAGS

TOKEN_TAG, SIGNED_TAG = b"\xd9\x01\x8f", b"\xd2"
PLATFORM, REALM = 44234, 44241
CHALLENGE, INSTANCE, LIFECYCLE = 10, 256, 2395
REALM_KEY, INITIAL, EXTENDED, KEY_HASH = 44237, 44238, 44239, 44240
SECURED, IN_DEBUG = 0x30, (0x40, 0x50)
"""The high byte of the platform's lifecycle claim when secured, and in debug. The numbers above are CBOR map keys."""
_BITS = {-7: 256, -35: 384}  # the curve size of each COSE algorithm: ES256 and ES384
_HASHES = {"sha-256": hashlib.sha256, "sha-384": hashlib.sha384, "sha-512": hashlib.sha512}
T = TypeVar("T")


class _Token(NamedTuple):
    signed: bytes
    signature: bytes
    bits: int  # the size of the signature's curve and hash
    claims: Any

    def is_from(self, key: bytes) -> bool:
        return pair_fits(key, self.signature, self.signed, self.bits)


def recognises(report: bytes) -> bool:
    return report.startswith(TOKEN_TAG)


def anchor_of(data: bytes) -> bytes:
    """Parse a trust anchor's public key from JWK, PEM or DER. Raises InvalidField."""
    try:
        if data.lstrip().startswith(b"{"):
            fields = msgspec.json.decode(data)
            key = key_of_point(b"".join(base64.urlsafe_b64decode(fields[name] + "==") for name in "xy"))
        else:
            key = unwrapped(data)[0]
    except (ValueError, KeyError, TypeError, RecursionError, MalformedEvidence):
        key = b""
    if not is_ecdsa_key(key):
        raise InvalidField(
            "the trust anchor is not a public key", field="anchor", limit="P-256 or P-384, as JWK, PEM or DER"
        )
    return key


def verify(evidence: Attestation, policy: EvidencePolicy, now_ms: int) -> Measured:
    if evidence.certificates or evidence.collateral:
        raise MalformedEvidence("Arm CCA has no certificates and no collateral", fix="pass a key with --anchor")
    both = _untagged(evidence.report, TOKEN_TAG)
    platform, realm = (_token(_claim(both, name, bytes)) for name in (PLATFORM, REALM))
    if not policy.anchors:
        raise MissingCollateral(
            "Arm CCA has no public root key to verify against", fix="pass the key of a platform you trust (--anchor)"
        )
    anchor = next((key for key in policy.anchors if platform.is_from(key)), None)
    if anchor is None:
        raise ForeignChain(
            "no anchor has signed the platform's token, or it was changed: no trusted key verifies this Arm CCA "
            "evidence",
            fix="pass the platform's key (--anchor)",
        )
    key, hashed = _claim(realm.claims, REALM_KEY, bytes), _HASHES.get(_claim(realm.claims, KEY_HASH, str))
    if not realm.is_from(_realm_key(key)):
        raise AlteredEvidence(
            "the signature of the realm's token is invalid: it was changed", fix="get the token again"
        )
    if hashed is None or hashed(key).digest() != _claim(platform.claims, CHALLENGE, bytes):
        raise ForeignChain(
            "in the Arm CCA evidence, the platform does not vouch for the key of this realm (the enclave)",
            fix="get the token again",
        )
    lifecycle = _claim(platform.claims, LIFECYCLE, int) >> 8
    if lifecycle not in (SECURED, *IN_DEBUG):
        raise UnsafeEnclave(
            "the Arm CCA evidence reports that the platform is not in its secured state", fix="use another machine"
        )
    extended = _claim(realm.claims, EXTENDED, list)
    registers = [_claim(realm.claims, INITIAL, bytes), *(_typed(register, bytes) for register in extended)]
    found = Measured(
        family=evidence.family,
        root="an anchor that you named",
        root_key=fingerprint(anchor),
        measurement=hashlib.sha384(b"".join(registers)).digest(),
        report_data=_claim(realm.claims, CHALLENGE, bytes),
        debug=lifecycle != SECURED,
        firmware={},
        facts={"platform": _claim(platform.claims, INSTANCE, bytes).hex(), "rim": registers[0].hex()},
        checked=("both signatures", "that the platform vouches for the realm"),
        unchecked=("whether the anchor is the key of a real chip", "the platform's firmware", "revocations"),
    )
    return policy.accept(found)


def _unreadable() -> MalformedEvidence:
    return MalformedEvidence(
        "the evidence is not an Arm CCA token", limit="CBOR with the tag 399, signed with ES256 or ES384"
    )


def _untagged(data: bytes, tag: bytes = b"") -> Any:
    stream = io.BytesIO(data)
    if stream.read(len(tag)) != tag:
        raise _unreadable()
    decoder = cbor2.CBORDecoder(stream, semantic_decoders=NO_TAGS, max_depth=DEPTH_MAX, allow_duplicate_keys=False)
    try:
        item = decoder.decode()
    except (cbor2.CBORError, ValueError, TypeError, OverflowError):
        raise _unreadable() from None
    if stream.tell() != len(data):
        raise _unreadable()
    return item


def _typed(item: object, kind: type[T]) -> T:
    if type(item) is not kind:
        raise _unreadable()
    return item


def _claim(claims: object, name: int, kind: type[T]) -> T:
    return _typed(claims.get(name) if isinstance(claims, Mapping) else None, kind)


def _token(data: bytes) -> _Token:
    match _untagged(data, SIGNED_TAG):
        case [bytes(header), Mapping(), bytes(payload), bytes(signature)]:
            if bits := _BITS.get(_claim(_untagged(header), 1, int)):
                return _Token(cbor2.dumps(["Signature1", header, b"", payload]), signature, bits, _untagged(payload))
    raise _unreadable()


def _realm_key(claim: bytes) -> bytes:
    """Parse the realm's key, which is a raw curve point in older tokens and a COSE_Key in newer ones."""
    if claim.startswith(b"\x04"):
        return key_of_point(claim[1:])
    fields = _untagged(claim)
    return key_of_point(_claim(fields, -2, bytes) + _claim(fields, -3, bytes))
