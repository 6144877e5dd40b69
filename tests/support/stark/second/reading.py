"""Section 5 of stark-proofs.md: the bytes of a proof."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

import numpy as np
from tests.support.stark.second.field import Array, P, require
from tests.support.stark.second.layout import QUERIES, Layout, Matrix, Round
from tests.support.stark.second.merkle import NODE, Opening, Shape


class Region(NamedTuple):
    """A part of a proof. It holds elements of F, or else nodes and salts."""

    name: str
    start: int
    size: int
    has_elements: bool


class Proof(NamedTuple):
    """`values` are by point and column, `rows` by query and column, `siblings` by round, query and place."""

    roots: dict[str, bytes]
    sums: Array
    values: dict[Matrix, Array]
    round_roots: list[bytes]
    final: Array
    witness: Array
    rows: dict[Matrix, Array]
    openings: dict[str, Opening]
    siblings: list[Array]
    round_openings: list[Opening]


def shape_of_tree(layout: Layout, tree: str) -> Shape:
    return Shape.of([matrix.height for matrix in layout.trees[tree]], layout.salt_bytes)


def shape_of_round(layout: Layout, one: Round) -> Shape:
    return Shape.of([one.size // one.arity], layout.salt_bytes)


def _parts(layout: Layout) -> Iterator[tuple[str, int, bool]]:
    yield from (("root of main", NODE, False), ("root of lookups", NODE, False))
    yield "sums", 20 * len(layout.tables), True
    yield from ((f"root of {tree}", NODE, False) for tree in ("quotient", "random") if tree in layout.trees)
    for tree, matrices in layout.trees.items():
        yield f"values of {tree}", 20 * sum(one.points * one.width for one in matrices), True
    yield from ((f"root of round {index}", NODE, False) for index in range(len(layout.rounds)))
    yield from (("final polynomial", 20 * layout.final, True), ("witness", 4, True))
    opened = [
        (tree, sum(one.width for one in matrices), shape_of_tree(layout, tree))
        for tree, matrices in layout.trees.items()
    ]
    opened += [
        (f"round {at}", 5 * (one.arity - 1), shape_of_round(layout, one)) for at, one in enumerate(layout.rounds)
    ]
    for name, width, shape in opened:
        yield f"rows of {name}", 4 * QUERIES * width, True
        if name != "fixed":
            yield from ((f"top of {name}", shape.top_bytes, False), (f"paths of {name}", shape.paths_bytes, False))


def regions_of(layout: Layout) -> list[Region]:
    """All parts, in their order. The siblings of a round are called its rows."""
    regions, start = [], 0
    for name, size, has_elements in _parts(layout):
        regions.append(Region(name, start, size, has_elements))
        start += size
    return regions


def _elements(data: bytes, *shape: int) -> Array:
    elements = np.frombuffer(data, "<u4").astype(np.int64)
    require(elements.max() < P, "element")
    return elements.reshape(shape)


def _split(elements: Array, widths: list[int], axis: int) -> list[Array]:
    return np.split(elements, np.cumsum(widths)[:-1], axis)


def read(layout: Layout, data: bytes, fixed_root: bytes) -> Proof:
    regions = regions_of(layout)
    require(len(data) == sum(region.size for region in regions), "length")
    part = {region.name: data[region.start : region.start + region.size] for region in regions}
    part["root of fixed"] = fixed_root

    def opening(name: str) -> Opening:
        return Opening(part[f"top of {name}"], part[f"paths of {name}"])

    values, rows = {}, {}
    for tree, matrices in layout.trees.items():
        said = _split(_elements(part[f"values of {tree}"], -1, 5), [one.points * one.width for one in matrices], 0)
        values |= {one: its.reshape(one.points, -1, 5) for one, its in zip(matrices, said, strict=True)}
        opened = _split(_elements(part[f"rows of {tree}"], QUERIES, -1), [one.width for one in matrices], 1)
        rows |= dict(zip(matrices, opened, strict=True))
    rounds = [f"round {index}" for index in range(len(layout.rounds))]
    return Proof(
        roots={tree: part[f"root of {tree}"] for tree in layout.trees},
        sums=_elements(part["sums"], -1, 5),
        values=values,
        round_roots=[part[f"root of {name}"] for name in rounds],
        final=_elements(part["final polynomial"], -1, 5),
        witness=_elements(part["witness"], 1),
        rows=rows,
        openings={tree: opening(tree) for tree in layout.trees if tree != "fixed"},
        siblings=[_elements(part[f"rows of {name}"], QUERIES, -1, 5) for name in rounds],
        round_openings=[opening(name) for name in rounds],
    )
