"""The functions of `numpy_kernels`, compiled by numba.

The import compiles every kernel for one fixed signature, or loads it from numba's cache. Nothing is compiled later,
when the jail forbids files. Products are added up in 128 bits and reduced once.
"""

# mypy: disallow-untyped-decorators=False

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

import numpy as np
from llvmlite import ir
from numba import njit, types, uint64
from numba.extending import intrinsic

TERMS_MAX = 64
"""The number of products that, together with one more element, can be summed in 128 bits."""
_VECTOR = types.Array(uint64, 1, "C", readonly=True)
_MATRIX = types.Array(uint64, 2, "C", readonly=True)


def _kernel(signature: Any) -> Callable[[Any], Any]:
    def compiled(function: Any) -> Any:
        try:
            return njit(signature, cache=True)(function)
        except (RuntimeError, OSError):  # no writable directory for the cache
            return njit(signature)(function)

    return compiled


@intrinsic
def _add_product(_: Any, high: Any, low: Any, x: Any, y: Any) -> Any:
    """Return the two halves of high * 2^64 + low + x * y. numba passes the first argument itself."""

    def emit(context: Any, builder: Any, signature: Any, arguments: Any) -> Any:
        wide, word = ir.IntType(128), ir.IntType(64)
        high, low, x, y = (builder.zext(argument, wide) for argument in arguments)
        total = builder.add(builder.or_(builder.shl(high, wide(64)), low), builder.mul(x, y))
        halves = builder.trunc(builder.lshr(total, wide(64)), word), builder.trunc(total, word)
        return context.make_tuple(builder, signature.return_type, halves)

    return types.UniTuple(uint64, 2)(uint64, uint64, uint64, uint64), emit


@njit
def _reduced(high: Any, low: Any, prime: Any) -> Any:
    gap = uint64(1 << 61) - prime
    high, low = _add_product(0, low, high, gap << uint64(3))
    x = (low & uint64((1 << 61) - 1)) + (high << uint64(3) | low >> uint64(61)) * gap
    return min(x, x - prime)


@_kernel(types.void(_VECTOR, _VECTOR, uint64[::1], uint64))
def times(x: Any, y: Any, out: Any, prime: Any) -> None:
    for at in range(len(out)):
        high, low = _add_product(0, 0, x[at], y[at])
        out[at] = _reduced(high, low, prime)


@_kernel([types.void(types.UniTuple(_VECTOR, count), _VECTOR, uint64[::1], uint64) for count in (1, 2, 3, 4)])
def _combine(vectors: Any, factors: Any, out: Any, prime: Any) -> None:
    for at in range(len(out)):
        high, low = uint64(0), factors[len(vectors)]
        for term in range(len(vectors)):
            high, low = _add_product(high, low, factors[term], vectors[term][at])
        out[at] = _reduced(high, low, prime)


def combine(terms: Sequence[tuple[int, np.ndarray]], plus: int, out: np.ndarray, prime: int) -> None:
    factors, vectors = zip(*[(factor, x.view()) for factor, x in terms], strict=True)
    for vector in vectors:
        vector.setflags(False)  # read-only, so that all have the same numba type
    _combine(vectors, np.array((*factors, plus), np.uint64), out, prime)


@_kernel(types.void(_MATRIX, _MATRIX, uint64[:, ::1], uint64))
def _gram(x: Any, y: Any, out: Any, prime: Any) -> None:
    for start in range(0, x.shape[1], TERMS_MAX):
        for row, column in np.ndindex(out.shape):
            high, low = uint64(0), out[row, column] if start else uint64(0)
            for at in range(uint64(start), uint64(min(start + TERMS_MAX, x.shape[1]))):
                high, low = _add_product(high, low, x[row, at], y[column, at])
            out[row, column] = _reduced(high, low, prime)


@_kernel(types.void(_VECTOR, _MATRIX, uint64[::1], uint64))
def _mix(weights: Any, rows: Any, out: Any, prime: Any) -> None:
    """Write the weighted sum of the rows to `out`, processing eight rows at a time."""
    whole = len(rows) // 8 * 8
    for at in range(len(out)):
        high, low = uint64(0), uint64(0)
        for row in range(whole, len(rows)):
            high, low = _add_product(high, low, weights[uint64(row)], rows[uint64(row), at])
        out[at] = _reduced(high, low, prime) if whole < len(rows) else low
    for start in range(0, whole, 8):
        for at in range(len(out)):
            high, low = uint64(0), out[at]
            for row in range(8):
                high, low = _add_product(high, low, weights[uint64(start + row)], rows[uint64(start + row), at])
            out[at] = _reduced(high, low, prime)


