"""Moves shared rows to secret positions. Only the positions after a secret, uniform shuffle are opened.

Each pair of parties permutes the rows in turn, so that no party knows the whole permutation. Each row carries a tag,
its inner product with a secret key, and the check of products tests the tags of every turn. If it tested only the last
turn, a liar could add an error, remove it later at a guessed position, and learn from the verdict.

The axes of all rows here are the prime (the lane), the row and the column.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

import numpy as np

from quorate.model.shares.mpc_session import PLACES
from quorate.mpc import field
from quorate.mpc.cheat_detection import check
from quorate.mpc.field import Residues
from quorate.mpc.rounds import Factors, Peers, PendingShare
from quorate.mpc.sharing import weight


class _Turn(NamedTuple):
    """A permutation that the two parties other than `absent` know. For the absent party, `order` is None."""

    absent: int
    order: np.ndarray | None


class ShuffledPositions:
    """Secret positions, one for each row, that have been shuffled and opened. `rows` moves to those positions.

    The positions must be a permutation, because anything else would reveal data when it is opened.
    """

    def __init__(self, peers: Peers, positions: Residues, rows: Residues | None = None) -> None:
        self._peers = peers
        self._turns = [_draw_turn(peers, absent, positions.shape[1]) for absent in PLACES]
        columns = [positions[:, :, None], *([] if rows is None else [rows])]
        shuffled = _shuffle(peers, np.concatenate(columns, axis=2), self._turns)
        hidden = PendingShare(np.ascontiguousarray(shuffled[:, :, 0]))
        self._opened = peers.open(check(peers, [hidden])[0])[0].astype(np.intp)
        self.rows = shuffled[:, _invert(self._opened), 1:]

    def move_back(self, rows: Residues) -> Residues:
        """Return, for each original row, the one of `rows` that is at its position."""
        turns = (_Turn(absent, None if order is None else _invert(order)) for absent, order in reversed(self._turns))
        return _shuffle(self._peers, rows[:, self._opened], turns)


def permute(peers: Peers, positions: Residues, x: Residues, *, is_inverse: bool) -> PendingShare:
    """Move row i of `x` to `positions[i]`. The inverse takes row i of its result from there."""
    rows = x.reshape(*positions.shape, -1)
    if is_inverse:
        return PendingShare(ShuffledPositions(peers, positions).move_back(rows))
    return PendingShare(ShuffledPositions(peers, positions, rows).rows)


def _draw_turn(peers: Peers, absent: int, rows: int) -> _Turn:
    partner = sum(PLACES) - peers.place - absent
    return _Turn(absent, None if absent == peers.place else peers.draw_order(partner, rows))


def _invert(order: np.ndarray) -> np.ndarray:
    inverse = np.empty_like(order)
    inverse[order] = np.arange(len(order))
    return inverse


def _shuffle(peers: Peers, rows: Residues, turns: Iterable[_Turn]) -> Residues:
    key = peers.random(len(rows), rows.shape[2])[:, :, None]
    (tags,) = peers.multiply([Factors("matmul", rows, key)])
    tagged = np.concatenate([rows, tags.residues], axis=2)
    for absent, order in turns:
        if order is None:
            local = np.zeros_like(tagged)
        else:  # `reshare` interpolates among all three parties, but here the two shares of the pair determine the row
            pair = tuple(place for place in PLACES if place != absent)
            factor = field.ratio(weight(peers.place, pair, 0), weight(peers.place, PLACES, 0))
            local = field.combine((factor, tagged[:, order]))
        tagged = peers.reshare(field.joined([local])).residues.reshape(tagged.shape)
        peers.unchecked.append((Factors("matmul", tagged[:, :, :-1], key), tagged[:, :, -1:]))
    peers.has_unchecked_shuffle = True
    return tagged[:, :, :-1]
