"""Blind signatures, whose signer never sees the message: RSABSSA-SHA384-PSS-Randomized of RFC 9474.

The steps are `blinded`, the signer's `sign_blindly`, `unblinded` and `verifies`. The result is an ordinary RSASSA-PSS
signature, which `cryptography` verifies. No library offers the other three steps. A modulus is passed as big-endian
bytes. The caller must prepend `PREFIX_BYTES` random bytes to its message.
"""

from __future__ import annotations

from functools import lru_cache
from hashlib import sha384
from typing import TYPE_CHECKING, NamedTuple

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric import padding, rsa
from cryptography.hazmat.primitives.hashes import SHA384

from quorate.crypto.gmpy2_loading import load_gmpy2
from quorate.crypto.signing import RandomBytes
from quorate.errors import BadSignature

if TYPE_CHECKING:
    from gmpy2 import mpz

EXPONENT = 65_537
PREFIX_BYTES = 32
SALT_BYTES = 48
_KEYS_CACHED = 32
_PSS = padding.PSS(padding.MGF1(SHA384()), SALT_BYTES)


class Blinded(NamedTuple):
    """A blinded `message` for the signer, and the secret `inverse`, which links it to the final signature."""

    message: bytes
    inverse: bytes


def new_key(modulus_bytes: int) -> tuple[bytes, bytes]:
    """Generate a key, and return its modulus and one of its primes, which is the secret."""
    numbers = rsa.generate_private_key(EXPONENT, 8 * modulus_bytes).private_numbers()
    return numbers.public_numbers.n.to_bytes(modulus_bytes), numbers.p.to_bytes(modulus_bytes // 2)


def is_modulus(modulus: bytes) -> bool:
    """Return whether `modulus` is odd and has its top bit set. Only its creator can know whether it has two primes."""
    return modulus[0] >= 0x80 and modulus[-1] % 2 == 1


def blinded(modulus: bytes, message: bytes, draw: RandomBytes) -> Blinded:
    """Blind `message`. Raises BadSignature if the modulus shares a factor with it, which blinding would not hide."""
    n, size = int.from_bytes(modulus), len(modulus)
    encoded = _encoded(message, draw(SALT_BYTES), size)
    _inverse(encoded, n)
    factor = _below(n, draw)
    return Blinded((encoded * pow(factor, EXPONENT, n) % n).to_bytes(size), _inverse(factor, n).to_bytes(size))


def sign_blindly(modulus: bytes, prime: bytes, message: bytes, draw: RandomBytes) -> bytes:
    """Sign a blinded message, with protection against side channels. Raises BadSignature.

    The secret exponent is used in one call of GMP, whose time and memory accesses depend only on sizes. The call works
    modulo n, because joining halves modulo the primes would need variable-time arithmetic. Base and exponent are
    blinded too, and the result is checked, because a faulty signature can leak the key.
    """
    gmp = load_gmpy2()  # loaded late: every node imports this file, but only an issuer signs
    n = gmp.mpz.from_bytes(modulus)
    exponent, totient = _private_numbers(modulus, prime)
    factor = _below(int(n), draw)
    # (m r^e)^(d-1) * m r^(e-1) = m^d, so the blinding factor r cancels without an inversion.
    unblinder = gmp.mpz.from_bytes(message) * gmp.powmod_sec(factor, EXPONENT - 1, n) % n
    power = gmp.powmod_sec(unblinder * factor % n, exponent - 1 + gmp.mpz.from_bytes(draw(16)) * totient, n)
    signature = int(power * unblinder % n).to_bytes(len(modulus))
    if not answers(modulus, message, signature):
        raise BadSignature(
            "this key cannot sign the blinded message of an anonymous ticket purchase: the signature came out invalid",
            field="blinded",
        )
    return signature


@lru_cache(maxsize=_KEYS_CACHED)
def _private_numbers(modulus: bytes, prime: bytes) -> tuple[mpz, mpz]:
    """Return the private exponent and the totient. The cache keeps a buyer from timing their derivation repeatedly."""
    gmp = load_gmpy2()
    p = gmp.mpz.from_bytes(prime)
    totient = (p - 1) * (gmp.mpz.from_bytes(modulus) // p - 1)
    # Euclid's algorithm is not constant-time. EXPONENT is prime, so Fermat's little theorem gives the inverse.
    inverse = gmp.powmod_sec(totient, EXPONENT - 2, EXPONENT)
    return (1 + (EXPONENT - inverse) * totient) // EXPONENT, totient


def answers(modulus: bytes, message: bytes, blind_signature: bytes) -> bool:
    """Return whether `blind_signature` is valid for a blinded message. The check needs and reveals no secret."""
    n, signature = int.from_bytes(modulus), int.from_bytes(blind_signature)
    return signature < n and pow(signature, EXPONENT, n) == int.from_bytes(message)


def unblinded(modulus: bytes, message: bytes, blind_signature: bytes, inverse: bytes) -> bytes:
    """Remove the blinding, and return the signature of `message`. Raises BadSignature."""
    product = int.from_bytes(blind_signature) * int.from_bytes(inverse) % int.from_bytes(modulus)
    signature = product.to_bytes(len(modulus))
    if not verifies(modulus, message, signature):
        raise BadSignature(
            "the blind signature is not the issuer's response to this purchase, so the anonymous ticket is invalid",
            field="signature",
        )
    return signature


def verifies(modulus: bytes, message: bytes, signature: bytes) -> bool:
    try:
        rsa.RSAPublicNumbers(EXPONENT, int.from_bytes(modulus)).public_key().verify(signature, message, _PSS, SHA384())
    except (InvalidSignature, ValueError):
        return False
    return True


def _encoded(message: bytes, salt: bytes, size: int) -> int:
    """Apply EMSA-PSS-ENCODE of RFC 8017, for a modulus of `size` bytes whose top bit is set."""
    seed = sha384(bytes(8) + sha384(message).digest() + salt).digest()
    room = size - len(seed) - 1
    mask = b"".join(sha384(seed + count.to_bytes(4)).digest() for count in range(room // len(seed) + 1))[:room]
    masked = (int.from_bytes(mask) ^ int.from_bytes(b"\1" + salt)) % (1 << 8 * room - 1)
    return int.from_bytes(masked.to_bytes(room) + seed + b"\xbc")


def _below(n: int, draw: RandomBytes) -> int:
    while not 0 < (number := int.from_bytes(draw(n.bit_length() // 8))) < n:
        pass
    return number


def _inverse(number: int, n: int) -> int:
    try:
        return pow(number, -1, n)
    except ValueError:
        raise BadSignature(
            "the ticket issuer's RSA modulus is invalid: it has a small factor", field="modulus", fix="use another node"
        ) from None
