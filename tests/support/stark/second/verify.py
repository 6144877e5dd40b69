"""A second verifier of proofs. Start here.

It is written from docs/spec/stark-machine.md, stark-proofs.md and stark-tables.txt, without a look at `proofs/` or at
Plonky3. Keep it so: where it differs from the shipped file, mend the page first. With Quorate it shares only the loader
of bytecode, the type of a statement and its digest.
"""

from __future__ import annotations

from functools import lru_cache
from typing import NamedTuple

import numpy as np
from tests.support.stark.second import merkle
from tests.support.stark.second.field import Array, Invalid, P, extension, interpolated, require
from tests.support.stark.second.fri import check_fri
from tests.support.stark.second.layout import Layout
from tests.support.stark.second.lowering import setup_of
from tests.support.stark.second.reading import read, shape_of_tree
from tests.support.stark.second.rules import Rules
from tests.support.stark.second.transcript import challenges_of

from quorate.crypto.digests import value_digest
from quorate.model.contracts.stark import StarkProof, StarkStatement


class Prepared(NamedTuple):
    """What a verifier knows before it reads the proof. `fixed` has the extensions of the fixed columns."""

    layout: Layout
    fixed: list[Array]
    fixed_root: bytes


@lru_cache(maxsize=8)
def prepared(program: bytes, statement: StarkStatement) -> Prepared:
    layout, fixed = Layout(setup_of(program, statement)), []
    for placed in layout.tables:
        if placed.fixed is not None:
            cells = np.zeros((layout.degree(placed), placed.fixed.shape[1]), np.int64)
            cells[:: 2 if layout.hidden else 1] = placed.fixed
            fixed.append(extension(interpolated(cells)))
    top = merkle.built(shape_of_tree(layout, "fixed"), fixed)[-1]
    return Prepared(layout, fixed, merkle.root_of(b"".join(top)))


def check(program: bytes, claimed: StarkProof, verifier: bytes) -> None:
    """Raises Invalid. `verifier` is the digest of the file that the pages describe."""
    require(claimed.statement.verifier == verifier, "verifier")
    layout, fixed, fixed_root = prepared(program, claimed.statement)
    proof = read(layout, claimed.proof, fixed_root)
    drawn = challenges_of(layout, value_digest(claimed.statement), proof)
    require(drawn.has_work, "work")
    for matrix, own in zip(layout.trees["fixed"], fixed, strict=True):
        require((proof.rows[matrix] == own[drawn.queries // (layout.greatest // matrix.height)]).all(), "rows of fixed")
    for tree, opening in proof.openings.items():
        shape, rows = shape_of_tree(layout, tree), [proof.rows[matrix] for matrix in layout.trees[tree]]
        leaves = drawn.queries // (layout.greatest // shape.levels[0])
        merkle.check_opening(tree, shape, proof.roots[tree], opening, leaves, rows)
    require(not (proof.sums.sum(0) % P).any(), "sums")
    Rules(layout, drawn, proof.values, proof.sums).check()
    check_fri(layout, drawn, proof)


def failed_check(program: bytes, claimed: StarkProof, verifier: bytes) -> str | None:
    """The name of the first check that fails. None if the proof is valid."""
    try:
        check(program, claimed, verifier)
    except Invalid as refusal:
        return refusal.check
    return None
