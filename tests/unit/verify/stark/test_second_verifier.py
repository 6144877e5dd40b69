"""A verifier that is written from the pages agrees with the shipped file. So the pages are whole, and the file does
what they say.

`QUORATE_LONG=100` with `-k batch` compares them on 1,000 good and 10,000 bad proofs.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import cache
from random import Random

import pytest
from msgspec.structs import fields, replace
from tests.support.long_mode import LONG, long_mode_only
from tests.support.proof_lab import SALT, Case
from tests.support.stark import second_cases as cases
from tests.support.stark.second.commitment import commitment_of
from tests.support.stark.second.field import Invalid, written
from tests.support.stark.second.forger import forged
from tests.support.stark.second.lowering import setup_of
from tests.support.stark.second.reading import Region, regions_of
from tests.support.stark.second.verify import failed_check, prepared

from quorate.errors import BadProof, UnknownFunction
from quorate.language.assembler import assemble
from quorate.language.binary import address_of, decode
from quorate.language.host import Call
from quorate.model.contracts.stark import StarkProof, StarkStatement
from quorate.verify.stark.provable_functions import find_export
from quorate.verify.stark.statements import build_argument, require_canonical, require_matching_arguments
from quorate.verify.stark.system import shipped
from quorate.verify.stark.wire import WireRefusal

pytestmark = pytest.mark.slow


SOURCE = """
.memory 64
.func share(total: int, parts: int, note: bytes) -> 1
    LOAD local 0
    LOAD local 1
    DIV
    LOAD local 2
    LOAD u8
    XOR
    RET
.func other(total: int, parts: int, note: bytes) -> 1
    PUSH 15
    RET
