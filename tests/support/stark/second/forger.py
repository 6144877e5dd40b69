"""A forger that has no run at all, and lies about the values at z. Only FRI stands in its way.

A changed proof never gets so far: its transcript changes, and the work or the paths give it away. This forger commits
to columns of zeros, and then says the values of the quotients that make the rules hold.
"""

from __future__ import annotations

from itertools import count

import numpy as np
from blake3 import blake3
from tests.support.stark.second import merkle
from tests.support.stark.second.field import Array, P, inverse, power, times, written
from tests.support.stark.second.fri import folded, reduced
from tests.support.stark.second.layout import Matrix
from tests.support.stark.second.reading import regions_of, shape_of_round, shape_of_tree
from tests.support.stark.second.rules import Rules
from tests.support.stark.second.transcript import Challenges, begun
from tests.support.stark.second.verify import prepared

from quorate.crypto.digests import value_digest
from quorate.model.contracts.stark import StarkProof, StarkStatement


class _Forger:
    """`parts` has the bytes of the regions of the proof. Those that it lacks are zeros."""

    def __init__(self, program: bytes, statement: StarkStatement) -> None:
        self.layout, fixed, fixed_root = prepared(program, statement)
        self.parts: dict[str, bytes] = {}
        self.trees: dict[str, tuple[merkle.Shape, list[list[bytes]]]] = {}
        matrices = [matrix for tree in self.layout.trees.values() for matrix in tree]
        self.rows = {one: np.zeros((one.height, one.width), np.int64) for one in matrices}
        self.rows |= dict(zip(self.layout.trees["fixed"], fixed, strict=True))
        self.values = {one: np.zeros((one.points, one.width, 5), np.int64) for one in matrices}
        self.layers: list[Array] = []
        roots = {
            tree: self._commit(tree, shape_of_tree(self.layout, tree), [self.rows[one] for one in its])
            for tree, its in self.layout.trees.items()
        }
        self.transcript = transcript = begun(self.layout, value_digest(statement), roots["main"], fixed_root)
        alpha, beta = transcript.answer(), transcript.element()
        lambda_ = transcript.answer(roots["lookups"], bytes(20 * len(self.layout.tables)))
        z = transcript.answer(roots["quotient"], roots.get("random", b""))
        self.drawn = Challenges(alpha, beta, lambda_, z, z, [], True, z)

    def _commit(self, name: str, shape: merkle.Shape, matrices: list[Array]) -> bytes:
        levels = merkle.built(shape, matrices)
        self.trees[name] = shape, levels
        self.parts[f"top of {name}"] = b"".join(levels[-1])
        self.parts[f"root of {name}"] = merkle.root_of(self.parts[f"top of {name}"])
        return self.parts[f"root of {name}"]

    def lie(self) -> None:
        rules = Rules(self.layout, self.drawn, self.values, np.zeros((len(self.layout.tables), 5), np.int64))
        for matrix in self.layout.trees["quotient"]:
            if matrix.piece == 0:
                weight = rules.weights[self.layout.tables[matrix.table].height][0]
                self.values[matrix][0, 0] = times(rules.folded(matrix.table), inverse(weight))
        for tree, matrices in self.layout.trees.items():
            self.parts[f"values of {tree}"] = b"".join(written(self.values[one]) for one in matrices)
        self.drawn = self.drawn._replace(gamma=self.transcript.answer(*map(written, self.values.values())))

    def fold(self, *, truly: bool) -> None:
        y = self._reduced(self.layout.greatest)
        for index, one in enumerate(self.layout.rounds):
            height = one.size // one.arity
            self.layers.append(y.reshape(height, one.arity, 5) * truly)
            shape = shape_of_round(self.layout, one)
            b = self.transcript.answer(self._commit(f"round {index}", shape, [self.layers[-1].reshape(height, -1)]))
            y = folded(one, self.layers[-1], np.arange(height), b)
            if height in self.layout.heights:
                y = (y + times(power(b, one.arity), self._reduced(height))) % P

    def _reduced(self, height: int) -> Array:
        return reduced(self.layout, self.drawn, self.values, self.rows, height, np.arange(height))

    def work(self) -> Array:
        """Gives the queries."""
        self.transcript.say(bytes(20 * self.layout.final))
        self.transcript.settle()
        tries = (number.to_bytes(4, "little") for number in count())
        self.parts["witness"] = next(one for one in tries if blake3(self.transcript.held + one).digest(2) == b"\0\0")
        assert self.transcript.has_work(self.parts["witness"])
        return self.transcript.queries(self.layout.greatest)

    def open(self, queries: Array) -> None:
        def at(height: int) -> Array:
            return queries // (self.layout.greatest // height)

        def rows(matrix: Matrix) -> Array:
            return self.rows[matrix][at(matrix.height)]

        for tree, matrices in self.layout.trees.items():
            self.parts[f"rows of {tree}"] = written(np.hstack([rows(matrix) for matrix in matrices]))
        for index, (one, layer) in enumerate(zip(self.layout.rounds, self.layers, strict=True)):
            is_sibling = np.arange(one.arity) != (at(one.size) % one.arity)[:, None]
            self.parts[f"rows of round {index}"] = written(layer[at(len(layer))][is_sibling])
        for name, (shape, levels) in self.trees.items():
            self.parts[f"paths of {name}"] = b"".join(_path(shape, levels, leaf) for leaf in at(shape.levels[0]))


def _path(shape: merkle.Shape, levels: list[list[bytes]], leaf: int) -> bytes:
    path = b""
    for depth, nodes in enumerate(levels):
        path += bytes(shape.salt_bytes if len(nodes) in shape.heights else 0)
        path += b"" if nodes is levels[-1] else nodes[(leaf >> depth) ^ 1]
    return path


def forged(program: bytes, statement: StarkStatement, *, folds_truly: bool) -> StarkProof:
    """True folds end in no polynomial of a low degree. The others are zeros: they end well, but do not begin well."""
    forger = _Forger(program, statement)
    forger.lie()
    forger.fold(truly=folds_truly)
    forger.open(forger.work())
    regions = regions_of(forger.layout)
    return StarkProof(statement, b"".join(forger.parts.get(one.name, bytes(one.size)) for one in regions))
