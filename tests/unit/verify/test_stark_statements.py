"""What is provable, and how a statement is worded, compared and kept canonical. Nothing here loads the proof system."""

from __future__ import annotations

from typing import Any

import pytest
from msgspec.structs import replace
from tests.support.proof_lab import NONCE, PURPOSE

from quorate.errors import BadProof, NotProvable, TooLarge, UnknownFunction, WrongArguments
from quorate.language.assembler import assemble
from quorate.language.opcodes import TABLE, Op
from quorate.language.verify import load
from quorate.model.contracts.stark import ARGUMENT_BYTES_MAX, StarkArgument, StarkStatement
from quorate.verify.stark import statements
from quorate.verify.stark.provable_functions import WITHOUT_PROOF, require_provable
from quorate.verify.stark.statements import build_argument, format_statement

INCOME, YEARS = build_argument("income", 90_000, hidden=True), build_argument("years", 9)
PLAIN = StarkStatement(
    PURPOSE, PURPOSE, "at_least", (YEARS,), None, 0, 0, (1,), 5, 71, 100, PURPOSE, NONCE, 256, "beta"
)
HIDDEN = replace(PLAIN, arguments=(INCOME, YEARS), commitment=NONCE, pc=None, cycles=None)


def calling(line: str, pops: int, pushes: int) -> bytes:
    """`far` reaches `line` through two calls. `pure` does not reach it."""
    body = "\n".join(["PUSH 0"] * pops + [line] + ["POP"] * pushes)
    callers = ".func pure() -> 0\nRET\n.func far() -> 0\nCALL near\nRET\n.func near/0 -> 0\nCALL it\nCALL near\nRET"
    return assemble(f"{callers}\n.func it/0 -> 0\n{body}\nRET")


@pytest.mark.parametrize(
    ("line", "pops", "pushes"),
    [(op.name, TABLE[op].pops, TABLE[op].pushes) for op in sorted(WITHOUT_PROOF)]
    + [("LOAD state", 4, 1), ("STORE state", 4, 0)],
)
def test_only_what_a_function_can_reach_counts(line: str, pops: int, pushes: int) -> None:
    contract = load(calling(line, pops, pushes))
    require_provable(contract, "pure")
    with pytest.raises(NotProvable, match=rf"^code byte \d+: the function far can reach {line}, .*--proof confirm"):
        require_provable(contract, "far")


def test_a_refusal_names_the_line_or_the_functions() -> None:
    contract = load(calling("EPOCH", 0, 1))
    lines = {pc: ("score.py", 7 if one.op is Op.EPOCH else 1) for pc, one in contract.code.items()}
    with pytest.raises(NotProvable, match=r"^score\.py:7: "):
        require_provable(contract, "far", lines)
    with pytest.raises(UnknownFunction, match="one of pure, far"):
        require_provable(contract, "near")


@pytest.mark.parametrize("value", [0, -1, 2**63 - 1, -(2**63), b"", b"12345678"])
def test_an_argument_comes_back_unless_it_is_hidden(value: int | bytes) -> None:
    assert statements.decode_argument(build_argument("x", value)) == value
    assert statements.decode_argument(build_argument("x", value, hidden=True)) is None


def test_wrong_arguments_are_named() -> None:
    export = load(assemble(".func f(a: int) -> 0 locals 1\nRET")).binary.exports[0]
    with pytest.raises(WrongArguments, match=r"^b: the function f has no such parameter"):
        statements.build_arguments(export, (1,), {"b"})
    with pytest.raises(WrongArguments, match=r"^a: the argument does not fit a cell"):
        statements.build_arguments(export, (2**63,))
    with pytest.raises(TooLarge, match=r"^a: "):
        build_argument("a", bytes(ARGUMENT_BYTES_MAX + 1))


def test_a_statement_is_one_line() -> None:
    assert format_statement(HIDDEN) == "at_least(income: hidden, years=9) = 1"
    data = (build_argument("a", bytes(range(20))), build_argument("b", b"abc", hidden=True))
    assert format_statement(replace(PLAIN, arguments=data, results=(1, -2))) == (
        "at_least(a=0x0001020304050607... (20 bytes), b: hidden (3 bytes)) = (1, -2)"
    )
    assert (
        format_statement(replace(PLAIN, results=(), trap=8, code=-7)) == "at_least(years=9) traps with ABORTED, code -7"
    )
    assert format_statement(replace(PLAIN, results=())) == "at_least(years=9) ends without a result"
    assert format_statement(replace(PLAIN, function="f\n\x1b[2J")).isprintable()


def test_a_hidden_input_brings_its_sentence() -> None:
    assert statements.list_caveats(PLAIN) == [statements.BETA]
    assert "does not say that it is true" in statements.list_caveats(HIDDEN)[0]


def test_the_field_that_differs_is_named() -> None:
    statements.require_same(HIDDEN, function="at_least", nonce=NONCE, arguments=(INCOME, YEARS))
    with pytest.raises(BadProof, match=r"^results: the proof is for \(1\), not for \(0\)"):
        statements.require_same(HIDDEN, function="at_least", results=(0,))
    with pytest.raises(BadProof, match=r"^arguments\.years: the proof is for years=9, not for years=8"):
        statements.require_same(HIDDEN, arguments=(INCOME, build_argument("years", 8)))
    with pytest.raises(BadProof, match=r"^nonce: the proof is for another value"):
        statements.require_same(HIDDEN, nonce=NONCE[:-1] + b"x")


@pytest.mark.parametrize(
    ("statement", "changes", "field"),
    [
        (PLAIN, {"arguments": (StarkArgument("years", "int", 1, b"\x09"),)}, "arguments.years"),
        (PLAIN, {"arguments": (StarkArgument("years", "int", 8, b"\x09"),)}, "arguments.years"),
        (PLAIN, {"arguments": (StarkArgument("data", "bytes", 2, b"\x09"),)}, "arguments.data"),
        (HIDDEN, {"arguments": (StarkArgument("income", "int", 4, None),)}, "arguments.income"),
        (HIDDEN, {"arguments": (StarkArgument("data", "bytes", 2**32 + 1, None),)}, "arguments.data"),
        (PLAIN, {"commitment": NONCE}, "commitment"),
        (HIDDEN, {"commitment": None}, "commitment"),
        (PLAIN, {"pc": None}, "pc"),
        (HIDDEN, {"pc": 5}, "pc"),
        (PLAIN, {"cycles": None}, "cycles"),
        (HIDDEN, {"cycles": 71}, "cycles"),
        (PLAIN, {"cycles_max": 70}, "cycles_max"),
        (HIDDEN, {"cycles_max": 0}, "cycles_max"),
        (PLAIN, {"trap": 9, "results": ()}, "trap"),
        (PLAIN, {"code": 1}, "code"),
        (PLAIN, {"trap": 2}, "results"),
        (PLAIN, {"nonce": b""}, "nonce"),
        (PLAIN, {"maturity": "audited"}, "maturity"),
    ],
)
def test_a_statement_has_one_form(statement: StarkStatement, changes: dict[str, Any], field: str) -> None:
    statements.require_canonical(statement)
    with pytest.raises(BadProof) as refused:
        statements.require_canonical(replace(statement, **changes))
    assert refused.value.field == field
