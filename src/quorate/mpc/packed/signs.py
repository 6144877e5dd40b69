"""The gate `negative` of the packed engine: a binary adder on the addends of a value, modulo the first prime.

That prime is 2^61 - 1, so a carry out of the highest bit returns to the lowest. The value is made even, which shows
that carry at once. The adder's result is opened under a random bit, which the parties also share in the field.
"""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np

from quorate.model.shares.mpc_session import PLACES
from quorate.mpc import field
from quorate.mpc.field import Residues
from quorate.mpc.packed import bits
from quorate.mpc.packed.addends import draw_masks, look_up, open_addends, scale_table
from quorate.mpc.packed.bits import BitShares
from quorate.mpc.plans.circuit import PRIMES, Gate
from quorate.mpc.plans.schedule import count_words
from quorate.mpc.rounds import Factors, Peers
from quorate.mpc.steps import Step, together

_TOP_BIT = PRIMES[0].bit_length() - 1
_SIGNS = ((1, -1),)  # -1 to the power of a bit
_HALF = field.ratio(1, 2)


def negative(peers: Peers, gates: Sequence[Gate], xs: Sequence[Residues]) -> Step[list[Residues]]:
    """Return shares of 1 where x is negative, and of 0 elsewhere. All operands take the width of the widest."""
    lanes, width = len(xs[0]), max(gate.attributes[0] for gate in gates)
    y = field.combine((2, field.joined([x[:1] for x in xs])), plus=1 << width)
    count = y.shape[1]
    mask = bits.draw_bits(peers, count_words(count))
    opened, mask_sign = yield from together(_open_bit(peers, y, width, mask), _share_sign(peers, mask, count, lanes))
    halves = scale_table(_SIGNS, _HALF, lanes)[:, 0].take(bits.unpack(opened, count), axis=1)
    return field.cut(field.combine((1, field.times(halves, mask_sign)), plus=_HALF), [(gate.size,) for gate in gates])


def _share_sign(peers: Peers, mask: BitShares, count: int, lanes: int) -> Step[Residues]:
    """Return shares in the field of -1 to the power of each bit, as the product over its three parts."""
    parts = {number: bits.unpack(part, count) for number, part in zip(_part_numbers(peers), mask, strict=True)}
    first, second, third = (look_up(peers, _SIGNS, parts, number, lanes)[:, 0] for number in PLACES)
    product = yield from peers.multiplying(Factors("multiply", second, third))
    return (yield from peers.multiplying(Factors("multiply", first, product)))


def _part_numbers(peers: Peers) -> tuple[int, int]:
    """Return the numbers of this party's parts of a bit. Like an addend, a part has the number of who lacks it."""
    return peers.previous, peers.following


def _open_bit(peers: Peers, y: Residues, position: int, mask: BitShares) -> Step[np.ndarray]:
    """Open the bit at this position of the even number y, under `mask`."""
    addends = yield from open_addends(peers, y, draw_masks(peers, y))
    numbers = _part_numbers(peers)
    # The three addends, taken as the parts of one share, are a share of their exclusive or.
    rows = np.stack([bits.slice_bits(addends[number][0])[[_TOP_BIT, *range(position + 1)]] for number in numbers])
    sums, below = rows[:, 1:], rows[:, :-1]

    def share_xor(*kept: int) -> BitShares:
        return below * np.array([number in kept for number in numbers], np.uint64)[:, None, None]

    carries = (yield from bits.and_bits(peers, share_xor(1, 3), share_xor(2, 3))) ^ share_xor(3)  # the majority
    generates = yield from bits.and_bits(peers, sums[:, :-1], carries[:, :-1])
    propagates = sums ^ carries
    generates[:, 0] ^= propagates[:, 0]  # y is even, so a carry enters the lowest bit exactly if it propagates.
    carry = yield from _find_carry(peers, generates, propagates[:, :-1])
    return (yield from bits.open_bits(propagates[:, -1] ^ carry ^ mask))


def _find_carry(peers: Peers, generates: BitShares, propagates: BitShares) -> Step[BitShares]:
    """Return the carry out of the highest position, by a carry-lookahead tree."""
    while (width := generates.shape[1]) > 1:
        lower, upper, odd = slice(0, width - 1, 2), slice(1, width, 2), slice(width - width % 2, width)
        both = yield from bits.and_bits(
            peers,
            np.concatenate([propagates[:, upper]] * 2, axis=1),
            np.concatenate([generates[:, lower], propagates[:, lower]], axis=1),
        )
        generates = np.concatenate([generates[:, upper] ^ both[:, : width // 2], generates[:, odd]], axis=1)
        propagates = np.concatenate([both[:, width // 2 :], propagates[:, odd]], axis=1)
    return generates[:, 0]
