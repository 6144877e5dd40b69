"""Shamir's secret sharing: the secret is a polynomial's value at 0, and party number i holds its value at i."""

from __future__ import annotations

from collections.abc import Mapping
from functools import lru_cache
from math import prod

import numpy as np
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes

from quorate.crypto.digests import KEY_BYTES, keyed
from quorate.errors import InvalidField
from quorate.mpc import field
from quorate.mpc.field import Residues
from quorate.mpc.plans.circuit import PRIMES

HOLDERS_MAX = 255
_ZEROS = memoryview(bytes(1 << 17))


class Noise:
    """A stream of random numbers from AES-256-CTR. Everybody with the same `seed` and `use` gets the same stream."""

    def __init__(self, seed: bytes, use: str) -> None:
        if len(seed) != KEY_BYTES:
            raise InvalidField(
                f"the seed has {len(seed)} bytes, which is the wrong size",
                field="seed",
                limit=f"{KEY_BYTES} random bytes",
            )
        key = keyed(seed, "share noise", use.encode())
        self._cipher = Cipher(algorithms.AES(key), modes.CTR(bytes(16))).encryptor()

    def words(self, count: int, bits: int) -> np.ndarray:
        """Return `count` uniform numbers of `bits` bits each, which is at most 64."""
        out, step = np.empty(count, field.WORD), len(_ZEROS) // 8
        for start in range(0, count, step):
            piece = out[start : start + step]
            self._cipher.update_into(_ZEROS[: piece.nbytes], piece.view(np.uint8).data)
            piece &= (1 << bits) - 1
        return out.astype(np.uint64, copy=False)

    def residues(self, lanes: int, count: int) -> Residues:
        """Return `count` uniform residues for each of the first `lanes` primes."""
        out = self.words(lanes * count, 61).reshape(lanes, count)
        for lane, prime in zip(out, PRIMES, strict=False):
            while lane.max(initial=0) >= prime:
                lane[lane.argmax()] = self.words(1, 61)[0]
        return out


@lru_cache(maxsize=256)
def weight(point: int, points: tuple[int, ...], at: int) -> int:
    """Return the Lagrange coefficient of `point` for evaluating the polynomial through `points` at `at`."""
    others = [other for other in points if other != point]
    return field.ratio(prod(at - other for other in others), prod(point - other for other in others))


def value_at(known: Mapping[int, Residues], at: int) -> Residues:
    """Evaluate the polynomial of lowest degree through the `known` points at `at`."""
    terms = [(weight(point, tuple(known), at), values) for point, values in known.items()]
    while len(terms) > 4:
        terms = [(1, field.combine(*terms[:4])), *terms[4:]]
    return field.combine(*terms)


def fits(known: Mapping[int, Residues], place: int, share: Residues) -> bool:
    return bool(np.array_equal(value_at(known, place), share))


def split(integers: np.ndarray, holders: int, threshold: int, seed: bytes) -> dict[int, Residues]:
    """Split an array of integers into secret shares.

    Args:
        integers: The secret array.
        holders: The number of shares, at most 255.
        threshold: How many shares are needed to recover the array. Fewer reveal nothing about it.
        seed: 32 random bytes. Never use them again.

    Returns:
        The shares, by holder number from 1 to `holders`.
    """
    if not 1 <= threshold <= holders <= HOLDERS_MAX:
        limit = f"1 <= threshold <= holders <= {HOLDERS_MAX}"
        raise InvalidField(
            f"a threshold of {threshold} of {holders} is not possible for splitting a secret into shares",
            field="threshold",
            limit=limit,
        )
    secret = field.of_integers(_exact(np.asarray(integers)), len(PRIMES))
    noise, known = Noise(seed, "split"), {0: secret}
    for place in range(1, threshold):
        known[place] = noise.residues(len(secret), secret[0].size).reshape(secret.shape)
    return {place: value_at(known, place) for place in range(1, holders + 1)}


def join(shares: Mapping[int, Residues], threshold: int) -> np.ndarray:
    """Recover an array of integers from its secret shares.

    Args:
        shares: At least `threshold` shares from `split`, by holder number. A wrong share is detected only if there are
            more.
        threshold: The threshold that was passed to `split`.
    """
    if not 1 <= threshold <= len(shares):
        raise InvalidField(
            f"the secret cannot be recovered from {len(shares)} shares",
            field="shares",
            limit=f"at least the threshold, {threshold}",
        )
    places = sorted(shares)
    known = {place: shares[place] for place in places[:threshold]}
    if len({share.shape for share in shares.values()}) > 1 or not all(
        fits(known, place, shares[place]) for place in places[threshold:]
    ):
        raise InvalidField(
            "the shares do not fit together, so the secret cannot be recovered from them",
            field="shares",
            fix="pass unchanged shares of one split",
        )
    secret = value_at(known, 0)
    return field.to_integers(field.joined([secret])).reshape(secret.shape[1:])


def _exact(values: np.ndarray) -> np.ndarray:
    if np.can_cast(values.dtype, np.int64):
        return values.astype(np.int64, copy=False)
    if not all(isinstance(value, int | np.integer) and abs(int(value)) < 1 << 120 for value in values.flat):
        raise InvalidField(
            "a value cannot be shared, because it is too large or not an integer",
            field="integers",
            limit="integers between -2^120 and 2^120",
        )
    return np.array([int(value) for value in values.flat], object).reshape(values.shape)
