"""A wrong proof cannot pass: every rule is needed, and refuses the false run that needs it."""

from __future__ import annotations

import random
import re

import pytest
from tests.support import long_mode
from tests.support.proof_attacks import commitments
from tests.support.proof_attacks.forgeries import SINGLE, TOLD, Forgery
from tests.support.proof_attacks.liar import Liar, Lies
from tests.support.proof_attacks.rich_run import rich_case
from tests.support.proof_attacks.rules import Cells, balance, broken_constraints, honest_cells, traces_of
from tests.support.proof_lab import Case

from quorate.errors import BadProof
from quorate.language import reference
from quorate.language.host import Context
from quorate.language.verify import load
from quorate.verify.stark.system import shipped

pytestmark = pytest.mark.slow


HASH_RULES = [
    *(f"hash/cube{turn}_{place}" for turn in range(28) for place in range(1 if 4 <= turn < 24 else 16)),
    *(f"hash/{name}{place}" for name in ("first_chain", "next_chain", "commitment") for place in range(8)),
    *("hash/first_index", "hash/next_index"),
]
ANSWERING = [
    *(f"{table}/work" for table in ("sums", "orders", "products", "bits", "access", "hash")),
    *(f"bytes/{name}" for name in ("byte", "sign", "and", "or", "xor")),
    *("orders/test", "cpu/clock", "program/step", "program/constant", "memory/first", "memory/last"),
    *(rule for rules in SINGLE if len(rules) == 2 for rule in rules),
]
"""Lookups that answer others. Without one of them nothing more can be proved, but less."""


def is_false(forgery: Forgery, case: Case) -> bool:
    end, said = reference.run(load(case.program), forgery.call, None, Context(bytes(16), bytes(16))), case.statement
    return any(getattr(end, name) != getattr(said, name) for name in ("trap", "code", "results", "pc", "cycles"))


def is_refused(case: Case, cells: Cells) -> bool:
    try:
        shipped().verify(case.program, case.prove(traces_of(cells)))
    except BadProof:
        return True
    return False


def test_no_rule_is_missing_in_these_tests() -> None:
    rules = {rule for table in rich_case(hidden=True).tables.values() for rule in table.rules()}
    assert rules == {*(rule for rules in SINGLE for rule in rules), *HASH_RULES, *ANSWERING}


def test_without_a_lie_the_liar_fills_the_same_cells_as_the_prover() -> None:
    case = rich_case(hidden=False)
    cells = Liar(case, Lies()).trace()
    assert not balance(case, cells)
    for table, columns in honest_cells(case).items():
        assert [name for name, column in columns.items() if (column != cells[table][name]).any()] == [], table


@pytest.mark.parametrize("rules", SINGLE, ids="+".join)
def test_a_false_run_breaks_this_rule_and_no_other(rules: tuple[str, ...]) -> None:
    case, cells = SINGLE[rules].forged(rules)
    assert is_false(SINGLE[rules], case)
    assert not balance(case, cells, without=rules)
    broken = broken_constraints(case, cells)
    assert broken == set(rules) or (not broken and balance(case, cells))


@pytest.mark.parametrize("rule", HASH_RULES)
def test_an_input_that_was_not_committed_breaks_this_rule_and_no_other(rule: str) -> None:
    case, cells = commitments.forged(rule)
    assert case.statement.commitment != shipped().commit(case.secrets, case.salt)
    assert broken_constraints(case, {"hash": cells["hash"]}) == {rule}


def test_a_true_run_needs_each_lookup_that_answers() -> None:
    case = rich_case(hidden=True)
    cells = honest_cells(case)
    assert [rule for rule in ANSWERING if not balance(case, cells, without=[rule])] == []


def with_real_proofs(rule: str) -> None:
    if rule in HASH_RULES:
        case, cells = commitments.forged(rule)
    else:
        case, cells = SINGLE[rule,].forged((rule,))
        balance(case, cells, without=[rule])
    assert case.holds(case.prove(traces_of(cells), without=rule), without=rule), rule
    assert is_refused(case, cells), rule


ALONE = [rules[0] for rules in SINGLE if len(rules) == 1]


def test_the_verifier_takes_a_false_run_without_its_rule_and_refuses_it_with() -> None:
    for rule in random.Random(long_mode.FRESH).sample(ALONE, min(len(ALONE), long_mode.sample(3, large=8))):
        with_real_proofs(rule)


@long_mode.long_mode_only
def test_the_same_with_every_rule() -> None:
    """Of the S-boxes, the first of each round: a hidden proof takes seconds."""
    for rule in (*ALONE, *(rule for rule in HASH_RULES if not re.search(r"cube\d+_[1-9]", rule))):
        with_real_proofs(rule)


@pytest.mark.parametrize("lie", TOLD)
def test_the_proof_of_a_lying_tracer_is_refused(lie: str) -> None:
    case, cells = TOLD[lie].forged()
    balance(case, cells)
    assert is_false(TOLD[lie], case)
    assert is_refused(case, cells)
