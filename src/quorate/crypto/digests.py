"""Domain-separated BLAKE3-256 digests, in derive-key, keyed and extendable modes (BLAKE3 specification, 2.3 and 2.6).

The context string is `quorate v1 <domain>`, so that values of different types never have the same digest. Each part is
preceded by its length in eight bytes, so that different lists of parts never give the same bytes. Only `blob_digest`
has no domain, so that other tools can compute the address of a blob. HKDF-SHA-256 is RFC 5869.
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
    """A pool of idle hashers for each domain. Resetting one is cheaper than copying it or deriving its key again."""

    def __missing__(self, domain: str) -> list[blake3]:
        if len(self) >= _DOMAINS_MAX:  # bounded, because peers can choose domains
            self.clear()
        return self.setdefault(domain, [])


class _Lengths(dict[int, bytes]):
    """The eight-byte length prefix for each size. Small sizes are precomputed, because most parts are short."""

    def __missing__(self, size: int) -> bytes:
        return size.to_bytes(8, "big")


_HASHERS = _Hashers()
_LENGTHS = _Lengths({size: size.to_bytes(8, "big") for size in range(4096)})
_LENGTH_OF_DIGEST = _LENGTHS[DIGEST_BYTES]


def _fresh(domain: str) -> blake3:
    return blake3(derive_key_context=f"quorate v1 {domain}")


def _framed(parts: tuple[bytes, ...]) -> bytes:
    """Join the parts, each with its length prefix. One update of the hasher is cheaper than two for each part."""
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
    """Return the 32-byte digest of `parts` under `domain`."""
    hashers = _HASHERS[domain]
    try:
        hasher = hashers.pop()
    except IndexError:
        hasher = _fresh(domain)
    found: Any = hasher.update(_framed(parts)).digest()  # typed Any to save the call of `Digest(...)`
    hasher.reset()
    hashers.append(hasher)
    return found  # type: ignore[no-any-return]


def digest_of_pairs(domain: str) -> Callable[[bytes, bytes], Digest]:
    """Return a faster equivalent of `digest` under `domain` for two parts that are digests, as in Merkle trees."""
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
    """Return a digest of `size` bytes. `size` is not hashed, so a shorter output is a prefix of a longer one."""
    return _fresh(domain).update(_framed(parts)).digest(length=size)


def keyed(key: bytes, domain: str, *parts: bytes) -> Digest:
    """Return the keyed digest (a MAC and a PRF) of `parts` under `domain`. `key` has 32 bytes."""
    return Digest(blake3(_framed((domain.encode(), *parts)), key=key).digest())


def value_digest(value: Value) -> Digest:
    """Return the digest of a value's canonical encoding, with its type tag as the domain."""
    return digest(type_tag(value), encode(value))


@lru_cache(maxsize=1024)
def remembered_digest(value: Value) -> Digest:
    """Like `value_digest`, with a cache for values that are needed many times while their job runs."""
    return value_digest(value)


def body_digest(tag: str, body: bytes) -> Digest:
    """Return the digest of an encoded value, which equals the `value_digest` of the decoded value."""
    return digest(tag, body)


def blob_digest(data: bytes) -> Digest:
    """Return the plain BLAKE3-256 digest, which is the content address of a blob."""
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
    """Derive `size` bytes of key for another use. No salt is needed, because `key` must already be uniform."""
    # Imported late, because jailed workers also import this file, and this package would double their start-up time.
    from cryptography.hazmat.primitives.hashes import SHA256
    from cryptography.hazmat.primitives.kdf.hkdf import HKDF

    return HKDF(algorithm=SHA256(), length=size, salt=None, info=f"quorate v1 {domain}".encode()).derive(key)
