"""Replicated shares of bits, 64 to a word (Araki, Furukawa, Lindell, Nof and Ohara, CCS 2016).

A bit is the exclusive or of three parts, each of which one pair of parties knows. Axis 0 of a share has the part that
this party has in common with its following peer, and then the part in common with its previous peer.
"""

from __future__ import annotations

from math import prod
from typing import TypeAlias

import numpy as np

from quorate.mpc import field
from quorate.mpc.failures import Abort
from quorate.mpc.plans.schedule import WORD_BITS, count_words
from quorate.mpc.rounds import AndGates, Peers
from quorate.mpc.steps import Step

BitShares: TypeAlias = np.ndarray
FOLLOWING, PREVIOUS = 0, 1
_POSITIONS = np.arange(WORD_BITS, dtype=np.uint64)[:, None]


def slice_bits(numbers: np.ndarray) -> np.ndarray:
    """Return 64 rows of words, of which row b has bit b of every number. Missing numbers count as 0."""
    rows = np.zeros((WORD_BITS, count_words(len(numbers))), np.uint64)
    rows.ravel()[: len(numbers)] = numbers
    field.kernels.transpose_bits(rows)
    return rows


def unpack(row: np.ndarray, count: int) -> np.ndarray:
    """Return the first `count` bits of a row from `slice_bits`, in the order of their numbers."""
    return (row >> _POSITIONS & 1).ravel()[:count].view(np.int64)


def draw_bits(peers: Peers, *shape: int) -> BitShares:
    """Return shares of uniform words that no party knows, without sending a message."""
    parts = [peers.noise[peer].words(prod(shape), WORD_BITS) for peer in (peers.following, peers.previous)]
    return np.concatenate(parts).reshape(2, *shape)


def and_bits(peers: Peers, x: BitShares, y: BitShares) -> Step[BitShares]:
    """Return shares of x AND y, for one bit of traffic each, and record the gates for the next check."""
    pads = draw_bits(peers, *x.shape[1:])
    known = x & y ^ pads
    own = known[PREVIOUS] ^ x[PREVIOUS] & y[FOLLOWING] ^ y[PREVIOUS] & x[FOLLOWING] ^ pads[FOLLOWING]
    received, _ = yield b"", _encode(own)
    z = np.concatenate([np.frombuffer(received, field.WORD), own.ravel()]).reshape(pads.shape)
    peers.unchecked_ands.append(AndGates(*(each.reshape(2, -1) for each in (x, y, z ^ known, pads))))
    return z


def open_bits(x: BitShares) -> Step[np.ndarray]:
    """Reveal uniformly masked bits. Both peers know the missing part and both send it, so a liar cannot alter it."""
    from_following, from_previous = yield _encode(x[PREVIOUS]), _encode(x[FOLLOWING])
    if from_following != from_previous:
        raise Abort("opening")
    opened: np.ndarray = x[FOLLOWING] ^ x[PREVIOUS] ^ np.frombuffer(from_following, field.WORD)
    return opened


def _encode(words: np.ndarray) -> bytes:
    return bytes(np.asarray(words, field.WORD).tobytes())
