"""The three leaks of hidden proofs (docs/adr/proofs.md). Each attack runs on a proof without its cure, and on a real
one.

The attacker has the program, the statement and the bytes of the proof. It reads them with the second verifier.
"""

from __future__ import annotations

from functools import cache
from math import prod
from typing import NamedTuple

import numpy as np
import pytest
from msgspec.structs import replace
from tests.support.proof_lab import NONCE, PURPOSE, SALT, Case
from tests.support.stark.second.field import ONE, SHIFT, Array, P, generator, inverse, points, powers, times
from tests.support.stark.second.layout import QUERIES, Layout
from tests.support.stark.second.lowering import setup_of
from tests.support.stark.second.reading import Proof, read
from tests.support.stark.second.tables import Form, Lookup, Placed, Setup, Table
from tests.support.stark.second.transcript import Challenges, challenges_of
from tests.support.stark.second.verify import prepared

from quorate import errors
from quorate.crypto.digests import value_digest
from quorate.language.assembler import assemble
from quorate.language.host import Call
from quorate.model.contracts.stark import StarkProof
from quorate.verify.stark.system import Hidden, ProofTerms, shipped

pytestmark = pytest.mark.slow


PROGRAM = assemble("""
.func at_least(income: int, bar: int) -> 1 locals 2
    LOAD local 0
    PUSH 100000
    GTE
    JNZ rich
    LOAD local 0
    LOAD local 1
    GTE
    RET
rich:
    LOAD local 0
    PUSH 3
    DIV
    LOAD local 1
    GTE
    RET
""")
INCOME, BAR = 90_000, 700
GUESSES = (70_000, 89_999, INCOME, 90_001)
SHORT_HEIGHT = 16
"""The rows that the lab leaves a table without the least height."""
SALT_ROWS = 4
"""The table `hash` takes in the salt, 8 bytes to a row, and then the hidden values."""


class Seen(NamedTuple):
    """What anybody can work out from a proof."""

    layout: Layout
    proof: Proof
    drawn: Challenges

    def place_of(self, table: str) -> int:
        return [placed.table.name for placed in self.layout.tables].index(table)


def call_with(income: int) -> Call:
    return Call("at_least", (income, BAR), 1_000)


@cache
def victim() -> Case:
    return Case.of(PROGRAM, call_with(INCOME), ("income",))


@cache
def real(income: int = INCOME, attempt: int = 0) -> StarkProof:
    """Made as a user makes it, and not by the lab."""
    return shipped().prove(PROGRAM, call_with(income), ProofTerms(PURPOSE, NONCE, Hidden(("income",), SALT)))


def without(cure: str) -> StarkProof:
    proof = victim().prove(victim().traces(), cure)
    assert victim().holds(proof, cure)
    return proof


def seen(proof: StarkProof, layout: Layout | None = None) -> Seen:
    known = prepared(PROGRAM, proof.statement)
    layout = layout or known.layout
    parts = read(layout, proof.proof, known.fixed_root)
    parts.roots.setdefault("fixed", b"")
    drawn = challenges_of(layout, value_digest(proof.statement), parts)
    assert drawn.has_work, "an attack with the wrong challenges would fail for the wrong reason"
    return Seen(layout, parts, drawn)


def short_layout() -> Layout:
    nothing = (Lookup("none", "offer", "none", (), ((),)),)
    tables = [placed.table for placed in setup_of(PROGRAM, victim().statement).tables]
    short = [Placed(Table(table.name, table.columns, lookups=nothing), 2 * SHORT_HEIGHT) for table in tables]
    return Layout(Setup(False, short))


def unmasked_layout() -> Layout:
    setup = setup_of(PROGRAM, victim().statement)
    layout = Layout(setup)
    layout.tables = setup.tables
    layout.buses.remove("mask")
    for tree in layout.trees:
        layout.trees[tree] = [one for index in range(len(setup.tables)) for one in layout._matrices(tree, index)]
    return layout


