"""The gate `shift` of the packed engine, in two rounds.

The addends of y sum to y + k M, where M is the modulus and k is 0, 1 or 2. y is a multiple of 4, and M is 3 modulo 4,
so k is 1 minus the real part of the imaginary unit to the power of that sum. That is a product of three factors, one
from each addend. With k, the lowest bits of the addends can be subtracted from y, which makes the division exact.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import cache
from math import prod

import numpy as np

from quorate.mpc import field
from quorate.mpc.field import Residues
from quorate.mpc.packed.addends import Addends, draw_masks, look_up, open_addends, weight_of
from quorate.mpc.plans.circuit import PRIMES, Gate
from quorate.mpc.rounds import Factors, Peers
from quorate.mpc.steps import Step, together

WIDE_DIVISOR_BITS_MIN = 24
"""With two primes each wrap adds 31 to the lowest bits, which must be negligible beside the divisor."""
_COSINE, _SINE, _MINUS_SINE = (1, 0, -1, 0), (0, 1, 0, -1), (0, -1, 0, 1)  # of quarter turns


def shift(peers: Peers, gates: Sequence[Gate], xs: Sequence[Residues], opened_lanes: int) -> Step[list[Residues]]:
    """Return each x / 2^s rounded down, plus 0 to 3. The operands must fit into `opened_lanes` primes."""
    lanes = len(xs[0])
    ys = [_scale(gate, x, opened_lanes) for gate, x in zip(gates, xs, strict=True)]
    y = field.joined(ys)[:opened_lanes]
    masks = draw_masks(peers, y)
    words = _lowest_words({number: mask for number, mask in masks.items() if number != 1})
    turns = _count_turns(words)
    second = look_up(peers, (_COSINE, _SINE), turns, 2, lanes)
    third = look_up(peers, (_SINE, _COSINE, _MINUS_SINE), turns, 3, lanes)
    addends, real, imaginary = yield from together(
        open_addends(peers, y, masks),
        peers.multiplying(Factors("sum", second, third[:, 1:])),
        peers.multiplying(Factors("sum", second, third[:, :2])),
    )
    if 1 in addends:
        words |= _lowest_words({1: addends[1]})
        turns = _count_turns({1: words[1]})
    first = look_up(peers, (_COSINE, _MINUS_SINE), turns, 1, lanes)
    real = yield from peers.multiplying(Factors("sum", first, np.stack([real, imaginary], axis=1)))
    results, start = [], 0
    for gate, y in zip(gates, ys, strict=True):
        piece = slice(start, start + gate.size)
        own = {number: word[piece] for number, word in words.items()}
        results.append(_divide(peers, gate, opened_lanes, y, own, real[:, piece]))
        start = piece.stop
    return results


def _count_spare_bits(gate: Gate, opened_lanes: int) -> int:
    return 2 if opened_lanes == 1 else max(2, WIDE_DIVISOR_BITS_MIN - gate.attributes[1])


def _scale(gate: Gate, x: Residues, opened_lanes: int) -> Residues:
    """Return y: x, made positive and raised by half of the divisor, with zero bits appended."""
    (width, dropped), spare = gate.attributes, _count_spare_bits(gate, opened_lanes)
    return field.combine((1 << spare, x), plus=((1 << width - 1) + (1 << dropped - 1)) << spare)


def _lowest_words(addends: Addends) -> dict[int, np.ndarray]:
    return {number: field.lowest_word(addend) for number, addend in addends.items()}


def _count_turns(words: Mapping[int, np.ndarray]) -> dict[int, np.ndarray]:
    return {number: (word & 3).view(np.int64) for number, word in words.items()}


def _divide(
    peers: Peers, gate: Gate, opened_lanes: int, y: Residues, words: Mapping[int, np.ndarray], real: Residues
) -> Residues:
    width, dropped = gate.attributes
    bits = dropped + _count_spare_bits(gate, opened_lanes)
    inverse, wrap = _find_factors(bits, opened_lanes)
    lows = (
        (-inverse * weight_of(peers, number), field.of_integers(word & (1 << bits) - 1, len(y)))
        for number, word in words.items()
    )
    # The lowest bits sum to 1.5 divisors on average, and y has half a divisor more, so adding 2 gives the mean 1.
    return field.combine((inverse, y), (-wrap, real), *lows, plus=wrap + 2 - (1 << width - 1 - dropped))


@cache
def _find_factors(bits: int, opened_lanes: int) -> tuple[int, int]:
    """Return the inverse of the divisor, and its product with the modulus's remainder of least magnitude."""
    half = 1 << bits - 1
    remainder = (prod(PRIMES[:opened_lanes]) + half) % (1 << bits) - half
    return field.ratio(1, 1 << bits), field.ratio(remainder, 1 << bits)
