"""Arithmetic on arrays of numbers modulo one 61-bit prime, or modulo the product of two.

The first axis of an array selects the prime, and is called its lane: lane 0 holds the residues modulo the first prime,
and lane 1 those modulo the second. Scalar factors are Python integers, which apply to every lane.
"""

from __future__ import annotations

import importlib
from math import prod
from types import ModuleType
from typing import TypeAlias

import numpy as np

from quorate.mpc import numpy_kernels
from quorate.mpc.plans.circuit import PRIMES

Residues: TypeAlias = np.ndarray
MODULUS = prod(PRIMES)
WORD = np.dtype("<u8")  # one residue as it is encoded

kernels: ModuleType = numpy_kernels
"""The loops in use. `accelerate` replaces them."""


def accelerate() -> bool:
    """Switch this process to the numba kernels, which give the same results, and return whether numba is installed.

    Loading takes about a second and reads files, so a worker calls this before it enters the jail.
    """
    global kernels
    try:
        kernels = importlib.import_module("quorate.mpc.numba_kernels")
    except ImportError:
        return False
    word = np.ones((1, 1, 1), np.uint64)
    for count in range(1, 5):  # numba imports more modules at the first call
        combine(*[(1, matmul(times(word, word), word))] * count)
    rows = np.ones((64, 1), np.uint64)
    kernels.transpose_bits(rows)
    kernels.count_odd((rows,) * 6, np.zeros((64, 64), np.uint64))
    kernels.sum_signs(*[rows[0]] * 3, rows.ravel(), True, np.empty(4, np.uint64))
    return True


def ratio(above: int, below: int) -> int:
    return above * pow(below, -1, MODULUS) % MODULUS


def combine(*terms: tuple[int, Residues], plus: int = 0) -> Residues:
    """Return `plus` plus the sum of one to four arrays, each multiplied by its factor. Shapes broadcast."""
    arrays = _broadcast(*(x for _, x in terms))
    out = np.empty(arrays[0].shape, np.uint64)
    for lane, prime in enumerate(PRIMES[: len(out)]):
        flat = [(factor % prime, x[lane].ravel()) for (factor, _), x in zip(terms, arrays, strict=True)]
        kernels.combine(flat, plus % prime, out[lane : lane + 1].ravel(), prime)
    return out


def times(x: Residues, y: Residues, out: Residues | None = None) -> Residues:
    """Multiply element by element. Shapes broadcast. Each lane of `out` must be contiguous."""
    x, y = _broadcast(x, y)
    out = np.empty(x.shape, np.uint64) if out is None else out
    for lane, prime in enumerate(PRIMES[: len(out)]):
        kernels.times(x[lane].ravel(), y[lane].ravel(), out[lane : lane + 1].ravel(), prime)
    return out


def _broadcast(*arrays: Residues) -> list[Residues]:
    if len({x.shape for x in arrays}) == 1:
        return [*arrays]
    shape = np.broadcast(*arrays).shape
    return [x if x.shape == shape else np.broadcast_to(x, shape) for x in arrays]


def matmul(x: Residues, y: Residues) -> Residues:
    if len(x) != len(y) or x.shape[2] != y.shape[1]:  # a compiled kernel would read beyond the end
        raise ValueError(f"matrices of {x.shape} and {y.shape} have no product")
    out = np.empty((len(x), x.shape[1], y.shape[2]), np.uint64)
    for lane, prime in enumerate(PRIMES[: len(out)]):
        kernels.gram(x[lane], y[lane].T, out[lane], prime)
    return out


def dot(x: Residues, y: Residues) -> Residues:
    """Return the inner product of two vectors, as a vector of one element."""
    if kernels is numpy_kernels and x.shape[1] > numpy_kernels.PRODUCTS_FEW:  # matmul pays off only for matrices
        return total(times(x, y), 1)[:, None]
    return matmul(x[:, None], y[:, :, None])[:, 0]


def bilinear(a: Residues, matrix: Residues, b: Residues) -> Residues:
    """Return the product of the row a, the matrix and the column b, as a vector of one element."""
    return matmul(matmul(a[:, None], matrix), b[:, :, None])[:, 0]


