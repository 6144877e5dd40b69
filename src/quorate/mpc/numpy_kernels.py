"""Arithmetic modulo one prime a little below 2^61, in numpy. `numba_kernels` must give the same numbers.

Each function writes into `out`. All numbers are uint64 and below the prime.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import product
from operator import mul

import numpy as np

PIECE = 8192
"""Temporary arrays of this length stay in the processor's cache."""
SHORT = 64
"""Up to this length, Python's integers are faster than numpy, which needs about twenty calls for a product."""
PRODUCTS_FEW = 1024
"""A matrix product with at most this many multiplications is likewise faster with Python's integers."""
LIMB_BITS = 21  # a number is split into three limbs for matrix products
TERMS_EXACT = 2048
"""This many products of 21-bit limbs sum to less than 2^53, which floats hold exactly, so every BLAS agrees."""
_LOW_30, _LOW_31, _LOW_61 = (1 << 30) - 1, (1 << 31) - 1, (1 << 61) - 1


def _reduced(x: np.ndarray, prime: int) -> np.ndarray:
    x = (x & _LOW_61) + (x >> 61) * ((1 << 61) - prime)
    return np.minimum(x, x - prime)  # if x < prime, the difference wraps around and is larger


def _product(x: np.ndarray, y: np.ndarray | int, prime: int) -> np.ndarray:
    """Return a number below 6 * 2^61 that is congruent to x * y."""
    gap = (1 << 61) - prime
    x1, x0, y1, y0 = x >> 31, x & _LOW_31, y >> 31, y & _LOW_31
    middle = x1 * y0 + x0 * y1
    high = x1 * (y1 << 1) + (middle >> 30)  # in units of 2^61, which is congruent to the gap
    if gap != 1:
        top = (high >> 31) * gap
        high = ((top >> 30) + (high & _LOW_31)) * gap + ((top & _LOW_30) << 31)
    return high + ((middle & _LOW_30) << 31) + x0 * y0


def _scaled(x: np.ndarray, factor: int, prime: int) -> np.ndarray:
    """Like `_product`, but faster for a factor near zero, which most factors of the protocol are."""
    if factor <= 6:
        return x * factor
    if prime - factor <= 6:
        return (prime - x) * (prime - factor)
    return _product(x, factor, prime)


def times(x: np.ndarray, y: np.ndarray, out: np.ndarray, prime: int) -> None:
    if len(out) <= SHORT:
        out[:] = [each % prime for each in map(mul, x.tolist(), y.tolist())]
        return
    for start in range(0, len(out), PIECE):
        piece = slice(start, start + PIECE)
        out[piece] = _reduced(_product(x[piece], y[piece], prime), prime)


def combine(terms: Sequence[tuple[int, np.ndarray]], plus: int, out: np.ndarray, prime: int) -> None:
    if len(out) <= SHORT:
        sums = [plus] * len(out)
        for factor, x in terms:
            sums = [before + factor * each for before, each in zip(sums, x.tolist(), strict=True)]
        out[:] = [each % prime for each in sums]
        return
    for start in range(0, len(out), PIECE):
        total = plus
        for factor, x in terms:
            total = _reduced(_scaled(x[start : start + PIECE], factor, prime) + total, prime)
        out[start : start + PIECE] = total


def rows_added(rows: np.ndarray, out: np.ndarray, prime: int) -> None:
    """Write the sum of the rows to `out`. Eight numbers fit into 64 bits, so it reduces only every seventh row."""
    for start in range(0, len(out), 4 * PIECE):
        piece = rows[:, start : start + 4 * PIECE]
        total = piece[0].copy()
        for number, row in enumerate(piece[1:], 1):
            total += row
            if number % 7 == 0:
                total = _reduced(total, prime)
        out[start : start + 4 * PIECE] = _reduced(total, prime)


def _limbs(x: np.ndarray) -> np.ndarray:
    """Split each number into three 21-bit limbs as floats, and stack the low, middle and high limbs as rows."""
    signed, limbs = x.view(np.int64), np.empty((3, *x.shape))
    for index in range(3):
        limbs[index] = (signed >> LIMB_BITS * index) & ((1 << LIMB_BITS) - 1)
    return limbs.reshape(-1, x.shape[1])