def interpolated_secrets(view: Seen) -> list[int]:
    """The first attack: the polynomials through the opened rows of `hash`, at the rows of salt and income."""
    index = view.place_of("hash")
    matrix, columns = view.layout.trees["main"][index], view.layout.tables[index].table.columns
    xs = SHIFT * points(matrix.height)[view.drawn.queries // (view.layout.greatest // matrix.height)] % P
    cells = view.proof.rows[matrix][:, [columns.index(f"c{byte}") for byte in range(8)]]
    opened = dict(zip(xs.tolist(), cells.tolist(), strict=True))
    found = []
    for row in range(SALT_ROWS + 1):
        at = pow(generator(matrix.height // 4), 2 * row, P)
        weights = [
            prod(at - o for o in opened if o != x) * pow(prod(x - o for o in opened if o != x), -1, P) for x in opened
        ]
        found += [
            sum(map(prod, zip(weights, column, strict=True))) % P for column in zip(*opened.values(), strict=True)
        ]
    return found


def sum_of_lookups(view: Seen, table: Table, cells: Array) -> Array:
    """The sum that a proof would tell of these cells, if it had no masks."""
    columns = dict(zip(table.columns, cells.T, strict=False)) | {"": np.ones(len(cells), np.int64)}
    betas = powers(view.drawn.beta, view.layout.longest + 1)

    def of(form: Form) -> Array:
        return np.asarray(sum((factor * columns[name] % P for name, factor in form), 0 * columns[""]) % P)[:, None]

    total = 0 * ONE
    for lookup in (one for one in table.lookups if one.bus != "mask"):
        message = sum(of(form) * beta % P for form, beta in zip(lookup.message[::-1], betas, strict=False))
        below = (view.drawn.alpha + (view.layout.buses.index(lookup.bus) + 1) * betas[-1] - message) % P
        total += (1 if lookup.side == "put" else -1) * times(of(lookup.times) * ONE, inverse(below)).sum(0)
    return total % P


def confirmed_guesses(view: Seen) -> list[int]:
    """The second attack. The comparisons of a run do not depend on the salt, so the attacker takes its own."""
    index, found = view.place_of("orders"), []
    placed = view.layout.tables[index]
    for guess in GUESSES:
        values, salt = {"income": guess}, bytes(32)
        statement = replace(victim().statement, commitment=shipped().commit(values, salt))
        cells = np.array(Case(PROGRAM, statement, values, salt).traces()["orders"], np.int64)
        if (sum_of_lookups(view, placed.table, cells.reshape(placed.height, -1)) == view.proof.sums[index]).all():
            found.append(guess)
    return found


def test_a_short_table_gives_salt_and_income_away() -> None:
    found = interpolated_secrets(seen(without("least height"), short_layout()))
    assert bytes(found) == SALT + INCOME.to_bytes(8, "little")


def test_a_table_of_the_least_height_gives_no_byte_away() -> None:
    view = seen(real())
    assert sum(cell < 256 for cell in interpolated_secrets(view)) <= 1  # one may be a byte by chance
    assert min(placed.height for placed in view.layout.tables) >= 2 * (QUERIES + 2 * 5)


def test_without_masks_a_sum_confirms_the_right_guess_and_no_other() -> None:
    assert confirmed_guesses(seen(without("masks"), unmasked_layout())) == [INCOME]


def test_with_masks_no_guess_is_confirmed() -> None:
    assert confirmed_guesses(seen(real())) == []


def test_with_secret_salts_of_the_program_a_stranger_refuses_an_honest_proof() -> None:
    proof = without("public salts")
    assert len(proof.proof) == len(real().proof)
    with pytest.raises(errors.BadProof):
        shipped().verify(PROGRAM, proof)


def test_with_public_salts_a_stranger_accepts() -> None:
    shipped().verify(PROGRAM, real())


def test_two_proofs_of_one_run_share_no_root_sum_or_salt() -> None:
    assert real().statement == real(attempt=1).statement
    first, second = seen(real()).proof, seen(real(attempt=1)).proof
    assert [tree for tree, root in first.roots.items() if second.roots[tree] == root] == ["fixed"]
    assert (first.sums != second.sums).any(axis=1).all()
    salts = [opening.paths[:16] for proof in (first, second) for opening in proof.openings.values()]
    assert len(set(salts)) == len(salts) == 8


def test_proofs_of_two_inputs_differ_only_in_their_commitment_and_have_one_size() -> None:
    poor, rich = real(), real(3_000_000)
    runs = [shipped().run(PROGRAM, call_with(income)) for income in (INCOME, 3_000_000)]
    assert runs[1].steps > runs[0].steps + 10
    assert replace(rich.statement, commitment=poor.statement.commitment) == poor.statement
    assert len(rich.proof) == len(poor.proof)
    shipped().verify(PROGRAM, rich)
