"""Ranks secret numbers by a stable radix sort, after Asharov and others (CCS 2022).

docs/spec/share-gates.md lists the departures from that paper. Besides the masked keys, only uniformly random
permutations are opened. All work is done modulo the first prime, until the ranks are extended to all lanes (primes).
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice

import numpy as np

from quorate.mpc import field
from quorate.mpc.cheat_detection import check
from quorate.mpc.compare import share_addends, xor
from quorate.mpc.field import Residues
from quorate.mpc.plans.schedule import DIGIT_BITS
from quorate.mpc.rounds import Factors, MaskedValue, Peers, PendingShare
from quorate.mpc.shuffle import ShuffledPositions


def rank(peers: Peers, keys: Residues, width: int) -> PendingShare:
    """Return the position of each key after a stable ascending sort. The keys are from 0 to 2^(width-1) - 1."""
    (masked,) = peers.open_masked(check(peers, [PendingShare(keys)]), [width])
    bits = _compute_bits(peers, masked)
    positions = _sort_digit(peers, np.stack([*islice(bits, DIGIT_BITS)], axis=2))
    while digit := [*islice(bits, DIGIT_BITS)]:
        so_far = ShuffledPositions(peers, positions, np.stack(digit, axis=2))
        positions = so_far.move_back(_sort_digit(peers, so_far.rows)[:, :, None])[:, :, 0]
    if len(keys) > 1:  # Public numbers are their own shares in every prime.
        numbers = field.of_integers(np.arange(keys.shape[1]), len(keys))
        positions = ShuffledPositions(peers, positions).move_back(numbers[:, :, None])[:, :, 0]
    return PendingShare(positions)


def _multiply(peers: Peers, x: Residues, y: Residues, kind: str = "multiply") -> Residues:
    return peers.multiply([Factors(kind, x, y)])[0].residues


def _add_bits(peers: Peers, a: Residues, b: Residues, c: Residues) -> tuple[Residues, Residues]:
    """Return the low and the high bit of the sum of three bits."""
    ab = _multiply(peers, a, b)
    half = xor(a, b, ab)
    half_c = _multiply(peers, half, c)
    return xor(half, c, half_c), field.combine((1, ab), (1, half_c))


def _compute_bits(peers: Peers, masked: MaskedValue) -> Iterator[Residues]:
    """Yield the bits of the keys from the lowest. Each is computed when it is needed, which keeps the checks small."""
    addends = share_addends(peers, masked)
    first_carry = second_carry = np.zeros_like(addends[0, :, 0])
    for at in range(masked.bits - 1):
        low, high = _add_bits(peers, *addends[:, :, at])
        bit, second_carry = _add_bits(peers, low, first_carry, second_carry)
        first_carry = high
        yield bit


def _sort_digit(peers: Peers, bits: Residues) -> Residues:
    """Return each row's position after a stable counting sort. The last axis has its digit's bits, from the lowest."""
    rows = bits.shape[1]
    ones = bits[:, None, :, 0]
    has_value = np.concatenate([field.combine((-1, ones), plus=1), ones], axis=1)  # axes: lane, digit's value, row
    for at in range(1, bits.shape[2]):
        ones = _multiply(peers, has_value, bits[:, None, :, at])
        has_value = np.concatenate([field.combine((1, has_value), (-1, ones)), ones], axis=1)
    counts = field.total(field.joined([has_value]), 1, running=True).reshape(1, -1, rows)
    return field.combine((1, _multiply(peers, has_value.swapaxes(1, 2), counts.swapaxes(1, 2), "dot")), plus=-1)
