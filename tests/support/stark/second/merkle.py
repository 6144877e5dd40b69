"""Section 4 of stark-proofs.md: trees over matrices of several heights."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple

import numpy as np
from blake3 import blake3
from tests.support.stark.second.field import Array, require, written
from tests.support.stark.second.layout import QUERIES

NODE: Final = 32


class Shape(NamedTuple):
    """`levels` are the counts of nodes, from the lowest level to the top. `heights` are those of the matrices."""

    levels: list[int]
    heights: Sequence[int]
    salt_bytes: int

    @classmethod
    def of(cls, heights: Sequence[int], salt_bytes: int) -> Shape:
        levels = [max(heights)]
        while levels[-1] > min(128, *heights):
            levels.append(levels[-1] // 2)
        return cls(levels, heights, salt_bytes)

    @property
    def top_bytes(self) -> int:
        return NODE * self.levels[-1]

    @property
    def paths_bytes(self) -> int:
        return QUERIES * (self.salt_bytes * len(set(self.heights)) + NODE * (len(self.levels) - 1))

    def rows_at(self, level: int, matrices: Sequence[Array]) -> list[bytes] | None:
        """The joined rows of the matrices of this height, if there are any."""
        here = [matrix for matrix, height in zip(matrices, self.heights, strict=True) if height == level]
        return cut(written(np.hstack(here)), len(here[0])) if here else None


class Opening(NamedTuple):
    top: bytes
    paths: bytes


def cut(data: bytes, count: int) -> list[bytes]:
    size = len(data) // count
    return [data[index * size : (index + 1) * size] for index in range(count)]


def _hashed(inputs: Iterable[bytes]) -> list[bytes]:
    return [blake3(one).digest() for one in inputs]


def built(shape: Shape, matrices: Sequence[Array]) -> list[list[bytes]]:
    """The nodes of each level of a tree whose salts are zeros."""
    levels: list[list[bytes]] = []
    salt = bytes(shape.salt_bytes)
    for level in shape.levels:
        inputs = cut(b"".join(levels[-1]), level) if levels else [b""] * level
        if rows := shape.rows_at(level, matrices):
            inputs = [below + salt + row for below, row in zip(inputs, rows, strict=True)]
        levels.append(_hashed(inputs))
    return levels


def root_of(top: bytes) -> bytes:
    return blake3(top).digest()


def check_opening(name: str, shape: Shape, root: bytes, opening: Opening, leaves: Array, rows: Sequence[Array]) -> None:
    """`rows` has, for each matrix, one row for each query."""
    require(root_of(opening.top) == root, f"top of {name}")
    paths, places, at = cut(opening.paths, QUERIES), leaves.tolist(), 0
    inputs = nodes = [b""] * QUERIES
    for level in shape.levels:
        if here := shape.rows_at(level, rows):
            end = at + shape.salt_bytes
            inputs = [below + path[at:end] + row for below, path, row in zip(inputs, paths, here, strict=True)]
            at = end
        nodes = _hashed(inputs)
        if level != shape.levels[-1]:
            pairs = zip(places, nodes, (path[at : at + NODE] for path in paths), strict=True)
            inputs = [sibling + node if place % 2 else node + sibling for place, node, sibling in pairs]
            places, at = [place // 2 for place in places], at + NODE
    top = cut(opening.top, shape.levels[-1])
    require(nodes == [top[place] for place in places], f"paths of {name}")