def gram(x: np.ndarray, y: np.ndarray, out: np.ndarray, prime: int) -> None:
    """Write the inner product of each row of x with each row of y to `out`."""
    one, many = (x, y) if len(x) == 1 else (y, x)
    if len(one) == 1 and not many.flags.c_contiguous:  # use the transpose, to avoid copying the matrix
        _mix(one.ravel(), np.ascontiguousarray(many.T), out.ravel(), prime)
    else:
        _gram(np.ascontiguousarray(x), np.ascontiguousarray(y), out, prime)


@njit
def _swap_blocks(low: Any, high: Any, size: Any) -> None:
    step, mask = uint64(size), uint64(0xFFFFFFFFFFFFFFFF) // uint64((1 << size) + 1)
    for at in range(len(low)):
        swapped = (low[at] >> step ^ high[at]) & mask
        high[at] ^= swapped
        low[at] ^= swapped << step


@_kernel(types.void(uint64[:, ::1]))
def transpose_bits(rows: Any) -> None:
    for start in range(0, rows.shape[1], 64):  # so that a block stays in the processor's cache
        for size in (32, 16, 8, 4, 2, 1):
            for row in range(64):
                if not row & size:
                    _swap_blocks(rows[row, start : start + 64], rows[row + size, start : start + 64], size)


@intrinsic
def _count_bits(_: Any, word: Any) -> Any:
    return uint64(uint64), lambda context, builder, signature, arguments: builder.ctpop(arguments[0])


@_kernel(types.void(types.UniTuple(uint64[:, ::1], 6), uint64[:, ::1]))
def count_odd(matrices: Any, out: Any) -> None:
    a, b, c, d, e, f = matrices
    for start in range(0, a.shape[1], 256):
        for k, m in np.ndindex(out.shape):
            total = uint64(0)
            for at in range(uint64(start), uint64(min(start + 256, a.shape[1]))):
                total += _count_bits(a[k, at] & b[m, at] ^ c[k, at] & d[m, at] ^ e[k, at] ^ f[m, at])
            out[k, m] += total


@njit
def _modulo_first_prime(x: Any) -> Any:
    prime = uint64((1 << 61) - 1)
    x = (x & prime) + (x >> uint64(61))
    return min(x, x - prime)


@njit
def _add_up(tables: Any, word: Any) -> Any:
    total = uint64(0)
    for byte in range(8):
        total += tables[uint64(256 * byte) + (word >> uint64(8 * byte) & uint64(255))]
    return _modulo_first_prime(total)


@_kernel(types.void(_VECTOR, _VECTOR, _VECTOR, _VECTOR, types.boolean, uint64[::1]))
def sum_signs(e: Any, a: Any, c: Any, weights: Any, is_mixed: Any, out: Any) -> None:
    prime, count = uint64((1 << 61) - 1), len(e)
    tables = np.zeros(8 * 256, np.uint64)  # the sums for all values of each byte of a word
    for at in range(len(tables)):
        for bit in range(8):
            weight = weights[8 * (at >> 8) + bit]
            tables[at] = _modulo_first_prime(tables[at] + (prime - weight if at >> bit & 1 else weight))
    for at in range(count):
        p, q = _add_up(tables, e[at]), _add_up(tables, e[at] ^ a[at])
        r, s = _add_up(tables, e[at] ^ c[at]), _add_up(tables, e[at] ^ a[at] ^ c[at])
        if is_mixed:
            twice = prime + prime
            p, q, r, s = p + q + r + s, p + r + (twice - q - s), p + q + (twice - r - s), p + s + (twice - q - r)
            p, q, r, s = _modulo_first_prime(p), _modulo_first_prime(q), _modulo_first_prime(r), _modulo_first_prime(s)
        out[at], out[count + at], out[2 * count + at], out[3 * count + at] = p, q, r, s
