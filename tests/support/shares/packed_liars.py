"""Parties that lie in the gates of the packed engine and keep their shares consistent, so that no opening catches
them. Each patches the real party, and acts in the thread of the liar alone."""

from __future__ import annotations

from itertools import count

import numpy as np

from quorate.mpc import cheat_detection, field
from quorate.mpc.packed import bits
from quorate.mpc.rounds import Peers

AND_BITS, RESHARING = bits.and_bits, Peers.resharing


def flip_ands(monkeypatch, liar, number, flips):
    """In its AND round with this number, the liar flips the bits `flips[row, word]` of its message and of its part."""
    calls = count()

    def and_bits(peers, x, y):
        step = AND_BITS(peers, x, y)
        if peers.place != liar or next(calls) != number:
            return (yield from step)
        errors = np.zeros_like(x[0])
        for at, flipped in flips.items():
            errors[at] = flipped
        _, message = next(step)
        heard = yield b"", (np.frombuffer(message, field.WORD) ^ errors.ravel()).tobytes()
        try:
            step.send(heard)
        except StopIteration as end:
            end.value[bits.PREVIOUS] ^= errors
            peers.unchecked_ands[-1].e[bits.PREVIOUS] ^= errors.ravel()
            return end.value

    monkeypatch.setattr(bits, "and_bits", and_bits)


def add_to_reshares(monkeypatch, liar, errors, lane=0):
    """`errors` has, by the number of a resharing, what the liar adds to its first elements. Return all their sizes."""
    sizes = []

    def resharing(peers, local):
        if peers.place == liar:
            added = np.zeros_like(local)
            if own := errors.get(len(sizes)):
                added[lane, : len(own)] = field.of_integers(np.array(own, object), len(local))[lane]
            sizes.append(local.shape[1])
            local = field.combine((1, local), (1, added))
        return RESHARING(peers, local)

    monkeypatch.setattr(Peers, "resharing", resharing)
    return sizes


def remove_the_check(monkeypatch):
    monkeypatch.setattr(cheat_detection, "_error", lambda peers, claim: np.zeros(1))
