"""Section 8 of stark-proofs.md: the values at z are those of the committed columns. All queries go together."""

from __future__ import annotations

import numpy as np
from tests.support.stark.second import field
from tests.support.stark.second.field import ONE, SHIFT, Array, P, dot, points, powers, require, times
from tests.support.stark.second.layout import Layout, Matrix, Round
from tests.support.stark.second.merkle import check_opening
from tests.support.stark.second.reading import Proof, shape_of_round
from tests.support.stark.second.transcript import Challenges


def reduced(
    layout: Layout, drawn: Challenges, values: dict[Matrix, Array], rows: dict[Matrix, Array], height: int, at: Array
) -> Array:
    """`R[height]` at the rows `at`. Tables with one height of extension have one height, so there are two points."""
    matrices = [matrix for matrix in values if matrix.height == height]
    point_of = np.concatenate([np.repeat(range(one.points), one.width) for one in matrices])
    said = np.concatenate([values[one].reshape(-1, 5) for one in matrices])
    opened = np.hstack([rows[one] for one in matrices for _ in range(one.points)])
    gammas = powers(drawn.gamma, len(said))
    step = field.generator(layout.tables[matrices[0].table].height)
    total = np.zeros((len(at), 5), np.int64)
    for index, point in enumerate((drawn.z, drawn.z * step % P)):
        its = point_of == index
        above = (times(gammas[its], said[its]).sum(0) - dot(opened[:, its], gammas[its])) % P
        below = (point - np.outer(SHIFT * points(height)[at], ONE)) % P
        require(below.any(axis=1).all(), "point", "z is in an extension")
        total += times(above, field.inverse(below))
    return total % P


def folded(one: Round, rows: Array, at: Array, b: Array) -> Array:
    """The value at `b` of the polynomial through each row. `at` are the numbers of the rows."""
    inverses = points(one.size, -1)[at[:, None] * one.arity + np.arange(one.arity)]
    scales, total = np.full_like(inverses, pow(one.arity, -1, P)), np.zeros((len(at), 5), np.int64)
    for b_to_k in powers(b, one.arity):
        # The points of a row are a coset, so coefficient k is the mean of value / point^k.
        total += times((rows * scales[:, :, None] % P).sum(1) % P, b_to_k)
        scales = scales * inverses % P
    return total % P


def check_fri(layout: Layout, drawn: Challenges, proof: Proof) -> None:
    at = drawn.queries
    y = reduced(layout, drawn, proof.values, proof.rows, layout.greatest, at)
    for index, (one, b) in enumerate(zip(layout.rounds, drawn.folds, strict=True)):
        is_own = np.arange(one.arity) == (at % one.arity)[:, None]
        rows = np.empty((len(at), one.arity, 5), np.int64)
        rows[is_own], rows[~is_own] = y, proof.siblings[index].reshape(-1, 5)
        at, height = at // one.arity, one.size // one.arity
        root, opening = proof.round_roots[index], proof.round_openings[index]
        check_opening(f"round {index}", shape_of_round(layout, one), root, opening, at, [rows.reshape(len(at), -1)])
        y = folded(one, rows, at, b)
        if height in layout.heights:
            y = (y + times(field.power(b, one.arity), reduced(layout, drawn, proof.values, proof.rows, height, at))) % P
    x, value = points(4 * layout.final)[at, None], np.zeros_like(y)
    for coefficient in proof.final[::-1]:
        value = (value * x + coefficient) % P
    require((value == y).all(), "final polynomial")
