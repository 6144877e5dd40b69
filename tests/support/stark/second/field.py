"""Section 1 of stark-proofs.md: the field F and its extension E, on arrays.

An element of F is one number of an array. An element of E is the last axis, of length 5.
"""

from __future__ import annotations

from functools import cache
from typing import Final, TypeAlias

import numpy as np
from numpy.typing import NDArray

Array: TypeAlias = NDArray[np.int64]

P: Final = 2**31 - 2**24 + 1
SHIFT: Final = 3
BASIS: Final[Array] = np.eye(5, dtype=np.int64)
ONE: Final[Array] = BASIS[0]


class Invalid(Exception):
    """The proof is refused. `check` names the check that failed."""

    def __init__(self, check: str, detail: str = "") -> None:
        super().__init__(f"{check}: {detail}")
        self.check = check


def require(holds: object, check: str, detail: str = "") -> None:
    if not holds:
        raise Invalid(check, detail)


def written(elements: Array) -> bytes:
    return elements.astype("<u4").tobytes()


def generator(order: int) -> int:
    return pow(3, (P - 1) // order, P)


def powers_in_f(base: int, count: int) -> Array:
    found = np.ones(1, np.int64)
    while len(found) < count:
        found = np.concatenate([found, found * pow(base, len(found), P) % P])
    return found[:count]


@cache
def reversal(size: int) -> Array:
    """`rev(i, size)` for each i."""
    if size == 1:
        return np.zeros(1, np.int64)
    return np.concatenate([2 * reversal(size // 2), 2 * reversal(size // 2) + 1])


@cache
def points(size: int, sign: int = 1) -> Array:
    """`g(size)^rev(i, size)` for each i. With the sign -1, their inverses."""
    return powers_in_f(pow(generator(size), sign, P), size)[reversal(size)]


def _evaluated(coefficients: Array, root: int) -> Array:
    """Each column is a polynomial. Row i of the result has their values at `root^rev(i)`."""
    size, width = coefficients.shape
    values, half = coefficients, size // 2
    while half:
        low, high = values.reshape(-1, 2, half, width).swapaxes(0, 1)
        values = np.stack([low + high, (low - high) * powers_in_f(root, half)[:, None]], axis=1) % P
        root, half = root * root % P, half // 2
    return values.reshape(size, width)


def interpolated(cells: Array) -> Array:
    """The coefficients of the columns that have row r of `cells` at `g^r`."""
    size = len(cells)
    return _evaluated(cells, pow(generator(size), -1, P))[reversal(size)] * pow(size, -1, P) % P


def extension(coefficients: Array) -> Array:
    size, width = coefficients.shape
    padded = np.zeros((4 * size, width), np.int64)
    padded[:size] = coefficients * powers_in_f(SHIFT, size)[:, None] % P
    return _evaluated(padded, generator(4 * size))


def dot(left: Array, right: Array) -> Array:
    """The product of matrices over F. Halves of 16 bits keep the sums inside 63 bits."""
    return (left @ (right >> 16) % P * 65536 + left @ (right & 65535)) % P


def _monomials() -> Array:
    """Row 5i + j is `X^(i + j)`, by `X^5 = 1 - X^2`."""
    rows = list(BASIS)
    for degree in range(5, 9):
        rows.append(rows[degree - 5] - rows[degree - 3])
    return np.array([rows[i + j] for i in range(5) for j in range(5)])


_MONOMIALS: Final = _monomials()


def times(left: Array, right: Array) -> Array:
    """The product in E. A coefficient may be any number between -p and p."""
    terms = left[..., :, None] * right[..., None, :]
    return (terms % P).reshape(*terms.shape[:-2], 25) @ _MONOMIALS % P


def power(base: Array, exponent: int) -> Array:
    result = base
    for bit in bin(exponent)[3:]:
        result = times(result, result)
        if bit == "1":
            result = times(result, base)
    return result


def powers(base: Array, count: int) -> Array:
    """`base^0` to `base^(count - 1)`, for one element of E."""
    found = ONE[None]
    while len(found) < count:
        found, base = np.concatenate([found, times(found, base)]), times(base, base)
    return found[:count]


_FROBENIUS: Final = power(BASIS, P)


def inverse(elements: Array) -> Array:
    """An element times its four conjugates lies in F, where inverting is cheap. No element may be 0."""
    conjugate = others = dot(elements, _FROBENIUS)
    for _ in range(3):
        conjugate = dot(conjugate, _FROBENIUS)
        others = times(others, conjugate)
    norms = times(elements, others)[..., :1]
    inverses = np.array([pow(norm, -1, P) for norm in norms.ravel().tolist()], np.int64)
    return others * inverses.reshape(norms.shape) % P


def joined(values: Array) -> Array:
    """Each five elements of E become one: `v0 + v1·X + ... + v4·X^4`."""
    return values.reshape(-1, 25) @ _MONOMIALS % P