"""
CALL = Call("share", (100, 7, b"\x01 and more"), 1000)
both_kinds = pytest.mark.parametrize("hidden", [False, True], ids=["plain", "hidden"])


def verdict(program: bytes, proof: StarkProof) -> str | None:
    """The check of the second verifier that fails, or None. The shipped verifier must accept or refuse like it."""
    failed = failed_check(program, proof, shipped().digest)
    try:
        shipped().verify(program, proof)
    except BadProof as refusal:
        refused = refusal.message
    else:
        refused = None
    assert (failed is None) == (refused is None), f"the second verifier: {failed}; the shipped one: {refused}"
    return failed


def proved(case: Case) -> StarkProof:
    return case.prove(case.traces(), seed=bytes(32))


@cache
def specimen(hidden: bool) -> tuple[Case, StarkProof]:
    case = Case.of(assemble(SOURCE), CALL, ("total", "note") if hidden else ())
    return case, proved(case)


def regions(case: Case) -> list[Region]:
    return [one for one in regions_of(prepared(case.program, case.statement).layout) if one.size]


def assert_same_setup(case: Case) -> None:
    tables = setup_of(case.program, case.statement).tables
    assert [one.table.name for one in tables] == list(case.tables)
    for one, theirs in zip(tables, case.tables.values(), strict=True):
        assert (one.height, one.publics) == (theirs.height, tuple(theirs.publics)), one.table.name
        assert (b"" if one.fixed is None else written(one.fixed)) == theirs.fixed.tobytes(), one.table.name


@both_kinds
def test_a_good_proof_holds_and_a_change_in_any_region_does_not(hidden: bool) -> None:
    case, proof = specimen(hidden)
    assert verdict(case.program, proof) is None
    random = Random(1)
    for region in regions(case):
        failed = verdict(case.program, cases.with_a_bit_changed(proof, region, random))
        is_in_the_transcript = not region.name.startswith(("rows", "top", "paths"))
        own = region.name if region.name == "rows of fixed" else region.name.replace("rows", "paths")
        assert failed in ("element", "work" if is_in_the_transcript else own), region.name
        if region.has_elements and (LONG > 1 or not hidden):
            assert verdict(case.program, cases.with_another_spelling(proof, region, random)) == "element"


def arities_of_a_good_proof(case: Case) -> set[int]:
    assert verdict(case.program, proved(case)) is None
    return {one.arity for one in prepared(case.program, case.statement).layout.rounds}


def test_a_program_that_is_higher_than_its_run_is_folded_by_four() -> None:
    program = assemble(".func f() -> 0\n" + "PUSH 1\nPOP\n" * 300 + "RET")
    assert 4 in arities_of_a_good_proof(Case.of(program, Call("f", (), 5)))


@long_mode_only
def test_large_classes_are_folded_by_four_and_eight() -> None:
    assert 8 in arities_of_a_good_proof(Case.of(assemble(SOURCE), CALL, rows=16_384))
    assert 4 in arities_of_a_good_proof(Case.of(assemble(SOURCE), CALL, ("total",), rows=4096))


@both_kinds
def test_a_proof_holds_for_no_other_statement(hidden: bool) -> None:
    case, proof = specimen(hidden)
    others = list(cases.other_statements(case.statement))
    assert {name for name, _ in others} == {one.name for one in fields(StarkStatement)} - {"maturity"}
    for name, other in Random(1).sample(others, 6) if hidden and LONG == 1 else others:
        assert verdict(case.program, StarkProof(other, proof.proof)), name


def test_a_proof_holds_for_no_other_program() -> None:
    case, proof = specimen(False)
    other = assemble(SOURCE.replace("XOR", "OR"))
    assert verdict(other, proof) == "program"
    assert verdict(other, StarkProof(replace(case.statement, program=address_of(other)), proof.proof)) == "work"


def test_a_proof_that_is_made_for_a_false_statement_is_refused() -> None:
    """Here the transcript fits the statement, so that only the meaning of the changed field can refuse the proof."""
    case, _ = specimen(False)
    traces, statement = case.traces(), case.statement
    renamed = (replace(statement.arguments[0], name="debts"), *statement.arguments[1:])
    assert statement.cycles is not None
    for changes, failed in [
        ({"nonce": bytes(32)}, None),
        ({"verifier": bytes(32)}, "verifier"),
        ({"program": bytes(32)}, "program"),
        ({"arguments": renamed}, "arguments"),
        ({"results": (16,)}, "sums"),
        ({"cycles": statement.cycles - 1}, "rules"),
    ]:
        assert verdict(case.program, case.claiming(**changes).prove(traces)) == failed


@pytest.mark.parametrize(("folds_truly", "failed"), [(True, "final polynomial"), (False, "paths of round 0")])
def test_a_lie_about_the_values_passes_all_checks_but_fri(folds_truly: bool, failed: str) -> None:
    for hidden in (False, True) if LONG > 1 else (False,):
        case = specimen(hidden)[0].claiming(results=(16,))
        assert verdict(case.program, forged(case.program, case.statement, folds_truly=folds_truly)) == failed


@both_kinds
def test_random_statements_are_lowered_alike(hidden: bool) -> None:
    for seed in range(4 * LONG):
        assert_same_setup(cases.random_case(seed, hidden=hidden))


@both_kinds
def test_changed_statements_are_lowered_alike_or_refused_alike(hidden: bool) -> None:
    case, _ = specimen(hidden)
    for name, other in cases.other_statements(case.statement):
        if name == "program":
            continue  # the file never sees the address
        changed = Case(case.program, other, case.secrets)
        try:
            require_canonical(other)
            require_matching_arguments(other, find_export(decode(case.program), other.function))
            _ = changed.tables
        except (BadProof, UnknownFunction, WireRefusal):
            with pytest.raises(Invalid):
                setup_of(case.program, other)
        else:
            assert_same_setup(changed)


@pytest.mark.parametrize(("memory", "traps"), [(8, range(9)), (2, [5])], ids=["wide", "narrow"])
def test_every_instruction_is_lowered_alike_for_every_ending(memory: int, traps: Sequence[int]) -> None:
    """A hidden statement has no pc, so all endings with its trap fit."""
    case = Case.of(cases.with_every_instruction(memory), Call("f", (1,), 1), ("x",))
    for trap in traps:
        assert_same_setup(case.claiming(trap=trap, code=-5 * (trap == 8), results=(3, -4) * (trap == 0), rows=1024))
    assert_same_setup(case.claiming(trap=0, rows=1024))


@pytest.mark.parametrize(
    "values", [{"a": -1}, {"note": b""}, {"b": b"12345678", "Z": 2**63 - 1, "ab": b"123456789", "a": 0}], ids=len
)
def test_the_commitment_is_that_of_the_page(values: dict[str, int | bytes]) -> None:
    arguments = [build_argument(name, value) for name, value in values.items()]
    assert commitment_of(arguments, SALT) == shipped().commit(values, SALT)


def bad_proof(case: Case, proof: StarkProof, random: Random) -> StarkProof:
    kind, parts = random.random(), regions(case)
    if kind < 0.6:
        return cases.with_a_bit_changed(proof, random.choice(parts), random)
    if kind < 0.75:
        return cases.with_another_spelling(proof, random.choice([one for one in parts if one.has_elements]), random)
    if kind < 0.85:
        return cases.with_another_length(proof, random)
    return StarkProof(random.choice(list(cases.other_statements(case.statement)))[1], proof.proof)


@pytest.mark.parametrize("batch", range(LONG))
def test_a_batch_of_10_good_and_100_bad_proofs(batch: int) -> None:
    """One good proof is hidden. Two bad ones are proofs of false traces, and every fifth batch hides one of those."""
    random = Random(batch)
    for index in range(10):
        case = cases.random_case(10 * batch + index, hidden=index == 0, rows_max=256 if batch % 5 < 4 else 1024)
        proof = proved(case)
        assert verdict(case.program, proof) is None
        lies = index in (0 if batch % 5 == 1 else 1, 2)
        if lies:
            assert verdict(case.program, cases.false_proof(case, random)) in ("sums", "rules")
        for _ in range(10 - lies):
            assert verdict(case.program, bad_proof(case, proof, random))
