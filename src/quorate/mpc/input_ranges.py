"""Checks on shares that inputs lie in their declared ranges, so that a plan of several owners may compare and round.

Only the input itself is opened here, under a mask. An owner that leaves its range can therefore expose only its own
numbers. docs/spec/share-gates.md has the argument.
"""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np

from quorate.mpc import field
from quorate.mpc.cheat_detection import check
from quorate.mpc.compare import negative
from quorate.mpc.failures import OutOfRange
from quorate.mpc.field import Residues
from quorate.mpc.plans.circuit import MASK_BITS, RANGE_SPARE_BITS, Gate
from quorate.mpc.plans.schedule import batch_range_checks
from quorate.mpc.rounds import Factors, MaskedValue, Peers, PendingShare, shifted


def check_ranges(peers: Peers, gates: Sequence[Gate], inputs: Sequence[Residues]) -> list[PendingShare]:
    """Return the inputs of these `check_range` gates unchanged. Raises OutOfRange for the first one that is not."""
    vectors = [field.joined([x]) for x in inputs]
    for batch in batch_range_checks(gates):
        pieces = [vectors[piece.gate][:, piece.start : piece.start + piece.size] for piece in batch]
        _check_batch(peers, [gates[piece.gate] for piece in batch], pieces)
    return [PendingShare(x) for x in inputs]


def _check_batch(peers: Peers, gates: list[Gate], pieces: list[Residues]) -> None:
    offsets = [PendingShare(field.combine((1, x), plus=-gate.low)) for gate, x in zip(gates, pieces, strict=True)]
    masked = peers.open_masked(check(peers, offsets), [gate.attributes[0] for gate in gates])
    # Below this bound, the shares in both primes are those of one integer that is much smaller than the modulus.
    _require_valid(gates, [value.opened.max() >> value.bits + MASK_BITS + 2 for value in masked])
    too_wide = _test_widths(peers, masked)
    mirrored = [_subtract_from(gate.high - gate.low, value) for gate, value in zip(gates, masked, strict=True)]
    outside = [field.total(sign.residues, 1) for sign in negative(peers, [*masked, *mirrored], 1)]
    verdicts = peers.open(check(peers, [PendingShare(field.joined([*too_wide, *outside]))])[0])
    _require_valid(gates, verdicts.reshape(3, len(gates)).any(axis=0))


def _test_widths(peers: Peers, masked: list[MaskedValue]) -> list[Residues]:
    """Return a share for each value that is 0 only if the value fits its width, so that its signs are meaningful.

    The highest bits t of an honest value are 0, plus a carry of 0 to 3. With u = t (t - 3), exactly these four are the
    roots of u (u + 2). Random weights keep the results for several elements from cancelling.
    """
    highest = [shifted(peers, value, value.bits - RANGE_SPARE_BITS, 1).residues for value in masked]
    products = peers.multiply([Factors("multiply", t, field.combine((1, t), plus=-3)) for t in highest])
    coin = peers.coin()
    factors = [
        Factors("dot", field.times(u, coin.residues(*u.shape))[:, None], field.combine((1, u), plus=2)[:, None])
        for u in (product.residues for product in products)
    ]
    return [product.residues for product in peers.multiply(factors)]


def _subtract_from(number: int, value: MaskedValue) -> MaskedValue:
    """Return `number` minus the masked value, without another opening."""
    parts = {peer: -part for peer, part in value.parts.items()}
    return MaskedValue(value.bits, number + (1 << value.bits) - value.opened, parts)


def _require_valid(gates: list[Gate], faults: Sequence[int] | np.ndarray) -> None:
    for gate, fault in zip(gates, faults, strict=True):
        if fault:
            raise OutOfRange(gate.attributes[1])
