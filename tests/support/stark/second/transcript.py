"""Section 6 of stark-proofs.md: what is said, and the challenges that follow from it."""

from __future__ import annotations

import struct
from typing import NamedTuple

import numpy as np
from blake3 import blake3
from tests.support.stark.second.field import Array, P, written
from tests.support.stark.second.layout import QUERIES, Layout
from tests.support.stark.second.reading import Proof


class Transcript:
    def __init__(self) -> None:
        self.held, self.drawn = bytes(32), 0

    def say(self, *said: bytes) -> None:
        self.held += b"".join(said)

    def settle(self) -> None:
        self.held, self.drawn = blake3(self.held).digest(), 0

    def word(self) -> int:
        self.drawn += 4
        return int.from_bytes(blake3(self.held).digest(4, seek=self.drawn - 4), "little")

    def element(self) -> Array:
        found: list[int] = []
        while len(found) < 5:
            if (number := self.word() & 0x7FFF_FFFF) < P:
                found.append(number)
        return np.array(found, np.int64)

    def answer(self, *said: bytes) -> Array:
        """Says something, and draws one element of E."""
        self.say(*said)
        self.settle()
        return self.element()

    def has_work(self, witness: bytes) -> bool:
        self.say(witness)
        self.settle()
        return self.held[:2] == b"\0\0"

    def queries(self, height: int) -> Array:
        return np.array([self.word() % height for _ in range(QUERIES)], np.int64)


class Challenges(NamedTuple):
    alpha: Array
    beta: Array
    lambda_: Array
    z: Array
    gamma: Array
    folds: list[Array]
    has_work: bool
    queries: Array


def begun(layout: Layout, context: bytes, main_root: bytes, fixed_root: bytes) -> Transcript:
    """Steps 1 to 3."""
    transcript = Transcript()
    transcript.say(b"quorate stark 1\n", context, struct.pack("<2I", layout.hidden, len(layout.tables)))
    for placed in layout.tables:
        table = placed.table
        sizes = placed.height, len(table.columns), len(table.fixed), len(table.publics), len(layout.groups(table))
        transcript.say(struct.pack("<5I", *sizes))
    for placed in layout.tables:
        transcript.say(struct.pack("<I16x", layout.degree(placed).bit_length() - 1))
    publics = np.array([value for placed in layout.tables for value in placed.publics], np.int64)
    transcript.say(main_root, written(publics), fixed_root)
    return transcript


def challenges_of(layout: Layout, context: bytes, proof: Proof) -> Challenges:
    roots = proof.roots
    transcript = begun(layout, context, roots["main"], roots["fixed"])
    alpha, beta = transcript.answer(), transcript.element()
    lambda_ = transcript.answer(roots["lookups"], written(proof.sums))
    z = transcript.answer(roots["quotient"], roots.get("random", b""))
    gamma = transcript.answer(*map(written, proof.values.values()))
    folds = [transcript.answer(root) for root in proof.round_roots]
    transcript.say(written(proof.final))
    transcript.settle()
    has_work = transcript.has_work(written(proof.witness))
    return Challenges(alpha, beta, lambda_, z, gamma, folds, has_work, transcript.queries(layout.greatest))
