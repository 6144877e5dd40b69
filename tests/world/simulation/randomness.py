"""Seeds the randomness that the product takes from libraries, and not through a port, while a world runs.

HPKE draws the ephemeral keys of a wrap from the operating system, and takes no seed. The bytes of a wrap enter signed
batches and so the ledger, whose digests decide later draws. So a world makes its wraps here, from its seed. They are
genuine: the library opens them, also after the world has ended.

Two sources stay unseeded: direct calls of `os.urandom`, because they also make the keys of this machine's caches, and
the signatures of ML-DSA, which only pseudonyms and recoveries use in a world.
"""

from __future__ import annotations

import random
import struct
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from functools import cache, lru_cache
from hashlib import sha3_256, sha3_512, shake_128, shake_256
from random import Random
from unittest.mock import patch

from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey, X25519PublicKey
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from tests.support.formats.hpke_schedule import AES_256_GCM, key_schedule, x_wing_combine

from quorate.crypto import wrapping

LIBRARY_SUITE, LIBRARY_KEY = wrapping._SUITE, wrapping._public_key


@contextmanager
def seeded_libraries(seed: int) -> Iterator[None]:
    """Makes key wraps and the module `secrets` repeat from `seed`."""
    with (
        patch.object(wrapping, "_SUITE", SeededSuite(Random(f"{seed} wraps"))),
        patch.object(wrapping, "_public_key", _checked_bytes),
        patch.object(random, "_urandom", Random(f"{seed} secrets").randbytes),
    ):
        yield


def _checked_bytes(public: bytes) -> bytes:
    """Refuses the same keys as the product, but returns the bytes, which the library's key does not give back."""
    LIBRARY_KEY(public)
    return public


class SeededSuite:
    """Stands for the library's suite: HPKE in base mode with X-Wing, HKDF-SHA-256 and AES-256-GCM."""

    decrypt = LIBRARY_SUITE.decrypt

    def __init__(self, dice: Random) -> None:
        self._dice = dice

    def encrypt(self, secret: bytes, public: bytes, info: bytes) -> bytes:
        if not (secret or info):
            # `check_seal_public` tries a key once in a process, and discards the wrap. That must not use up a draw.
            return LIBRARY_SUITE.encrypt(secret, LIBRARY_KEY(public), info=info)
        quantum_key, classical_key = public[:-32], public[-32:]
        quantum, ciphertext = encapsulate(quantum_key, self._dice.randbytes(32))
        ephemeral = X25519PrivateKey.from_private_bytes(self._dice.randbytes(32))
        classical = ephemeral.exchange(X25519PublicKey.from_public_bytes(classical_key))
        point = ephemeral.public_key().public_bytes_raw()
        key, nonce = key_schedule(AES_256_GCM, x_wing_combine(quantum, classical, point, classical_key), info)
        return ciphertext + point + AESGCM(key).encrypt(nonce, secret, b"")


# ML-KEM-768 (FIPS 203). A polynomial is one large integer with 32 bits for each coefficient, so that Python multiplies
# two of them in one step.

Q, DEGREE, RANK = 3329, 256, 3
ZETAS = [pow(17, int(f"{place:07b}"[::-1], 2), Q) for place in range(128)]
NOISE = [2 + (nibble & 3).bit_count() - (nibble >> 2).bit_count() for nibble in range(16)]
"""The centred binomial distribution, plus 2 so that no coefficient is negative."""
TWOS = int.from_bytes(struct.pack("<I", 2) * DEGREE, "little")
OFFSET = TWOS * (Q << 14)
"""A multiple of Q in each coefficient, larger than any sum of products, so that none borrows from the next."""


def encapsulate(key: bytes, message: bytes) -> tuple[bytes, bytes]:
    """Returns the shared secret and the ciphertext for 32 random bytes (ML-KEM.Encaps_internal, algorithm 17)."""
    hashed = sha3_512(message + sha3_256(key).digest()).digest()
    shared, seed = hashed[:32], hashed[32:]
    noise = [_noise(seed, number) for number in range(2 * RANK + 1)]
    vector, errors = noise[:RANK], noise[RANK:]
    errors[RANK] += _polynomial((Q + 1) // 2 * bit for bit in _unpacked(message, 1))
    ciphertext = b""
    for row, error, bits in zip(_expanded(key), errors, (10, 10, 10, 4), strict=True):
        product = sum(left * right for left, right in zip(row, vector, strict=True))
        # X^256 is -1 in this ring, so the upper half is subtracted from the lower one.
        total = product + error + OFFSET + (OFFSET << 32 * DEGREE)
        halves = struct.unpack(f"<{2 * DEGREE}I", total.to_bytes(8 * DEGREE, "little"))
        rounded = _rounding(bits)
        pairs = zip(halves[:DEGREE], halves[DEGREE:], strict=True)
        digits = [rounded[(lower - upper) % Q] for lower, upper in pairs]
        ciphertext += int("".join(reversed(digits)), 2).to_bytes(32 * bits, "little")
    return shared, ciphertext


@lru_cache(maxsize=256)
def _expanded(key: bytes) -> list[list[int]]:
    """Returns the rows of the transposed matrix, and then the key's vector, all outside the NTT domain."""
    seed = key[-32:]
    rows = [[_uniform(seed + bytes((row, column))) for column in range(RANK)] for row in range(RANK)]
    rows.append([_unpacked(key[384 * place : 384 * (place + 1)], 12) for place in range(RANK)])
    return [[_polynomial(_inverse_ntt(entry)) for entry in row] for row in rows]


def _uniform(seed: bytes) -> list[int]:
    """SampleNTT (algorithm 7). Five blocks of SHAKE128 have too few candidates with odds below 2^-261."""
    return [value for value in _unpacked(shake_128(seed).digest(840), 12) if value < Q][:DEGREE]


def _noise(seed: bytes, number: int) -> int:
    """SamplePolyCBD with eta = 2 (algorithm 8)."""
    data = shake_256(seed + bytes((number,))).digest(DEGREE // 2)
    return _polynomial([NOISE[nibble] for byte in data for nibble in (byte & 15, byte >> 4)]) - TWOS


def _inverse_ntt(values: list[int]) -> list[int]:
    """Algorithm 10, with one reduction at the end."""
    zetas = reversed(ZETAS)
    for length in (2, 4, 8, 16, 32, 64, 128):
        for start in range(0, DEGREE, 2 * length):
            zeta = next(zetas)
            for place in range(start, start + length):
                left, right = values[place], values[place + length]
                values[place] = left + right
                values[place + length] = zeta * (right - left)
    scale = pow(128, -1, Q)
    return [value * scale % Q for value in values]


@cache
def _rounding(bits: int) -> list[str]:
    """The binary digits of each compressed value."""
    return [f"{((value << bits) + Q // 2) // Q % (1 << bits):0{bits}b}" for value in range(Q)]


def _polynomial(coefficients: Iterable[int]) -> int:
    return int.from_bytes(struct.pack(f"<{DEGREE}I", *coefficients), "little")


def _unpacked(data: bytes, bits: int) -> list[int]:
    whole, mask = int.from_bytes(data, "little"), (1 << bits) - 1
    return [whole >> shift & mask for shift in range(0, 8 * len(data), bits)]