def dots(x: Residues, weights: Residues) -> Residues:
    """Cut `x` into blocks as long as `weights`, and return the inner product of each block with `weights`."""
    width = weights.shape[1]
    rest = x.shape[1] % width
    whole = matmul(x[:, : x.shape[1] - rest].reshape(len(x), -1, width), weights[:, :, None])[:, :, 0]
    return joined([whole, dot(x[:, -rest:], weights[:, :rest])]) if rest else whole


def total(x: Residues, axis: int, *, running: bool = False) -> Residues:
    """Sum up to 2^29 elements along `axis`, where 0 is the lane. With `running`, return the cumulative sums."""
    if axis == 1 and x.ndim == 3 and x.shape[2] >= numpy_kernels.PIECE and not running:  # fast path for long rows
        out = np.empty((len(x), x.shape[2]), np.uint64)
        for lane, prime in enumerate(PRIMES[: len(x)]):
            numpy_kernels.rows_added(x[lane], out[lane], prime)
        return out
    add = np.cumsum if running else np.sum
    return combine((1 << 31, add(x >> 31, axis)), (1, add(x & ((1 << 31) - 1), axis)))


def joined(arrays: list[Residues]) -> Residues:
    """Flatten the arrays and concatenate them into one vector."""
    flat = [x.reshape(len(x), -1) for x in arrays]
    return flat[0] if len(flat) == 1 else np.concatenate(flat, axis=1)


def cut(vector: Residues, shapes: list[tuple[int, ...]]) -> list[Residues]:
    """Split a vector into arrays of these shapes, which exclude the lane. This is the inverse of `joined`."""
    pieces, start = [], 0
    for shape in shapes:
        pieces.append(vector[:, start : start + prod(shape)].reshape(len(vector), *shape))
        start += prod(shape)
    return pieces


def padded(vector: Residues, width: int) -> Residues:
    """Return the vector padded with zeros to a multiple of `width`."""
    missing = -vector.shape[1] % width
    return joined([vector, np.zeros((len(vector), missing), np.uint64)]) if missing else vector


def of_integers(integers: np.ndarray, lanes: int) -> Residues:
    """Return the residues of an array of int64 or of Python integers."""
    return np.array([integers % prime for prime in PRIMES[:lanes]], np.uint64)


def to_naturals(vector: Residues) -> np.ndarray:
    """Return a vector's values as Python integers from 0 up to the modulus, by the Chinese remainder theorem."""
    if len(vector) == 1:
        return vector[0].astype(object)
    return _quotient(vector).astype(object) * PRIMES[0] + vector[0].astype(object)


def lowest_word(vector: Residues) -> np.ndarray:
    """Return the lowest 64 bits of what `to_naturals` returns."""
    return vector[0] if len(vector) == 1 else _quotient(vector) * np.uint64(PRIMES[0]) + vector[0]


def _quotient(vector: Residues) -> np.ndarray:
    """Return the values of a vector with two lanes, divided by the first prime and rounded down."""
    first, second = PRIMES
    inverse, upper = pow(first, -1, second), np.empty(vector.shape[1], np.uint64)
    kernels.combine([(inverse, vector[1].ravel()), (second - inverse, vector[0] % second)], 0, upper, second)
    return upper


def to_integers(vector: Residues) -> np.ndarray:
    """Return a vector's values as the signed integers nearest to zero: int64 if all fit, or else Python integers."""
    small = vector[0].astype(np.int64)
    small -= (small > PRIMES[0] // 2) * PRIMES[0]
    if len(vector) == 1 or np.array_equal(of_integers(small, 2), vector):
        return small
    large = (to_naturals(vector) + MODULUS // 2) % MODULUS - MODULUS // 2
    return large.astype(np.int64) if large.min() >= -(1 << 63) and large.max() < 1 << 63 else large


def to_bytes(*arrays: Residues) -> bytes:
    """Encode the concatenated arrays, lane by lane."""
    return b"".join(np.ascontiguousarray(x[lane], WORD) for lane in range(len(arrays[0])) for x in arrays)


def of_bytes(data: bytes, lanes: int, count: int) -> Residues | None:
    """Decode a vector, or return None if the size is wrong or a number is not below its prime."""
    if len(data) != lanes * count * WORD.itemsize:
        return None
    x = np.frombuffer(data, WORD).astype(np.uint64, copy=False).reshape(lanes, count)
    return x if all(lane.max(initial=0) < prime for lane, prime in zip(x, PRIMES, strict=False)) else None
