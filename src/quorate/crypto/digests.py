"""Digests, each with a domain: BLAKE3-256 in derive-key mode, in keyed mode, and with extendable output (BLAKE3
specification, 2.3 and 2.6).

The context string is `quorate v1 <domain>`, so that two type tags never have the same digest. The length of each part
comes before it, in eight bytes, so that two different lists of parts never give the same bytes. Only `blob_digest` has
no domain, so that other tools can compute the address of a blob. HKDF-SHA-256 is RFC 5869.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import lru_cache
from typing import IO, Any

from blake3 import blake3

from quorate.model.serialization.codec import Value, encode, type_tag
from quorate.model.units import DIGEST_BYTES, Digest

KEY_BYTES = 32


_DOMAINS_MAX = 1024


class _Hashers(dict[str, list[blake3]]):
    """Idle hashers for each domain. Pop one, use it, reset it, return it: cheaper than copying a hasher, and much
    cheaper than deriving the context key again."""

    def __missing__(self, domain: str) -> list[blake3]:
        if len(self) >= _DOMAINS_MAX:  # peers name domains too
            self.clear()
        return self.setdefault(domain, [])


class _Lengths(dict[int, bytes]):
    """The length prefix of a part, eight bytes. Prefixes of short parts are made once, since most parts are digests,
    names and small values."""

    def __missing__(self, size: int) -> bytes:
        return size.to_bytes(8, "big")


_HASHERS = _Hashers()
_LENGTHS = _Lengths({size: size.to_bytes(8, "big") for size in range(4096)})
_LENGTH_OF_DIGEST = _LENGTHS[DIGEST_BYTES]


def _fresh(domain: str) -> blake3:
    return blake3(derive_key_context=f"quorate v1 {domain}")


def _framed(parts: tuple[bytes, ...]) -> bytes:
    """All parts with their length prefixes, joined. One update of the hasher costs less than two for each part."""
    match parts:
        case (one,):
            return _LENGTHS[len(one)] + one
        case (one, two):
            return b"".join((_LENGTHS[len(one)], one, _LENGTHS[len(two)], two))
        case (one, two, three):
            return b"".join((_LENGTHS[len(one)], one, _LENGTHS[len(two)], two, _LENGTHS[len(three)], three))
    pieces: list[bytes] = []
    for part in parts:
        pieces += (_LENGTHS[len(part)], part)
    return b"".join(pieces)


def digest(domain: str, *parts: bytes) -> Digest:
    """The 32-byte digest of `parts` under `domain`."""
    hashers = _HASHERS[domain]
    try:
        hasher = hashers.pop()
    except IndexError:
        hasher = _fresh(domain)
    found: Any = hasher.update(_framed(parts)).digest()  # `Digest(...)` would be one call more
    hasher.reset()
    hashers.append(hasher)
    return found  # type: ignore[no-any-return]


def digest_of_pairs(domain: str) -> Callable[[bytes, bytes], Digest]:
    """Returns a faster `digest` under `domain` for two parts that are digests. Merkle trees need it."""
    hashers = [_fresh(domain)]

    def digest_of_pair(one: bytes, two: bytes) -> Digest:
        if not len(one) == len(two) == DIGEST_BYTES:
            return digest(domain, one, two)
        try:
            hasher = hashers.pop()
        except IndexError:
            hasher = _fresh(domain)
        found: Any = hasher.update(b"".join((_LENGTH_OF_DIGEST, one, _LENGTH_OF_DIGEST, two))).digest()
        hasher.reset()
        hashers.append(hasher)
        return found  # type: ignore[no-any-return]

    return digest_of_pair


def xof(domain: str, size: int, *parts: bytes) -> bytes:
    """`size` bytes of output for `parts` under `domain`. `size` is not hashed, so a shorter output is the beginning of
    a longer one."""
    return _fresh(domain).update(_framed(parts)).digest(length=size)


def keyed(key: bytes, domain: str, *parts: bytes) -> Digest:
    """The keyed digest (a MAC and a PRF) of `parts` under `domain`; `key` is 32 bytes."""
    return Digest(blake3(_framed((domain.encode(), *parts)), key=key).digest())


def value_digest(value: Value) -> Digest:
    """The digest of a value: its type tag is the domain, its canonical bytes the only part."""
    return digest(type_tag(value), encode(value))


@lru_cache(maxsize=1024)
def remembered_digest(value: Value) -> Digest:
    """Like `value_digest`, with a cache for values that are needed many times while their job runs."""
    return value_digest(value)


def body_digest(tag: str, body: bytes) -> Digest:
    """The digest of a value in its encoded form. It equals the `value_digest` of the decoded value."""
    return digest(tag, body)


def blob_digest(data: bytes) -> Digest:
    """Plain BLAKE3-256, the address of content."""
    return Digest(blake3(data).digest())


def stream_digest(stream: IO[bytes]) -> Digest:
    """Return the `blob_digest` of a whole file, without holding it in memory."""
    hasher = blake3()
    stream.seek(0)
    while piece := stream.read(1 << 20):
        hasher.update(piece)
    return Digest(hasher.digest())


EMPTY_BLOB = blob_digest(b"")
"""The address of the empty blob, which is never stored or fetched."""


def hkdf(key: bytes, domain: str, size: int = DIGEST_BYTES) -> bytes:
    """A key for another use, `size` bytes from a uniform `key`. The salt is empty because the input is already
    uniform."""
    # Imported only here, because the jailed workers need digests too, and this package would double their start-up
    # time.
    from cryptography.hazmat.primitives.hashes import SHA256
    from cryptography.hazmat.primitives.kdf.hkdf import HKDF

    return HKDF(algorithm=SHA256(), length=size, salt=None, info=f"quorate v1 {domain}".encode()).derive(key)
