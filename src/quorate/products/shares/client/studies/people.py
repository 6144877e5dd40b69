"""Counts the people behind some rows of a study, where a table may have several rows for each."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from quorate.products.shares.client.studies.operations import OwnedColumn
from quorate.products.shares.client.tracing.routines.fixed import Fixed, concatenate
from quorate.products.shares.client.tracing.routines.sorted_rows import KeyRuns


class People:
    """`keys` has the column that identifies the people, for each table that has one. In any other table, each row is a
    person. Equal keys in stacked tables count once, because a merge would give all of them the same row."""

    def __init__(self, columns: Sequence[OwnedColumn], keys: Mapping[int, Fixed]) -> None:
        self._rows = {owned.table: owned.given.shape[0] for owned in columns}
        self._rows_max = {owned.table: owned.column.rows_max for owned in columns if owned.column.rows_max}
        self._keys = keys
        self._runs: dict[tuple[int, ...], KeyRuns] = {}

    @property
    def are_rows(self) -> bool:
        """Whether each row of the study is a person."""
        return not self._keys

    def repeat_in(self, tables: Sequence[int]) -> bool:
        return any(table in self._keys for table in tables)

    def find_rows_max(self, tables: Sequence[int]) -> int:
        return sum(self._rows_max.get(table, 0) for table in tables) or 1

    def count(self, tables: Sequence[int], masks: Fixed, axis: int = 0) -> Fixed:
        """Count the people of each mask. Its `axis` has the rows of these tables."""
        if not self.repeat_in(tables):
            return masks.sum(axis)
        if axis:
            masks = masks.step("transpose", attributes=[axis, *(at for at in range(len(masks.shape)) if at != axis)])
        parts, first = {}, 0
        for table in tables:
            parts[table] = masks.rows(first, self._rows[table])
            first += self._rows[table]
        keyed = tuple(table for table in tables if table in self._keys)
        if keyed not in self._runs:
            self._runs[keyed] = KeyRuns(concatenate([self._keys[table] for table in keyed]))
        with_keys = self._runs[keyed].count_keys(concatenate([parts[table] for table in keyed]))
        return sum((parts[table].sum() for table in tables if table not in keyed), with_keys)

    def count_pairs(self, tables: Sequence[int], first: Fixed, second: Fixed) -> Fixed:
        """Count like the product of two matrices of masks, whose inner axis has the rows of these tables."""
        if not self.repeat_in(tables):
            return first @ second
        rows = second.shape[0]
        return self.count(
            tables, first.transpose().reshape(rows, first.shape[0], 1) * second.reshape(rows, 1, second.shape[1])
        )
