"""Converts a shared value into three *addends* whose sum it is, modulo the field. Party j knows all but addend j.

The parties open the value minus three uniform numbers, and add the result to the first of them. What they open is
uniform whatever the value is, so it also hides a liar's errors, and the value need not have been checked.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import cache
from typing import TypeAlias

import numpy as np

from quorate.model.shares.mpc_session import PLACES
from quorate.mpc import field
from quorate.mpc.field import Residues
from quorate.mpc.plans.circuit import PRIMES
from quorate.mpc.rounds import Peers
from quorate.mpc.steps import Step

Addends: TypeAlias = dict[int, Residues]
Table: TypeAlias = tuple[tuple[int, ...], ...]


def draw_masks(peers: Peers, like: Residues) -> Addends:
    """Return this party's two uniform numbers for each element. Numbers 2 and 3 are addends already."""
    return {sum(PLACES) - peers.place - peer: noise.residues(*like.shape) for peer, noise in peers.noise.items()}


def open_addends(peers: Peers, y: Residues, masks: Addends) -> Step[Addends]:
    masked = field.combine((1, y), *((-weight_of(peers, number), mask) for number, mask in masks.items()))
    rest = yield from peers.opening(masked)
    return {number: field.combine((1, mask), (1, rest)) if number == 1 else mask for number, mask in masks.items()}


def weight_of(peers: Peers, number: int) -> int:
    """Return the factor that turns a function of this addend into a share of it."""
    return peers.pair_weight(sum(PLACES) - peers.place - number)


def look_up(peers: Peers, table: Table, indexes: Mapping[int, np.ndarray], number: int, lanes: int) -> Residues:
    """Return shares of `table[:, indexes[number]]`. The party with this number has no such indexes, and holds zeros."""
    if number == peers.place:
        return np.zeros((lanes, len(table), len(next(iter(indexes.values())))), np.uint64)
    return scale_table(table, weight_of(peers, number), lanes).take(indexes[number], axis=2)


@cache
def scale_table(table: Table, factor: int, lanes: int) -> Residues:
    return np.array([[[x * factor % prime for x in row] for row in table] for prime in PRIMES[:lanes]], np.uint64)