def _tile(x: np.ndarray, y: np.ndarray, prime: int) -> np.ndarray:
    sums = np.zeros((5, len(x), len(y)), np.uint64)
    for start in range(0, x.shape[1], TERMS_EXACT):
        piece = slice(start, start + TERMS_EXACT)
        exact = (_limbs(x[:, piece]) @ _limbs(y[:, piece]).T).astype(np.int64).view(np.uint64)
        for index, rows in enumerate(exact.reshape(3, len(x), 3, len(y))):
            sums[index : index + 3] += rows.swapaxes(0, 1)
        if start:
            sums = _reduced(sums, prime)
    out = np.empty(len(x) * len(y), np.uint64)
    combine([(pow(2, LIMB_BITS * index, prime), part.ravel()) for index, part in enumerate(sums)], 0, out, prime)
    return out.reshape(len(x), len(y))


def gram(x: np.ndarray, y: np.ndarray, out: np.ndarray, prime: int) -> None:
    """Write the inner product of each row of x with each row of y to `out`."""
    if out.size and out.size * x.shape[1] <= PRODUCTS_FEW:
        others = y.tolist()
        out[:] = [[sum(map(mul, one, other)) % prime for other in others] for one in x.tolist()]
        return
    side = max(128, min(4 * PIECE // x.shape[1], PIECE // max(min(out.shape), 1)))
    for row, column in product(range(0, len(x), side), range(0, len(y), side)):
        out[row : row + side, column : column + side] = _tile(x[row : row + side], y[column : column + side], prime)


def transpose_bits(rows: np.ndarray) -> None:
    """Transpose each column of 64 words as a square matrix of bits, in place, by swapping ever smaller blocks."""
    for size in (32, 16, 8, 4, 2, 1):
        low, high = rows.reshape(-1, 2, size * rows.shape[1]).swapaxes(0, 1)
        swapped = (low >> size ^ high) & ((1 << 64) - 1) // ((1 << size) + 1)
        high ^= swapped
        low ^= swapped << size


def count_odd(matrices: tuple[np.ndarray, ...], out: np.ndarray) -> None:
    """For the `matrices` a to f, add to out[k, m] the number of set bits in a[k] & b[m] ^ c[k] & d[m] ^ e[k] ^ f[m]."""
    step = 2 * PIECE // len(out)
    for start in range(0, matrices[0].shape[1], step):
        a, b, c, d, e, f = (np.ascontiguousarray(x[:, start : start + step]) for x in matrices)
        for k in range(len(out)):
            out[k] += np.bitwise_count(a[k] & b ^ c[k] & d ^ e[k] ^ f).sum(1, dtype=np.uint16)


def sum_signs(
    e: np.ndarray, a: np.ndarray, c: np.ndarray, weights: np.ndarray, is_mixed: bool, out: np.ndarray
) -> None:
    """For each word of e, e ^ a, e ^ c and e ^ a ^ c, sum the 64 weights, negated where the word has a set bit.

    The sums are modulo 2^61 - 1. With `is_mixed`, the four sums of a word are multiplied by the Hadamard matrix.
    """
    prime, rows = _LOW_61, out.reshape(4, -1)
    tables = np.zeros((4, 1), np.uint64)  # the sums for all values of each quarter of a word
    for weight in weights.reshape(4, 16).T[:, :, None]:
        tables = _reduced(np.concatenate([tables + weight, tables + (prime - weight)], axis=1), prime)

    def add_up(words: np.ndarray) -> np.ndarray:
        quarters = words.astype("<u8", copy=False).view("<u2").reshape(-1, 4)
        return _reduced(np.sum([table.take(quarters[:, at]) for at, table in enumerate(tables)], 0), prime)

    for start in range(0, len(e), PIECE):
        e_, a_, c_ = (x[start : start + PIECE] for x in (e, a, c))
        p, q, r, s = map(add_up, (e_, e_ ^ a_, e_ ^ c_, e_ ^ a_ ^ c_))
        if is_mixed:
            twice = 2 * prime
            mixed = p + q + r + s, p + r + (twice - q - s), p + q + (twice - r - s), p + s + (twice - q - r)
            p, q, r, s = (_reduced(x, prime) for x in mixed)
        rows[:, start : start + PIECE] = p, q, r, s
