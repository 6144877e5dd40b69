"""Interprets a whole table as a tree of subtotals. A subtotal is called a head, and its parts a block.

Each block must begin where the previous one ended, which rarely happens by chance. This finds totals even where small
numbers, rounding or missing values make single sums inconclusive. Scores are matching digits, as in `row_sums.py`.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import takewhile
from typing import Any, NamedTuple

import numpy as np

from quorate.tables.row_sums import GROUP_ROWS_MAX, RowSums

TREE_ROWS_MAX = 2000
BEAM_WIDTH = 12
BEAM_DIGITS = 4
"""The beam search drops a candidate whose score is this far below the best one."""
BLOCK_COST = 0.5
"""The score penalty for each block, because small numbers add up by chance, and a missing value fits nearly any sum."""
UNEVEN_COST = 2  # the score penalty for a sum that mixes levels, and for each last row that is in no sum
KNOWN_PART_DIGITS = 0.35
"""The small score per known part if a row exceeds these parts by a plausible amount for the missing ones."""
DIGITS_MIN = 1  # the lowest score with which a tree can be accepted


class Tree(NamedTuple):
    """One candidate interpretation of the rows so far, with its score in `digits` and its subtotal rows in `heads`."""

    digits: float = 0
    heads: tuple[int, ...] = ()
    guessed: frozenset[int] = frozenset()
    """The subtotals that have missing values among their parts, and that no higher sum confirms."""
    roots: tuple[tuple[int, int], ...] = ()
    """The level and index of each row that is not yet part of a sum, latest first."""


def tree_of(sums: RowSums, rows: Any) -> Tree:
    """Return the best interpretation of the `rows` as a tree, with all subtotals below their parts or all above."""
    if not 6 <= len(rows) <= TREE_ROWS_MAX:
        return Tree()
    amounts = [
        np.where(gaps, np.nan, column)
        for column, gaps in zip(sums.columns, sums.gaps, strict=True)
        if _may_hold_sums(column[rows[~gaps[rows]]])
    ]
    trees = [tree for order in (1, -1) if amounts for tree in _search_trees(RowSums(amounts), rows[::order].tolist())]
    return max(filter(_is_convincing, trees), default=Tree())


def _is_convincing(tree: Tree) -> bool:
    level, last = _latest_block(tree)
    loose = 0 if level else len(last)
    return len(tree.heads) > 1 and tree.digits >= DIGITS_MIN + UNEVEN_COST * loose


def _latest_block(tree: Tree) -> tuple[int, list[int]]:
    level = tree.roots[0][0]
    return level, [row for _, row in takewhile(lambda root: root[0] == level, tree.roots)]


def _may_hold_sums(values: Any) -> bool:
    """Return whether a column varies enough to contain sums. Years and serial numbers do not."""
    steps = np.diff(values)
    return bool((steps > 0).any() and (steps < 0).any() and values.max() > 1.5 * values.min())


def _search_trees(sums: RowSums, rows: list[int]) -> list[Tree]:
    """Return the best trees from a beam search, in which each row is data or the sum of the latest roots."""
    cells = np.where(sums.gaps, np.nan, sums.columns)
    trees = [Tree(roots=((0, rows[0]),))]
    for count, row in enumerate(rows[1:]):
        grown = sorted((one for tree in trees for one in _extend_tree(sums, cells, tree, row)), reverse=True)
        if not grown or (count > GROUP_ROWS_MAX and grown[0].digits <= 0):
            return []
        trees = [tree for tree in grown[:BEAM_WIDTH] if tree.digits > grown[0].digits - BEAM_DIGITS]
    return trees


def _extend_tree(sums: RowSums, cells: Any, tree: Tree, row: int) -> Iterator[Tree]:
    level, parts = _latest_block(tree)
    if level or len(parts) < GROUP_ROWS_MAX:
        yield tree._replace(roots=((0, row), *tree.roots))
    yield from _with_head(sums, cells, tree, row, parts)
    # In an unbalanced tree, a sum may combine single rows with subtotals.
    roots = [part for _, part in tree.roots[:GROUP_ROWS_MAX]]
    counts = np.arange(1, len(roots) + 1)
    fits = sums.agree(cells[:, [row]], np.cumsum(cells[:, roots], axis=1), counts).any(axis=0)
    for count in counts[fits & (counts > 1) & (counts != len(parts))][:1]:
        for one in _with_head(sums, cells, tree, row, roots[:count]):
            yield one._replace(digits=one.digits - UNEVEN_COST)


def _with_head(sums: RowSums, cells: Any, tree: Tree, row: int, parts: list[int]) -> Iterator[Tree]:
    head = cells[:, [row]]
    block = cells[:, parts]
    added = np.nansum(block, axis=1, keepdims=True)
    gaps = np.isnan(block).sum(axis=1, keepdims=True)
    is_exact = sums.agree(head, added, len(parts))
    if 2 * np.count_nonzero(is_exact | ((gaps > 0) & (head > added))) < max(1, np.count_nonzero(abs(head) > 0)):
        return
    if is_exact.any():
        digits = sums.digits(row, parts) - np.log10(len(parts))
        guessed = tree.guessed.difference(parts if digits > 0 else ())
    else:
        is_usual = (head <= added + 2 * gaps * np.fmax.reduce(block, axis=1, keepdims=True)).all()
        digits = is_usual * KNOWN_PART_DIGITS * min(4, (block > 0).sum(axis=1).min())
        guessed = tree.guessed | {row}
    level = max(tree.roots[: len(parts)])[0]
    roots = ((level + 1, row), *tree.roots[len(parts) :])
    yield Tree(tree.digits + digits - BLOCK_COST, (*tree.heads, row), guessed, roots)
