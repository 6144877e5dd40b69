"""Section 3 of stark-proofs.md: masks, buses, groups, matrices and the rounds of FRI."""

from __future__ import annotations

from dataclasses import replace
from functools import cache
from typing import Final, NamedTuple

from tests.support.stark.second.field import P, require
from tests.support.stark.second.tables import Lookup, Placed, Setup, Table, form_in

QUERIES: Final = 86
_MASK_TABLE: Final = Table("mask")
_MASK: Final = Lookup("mask", "offer", "mask", form_in("mask_count"), (form_in("mask_message"),))


class Matrix(NamedTuple):
    """`table` is an index. `points` is 1 for z alone, and 2 with the next row."""

    tree: str
    table: int
    piece: int
    height: int
    width: int
    points: int


class Round(NamedTuple):
    size: int
    arity: int


@cache
def _masked(table: Table) -> Table:
    return replace(table, columns=(*table.columns, "mask_count", "mask_message"), lookups=(*table.lookups, _MASK))


@cache
def _groups(table: Table, size: int) -> list[list[int]]:
    buses: dict[str, list[int]] = {}
    for index, lookup in enumerate(table.lookups):
        buses.setdefault(lookup.bus, []).append(index)
    return [bus[at : at + size] for bus in buses.values() for at in range(0, len(bus), size)]


class Layout:
    """All that follows from a setup. `tables` are those with masks."""

    def __init__(self, setup: Setup) -> None:
        self.hidden, self.tables = setup
        weights = {"put": 1, "take": 10, "offer": 0}
        said = sum(one.height * weights[lookup.side] for one in self.tables for lookup in one.table.lookups)
        require(said < P, "setup", "counts could wrap")
        if self.hidden:
            self.tables = [one._replace(table=_masked(one.table)) for one in (*self.tables, Placed(_MASK_TABLE, 256))]
        self.group_size, self.pieces, self.blinds, self.salt_bytes = (3, 8, 5, 16) if self.hidden else (2, 2, 0, 0)
        lookups = [lookup for one in self.tables for lookup in one.table.lookups]
        self.buses = list(dict.fromkeys(lookup.bus for lookup in lookups))
        self.longest = max(len(lookup.message) for lookup in lookups)
        self.trees: dict[str, list[Matrix]] = {}
        for tree in ("random", "main", "quotient", "fixed", "lookups"):
            if matrices := [one for index in range(len(self.tables)) for one in self._matrices(tree, index)]:
                self.trees[tree] = matrices
        self.heights = {4 * self.degree(one) for one in self.tables}
        self.greatest = max(self.heights)
        self.final = min(256, min(self.heights) // 8)
        self.rounds = self._rounds()

    def degree(self, placed: Placed) -> int:
        return placed.height * (2 if self.hidden else 1)

    def groups(self, table: Table) -> list[list[int]]:
        """The indices of the lookups of each group."""
        return _groups(table, self.group_size)

    def _matrices(self, tree: str, index: int) -> list[Matrix]:
        table = self.tables[index].table
        count, width, points = {
            "random": (int(self.hidden), 5 + self.blinds, 1),
            "main": (1, len(table.columns) + self.blinds, 1 + table.reads_next_row),
            "quotient": (self.pieces, 5 + self.blinds, 1),
            "fixed": (int(bool(table.fixed)), len(table.fixed), 1),
            "lookups": (1, 5 * (1 + len(self.groups(table))) + self.blinds, 2),
        }[tree]
        height = 4 * self.degree(self.tables[index])
        return [Matrix(tree, index, piece, height, width, points) for piece in range(count)]

    def _rounds(self) -> list[Round]:
        rounds, size = [], self.greatest
        while size > 4 * self.final:
            floor = max(4 * self.final, *(height for height in (0, *self.heights) if height < size))
            rounds.append(Round(size, min(8, size // floor)))
            size //= rounds[-1].arity
        return rounds
