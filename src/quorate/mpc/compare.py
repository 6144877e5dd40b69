"""Computes the sign of secret values. Plans build comparison, maximum, argmax, ReLU and lookup from it.

The packed engine does this in `packed/signs.py`, except for values above 60 bits and in range checks.

A secret equals its opened, masked value minus the three parts of the mask. Each part is known to one pair of parties,
so shares of its bits need no messages, and a binary adder computes the highest bit of the sum. The adder's gates are
ordinary products, which `cheat_detection.check` verifies. A "lane" holds the residues modulo one prime.
"""

from __future__ import annotations

from collections.abc import Generator, Sequence

import numpy as np

from quorate.model.shares.mpc_session import PLACES
from quorate.mpc import field
from quorate.mpc.cheat_detection import check
from quorate.mpc.field import Residues
from quorate.mpc.plans.circuit import PRIMES
from quorate.mpc.rounds import Factors, MaskedValue, Peers, PendingShare, shifted

_Adder = Generator[tuple[Residues, Residues], Residues, Residues]
"""Yields two factors in each round and receives their product, so that adders of different widths can share rounds."""


def negative(peers: Peers, values: Sequence[MaskedValue], lanes: int) -> list[PendingShare]:
    """Return shares of 1 where a value is negative, and of 0 elsewhere."""
    signs = _run_adders(peers, [_highest_bit_is_clear(*share_addends(peers, value)) for value in values])
    if lanes == 1 or not signs:
        return signs
    # The adder uses only one prime, which halves its traffic. A masked opening extends the signs to both primes.
    return [shifted(peers, sign, 0, lanes) for sign in peers.open_masked(check(peers, signs), [2] * len(signs))]


def _run_adders(peers: Peers, adders: list[_Adder]) -> list[PendingShare]:
    waiting, done = dict(enumerate(map(next, adders))), {}
    while waiting:
        products = peers.multiply([Factors("multiply", *factors) for factors in waiting.values()])
        for number, product in zip(list(waiting), products, strict=True):
            try:
                waiting[number] = adders[number].send(product.residues)
            except StopIteration as end:
                done[number] = PendingShare(end.value)
                del waiting[number]
    return [done[number] for number in sorted(done)]


def share_addends(peers: Peers, value: MaskedValue) -> Residues:
    """Return shares of the bits of three numbers whose sum is x + 2^(bits-1). Axes: number, lane, bit, element."""
    shares = np.zeros((3, 1, value.bits, len(value.opened)), np.uint64)
    for peer, part in value.parts.items():
        absent = sum(PLACES) - peers.place - peer
        addend = value.opened - part if absent == 1 else -part
        for start in range(0, value.bits, 64):
            word, rows = (addend >> start & (1 << 64) - 1).astype(np.uint64), shares[absent - 1, 0, start : start + 64]
            np.right_shift(word, np.arange(len(rows), dtype=np.uint64)[:, None], out=rows)
            rows &= 1
            rows *= peers.pair_weight(peer) % PRIMES[0]
    return shares


def xor(x: Residues, y: Residues, xy: Residues) -> Residues:
    """Return the exclusive or of two bits, given their product."""
    return field.combine((1, x), (1, y), (-2, xy))


def _highest_bit_is_clear(a: Residues, b: Residues, c: Residues) -> _Adder:
    """Compute whether the highest bit of a + b + c is 0, with 5 * bits - 6 products.

    A carry-save adder reduces the three numbers to two, and a carry-lookahead tree finds their last carry.
    """
    ab = yield a, b
    half = xor(a, b, ab)
    half_c = yield half, c
    sums, carries = xor(half, c, half_c)[:, 1:], field.combine((1, ab), (1, half_c))[:, :-1]
    generates = yield sums, carries
    propagates = xor(sums, carries, generates)
    highest, generates, propagates = propagates[:, -1], generates[:, :-1], propagates[:, :-1]
    while (width := generates.shape[1]) > 1:
        lower, upper, odd = slice(0, width - 1, 2), slice(1, width, 2), slice(width - width % 2, width)
        both = yield propagates[:, None, upper], np.stack([generates[:, lower], propagates[:, lower]], axis=1)
        generates = np.concatenate(
            [field.combine((1, generates[:, upper]), (1, both[:, 0])), generates[:, odd]], axis=1
        )
        propagates = np.concatenate([both[:, 1], propagates[:, odd]], axis=1)
    both = yield highest, generates[:, 0]
    return field.combine((-1, xor(highest, generates[:, 0], both)), plus=1)
