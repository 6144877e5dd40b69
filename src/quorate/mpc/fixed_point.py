"""Truncation, which keeps fixed-point numbers small."""

from __future__ import annotations

from quorate.mpc import field
from quorate.mpc.rounds import MaskedValue, Peers, PendingShare


def shifted(peers: Peers, masked: MaskedValue, dropped: int, lanes: int) -> PendingShare:
    """A share of the masked value without its lowest bits, in any number of lanes. It costs no message.

    The dropped bits of the mask's parts carry 0 to 3 into the result. If no bit is dropped, the result is exact.
    """
    parts = {peer: field.of_integers(part >> dropped, lanes) for peer, part in masked.parts.items()}
    opened, offset = field.of_integers(masked.opened >> dropped, lanes), 1 << masked.bits - 1 - dropped
    return PendingShare(field.combine((1, opened), (-1, peers.sum_of_parts(parts)), plus=-offset))
