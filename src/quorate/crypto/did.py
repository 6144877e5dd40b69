"""Converts public key bundles to and from did:key identifiers (W3C did:key method; multicodec table; base58btc).

A single Ed25519 key without a creation time has the standard code 0xed, and a single ML-DSA key one of the codes 0x1210
to 0x1212. Hybrid keys and keys with a creation time have no standard code, so their canonical bundle gets a code from
the private-use range (0x300000 to 0x3fffff). Other tools then reject it instead of reading half of it, and the
identifier of one component never resolves to the hybrid.
"""

from __future__ import annotations

from quorate.crypto.signing import UNDATED_MS, check_bundle
from quorate.errors import InvalidField, MalformedBytes
from quorate.model.serialization.codec import decode, encode
from quorate.model.signing.identity import KeyBundle, Suite

PREFIX = "did:key:z"
DID_CHARS_MAX = 5000
BUNDLE_CODE = 0x300001  # the private-use multicodec code for a whole key bundle
_CODES = {Suite.ED25519: 0xED, Suite.ML_DSA_44: 0x1210, Suite.ML_DSA_65: 0x1211, Suite.ML_DSA_87: 0x1212}
_ALPHABET = "123456789ABCDEFGHJKLMNPQRSTUVWXYZabcdefghijkmnopqrstuvwxyz"
_DIGITS = {letter: value for value, letter in enumerate(_ALPHABET)}


def did_key(bundle: KeyBundle) -> str:
    code = BUNDLE_CODE if bundle.created_ms or bundle.dateless else _CODES.get(bundle.suite, BUNDLE_CODE)
    payload = encode(bundle) if code == BUNDLE_CODE else bundle.ed25519 or bundle.ml_dsa
    return PREFIX + _base58(_varint(code) + payload)


def parse_did_key(text: str) -> KeyBundle:
    """Return the key bundle in a did:key. Raises MalformedBytes for bad syntax, and BadSignature for an invalid key."""
    if len(text) > DID_CHARS_MAX or not text.startswith(PREFIX):
        raise MalformedBytes(
            "the identifier is not a did:key of a known size", field="did", limit=f"{DID_CHARS_MAX} characters"
        )
    data = _unbase58(text[len(PREFIX) :])
    bundle = _bundle(data)
    if did_key(bundle) != text:
        raise MalformedBytes("the identifier is not the canonical form of a did:key", field="did")
    check_bundle(bundle)
    return bundle


def _bundle(data: bytes) -> KeyBundle:
    if data.startswith(_varint(BUNDLE_CODE)):
        return decode(data[len(_varint(BUNDLE_CODE)) :], KeyBundle)
    for suite, code in _CODES.items():
        prefix = _varint(code)
        if data.startswith(prefix):
            return _plain_bundle(suite, data[len(prefix) :])
    raise MalformedBytes("the did:key has no known key code, so its type of public key is not supported", field="did")


def _plain_bundle(suite: Suite, key: bytes) -> KeyBundle:
    classical, quantum = (key, b"") if suite is Suite.ED25519 else (b"", key)
    try:
        return KeyBundle(suite=suite, created_ms=UNDATED_MS, ed25519=classical, ml_dsa=quantum)
    except InvalidField as error:
        raise MalformedBytes(str(error), field="did") from None


def _varint(number: int) -> bytes:
    out = bytearray()
    while number >= 0x80:
        out.append(number & 0x7F | 0x80)
        number >>= 7
    out.append(number)
    return bytes(out)


def _base58(data: bytes) -> str:
    letters = []
    number = int.from_bytes(data, "big")
    while number:
        number, digit = divmod(number, 58)
        letters.append(_ALPHABET[digit])
    zeros = len(data) - len(data.lstrip(b"\0"))
    return "1" * zeros + "".join(reversed(letters))


def _unbase58(text: str) -> bytes:
    number = 0
    for letter in text:
        if letter not in _DIGITS:
            raise MalformedBytes("the did:key is not base58", field="did")
        number = number * 58 + _DIGITS[letter]
    zeros = len(text) - len(text.lstrip("1"))
    return bytes(zeros) + number.to_bytes((number.bit_length() + 7) // 8, "big")
