"""The shipped proof system: what it proves, what it refuses, and its limits."""

from __future__ import annotations

import os
import signal
import threading
from functools import cache
from random import Random
from typing import Any

import pytest
from msgspec.structs import replace
from tests.support.long_mode import FRESH, sample
from tests.support.proof_lab import NONCE, PURPOSE, SALT, TERMS, Case, ask

from quorate import errors
from quorate.crypto.digests import blob_digest
from quorate.language.assembler import assemble
from quorate.language.host import Call
from quorate.model.contracts.stark import CLASSES, PROOF_BYTES_MAX, StarkProof, StarkStatement
from quorate.model.units import MIB
from quorate.verify.stark import wasmtime_sandbox, wire
from quorate.verify.stark.limits import ProverLimits
from quorate.verify.stark.statements import build_argument, format_statement
from quorate.verify.stark.system import Hidden, shipped

SOURCE = """
.memory 64
.func scaled(data: bytes, by: int) -> 1 locals 3
    LOAD local 0
    LOAD u8
    LOAD local 2
    MUL
    RET
.func twin(data: bytes, by: int) -> 1 locals 3
    PUSH 21
    RET
.func count(n: int) -> 0 locals 1
    LOAD local 0
again:
    PUSH 1
    SUB
    DUP
    JNZ again
    POP
    RET
.func now() -> 1
    EPOCH
    RET
"""
PROGRAM, CALL = assemble(SOURCE), Call("scaled", (b"\x03\x04", 7), 1_000)
DATA, BY = build_argument("data", b"\x03\x04"), build_argument("by", 7)
HIDING = TERMS._replace(hidden=Hidden(("by",), SALT))
LARGE = TERMS._replace(rows=65_536)
OTHER = bytes([9]) * 32


@cache
def good(hidden: bool = False) -> StarkProof:
    return shipped().prove(PROGRAM, CALL, HIDING if hidden else TERMS)


def refusal(proof: StarkProof, program: bytes = PROGRAM) -> errors.BadProof:
    with pytest.raises(errors.BadProof) as refused:
        shipped().verify(program, proof)
    return refused.value


@pytest.mark.slow
def test_a_run_is_proved_and_verified() -> None:
    shipped().verify(PROGRAM, good())
    statement = good().statement
    assert format_statement(statement) == "scaled(data=0x0304, by=7) = 21"
    assert (statement.purpose, statement.nonce, statement.rows, statement.cycles) == (PURPOSE, NONCE, 256, 14)


@pytest.mark.slow
def test_a_hidden_run_has_the_commitment_that_anybody_with_the_values_computes() -> None:
    shipped().verify(PROGRAM, good(hidden=True))
    statement = good(hidden=True).statement
    assert format_statement(statement) == "scaled(data=0x0304, by: hidden) = 21"
    assert statement.commitment == shipped().commit({"by": 7}, SALT)
    others = [({"by": 8}, SALT), ({"by": 7}, OTHER), ({"bz": 7}, SALT), ({"by": (7).to_bytes(8, "little")}, SALT)]
    assert len({statement.commitment, *(shipped().commit(*other) for other in others)}) == 5
    assert shipped().commit({"a": 1, "b": b"x"}, SALT) == shipped().commit({"b": b"x", "a": 1}, SALT)


CHANGES: list[tuple[dict[str, Any], str]] = [
    ({"verifier": OTHER}, "verifier"),
    ({"program": OTHER}, "program"),
    ({"function": "absent"}, "function"),
    ({"function": "now", "arguments": ()}, "function"),
    ({"function": "count"}, "arguments"),
    ({"function": "twin"}, ""),
    ({"arguments": (BY, DATA)}, "arguments"),
    ({"arguments": (DATA, build_argument("times", 7))}, "arguments"),
    ({"arguments": (build_argument("data", bytes(65)), BY)}, "arguments"),
    ({"arguments": (build_argument("data", b"\x03\x05"), BY)}, "proof"),
    ({"arguments": (DATA, build_argument("by", 8))}, "proof"),
    ({"commitment": OTHER}, "commitment"),
    ({"trap": 2, "results": ()}, ""),
    ({"code": 1}, "code"),
    ({"results": (22,)}, "proof"),
    ({"results": (21, 0)}, ""),
    ({"pc": 0}, ""),
    ({"cycles": 13}, "proof"),
    ({"cycles_max": 1_001}, "proof"),
    ({"purpose": OTHER}, "proof"),
    ({"nonce": OTHER}, "proof"),
    ({"rows": 1024}, "proof"),
    ({"maturity": "audited"}, "maturity"),
]
"""With the field that the refusal names. It is empty where either the statement or the proof may be blamed."""


def test_every_field_is_among_the_changes() -> None:
    assert {name for changes, _ in CHANGES for name in changes} == set(StarkStatement.__struct_fields__)


@pytest.mark.parametrize(("changes", "field"), CHANGES)
def test_a_proof_holds_for_no_other_statement(changes: dict[str, Any], field: str) -> None:
    found = refusal(replace(good(), statement=replace(good().statement, **changes))).field
    assert found in ((field,) if field else ("statement", "proof"))


def test_a_hidden_proof_holds_for_no_other_commitment_or_class() -> None:
    proof = good(hidden=True)
    for changes in ({"commitment": shipped().commit({"by": 8}, SALT)}, {"commitment": b"\xff" * 32}, {"rows": 262_144}):
        refusal(replace(proof, statement=replace(proof.statement, **changes)))


def test_a_proof_holds_for_no_other_program() -> None:
    other = assemble(SOURCE.replace("MUL", "ADD"))
    assert refusal(good(), other).field == "program"
    for program, field in ((other, "proof"), (b"no program", "program")):
        renamed = replace(good().statement, program=blob_digest(program))
        assert refusal(replace(good(), statement=renamed), program).field == field


@pytest.mark.parametrize("hidden", [False, True])
@pytest.mark.slow
def test_a_proof_with_other_bytes_is_refused(hidden: bool) -> None:
    proof, random = good(hidden), Random(FRESH)
    data = proof.proof
    damaged = [b"", data[:1], data[:-1], data[:-32], data[1:], data + b"\0", data + data[-4:], bytes(len(data))]
    for at in (0, len(data) - 1, *random.sample(range(len(data)), sample(15, large=60))):
        damaged.append(data[:at] + bytes([data[at] ^ 1 << random.randrange(8)]) + data[at + 1 :])
    assert {refusal(replace(proof, proof=one)).field for one in damaged} == {"proof"}


def test_the_size_of_a_proof_is_checked_first() -> None:
    oversize = StarkProof(replace(good().statement, verifier=OTHER), bytes(PROOF_BYTES_MAX + 1))
    assert refusal(oversize).limit == f"{PROOF_BYTES_MAX} bytes"


def test_a_check_takes_the_same_fuel_each_time_and_ends_without_it() -> None:
    case = Case.of(PROGRAM, CALL)
    request = wire.encode_request(["lab", "setup", *wire.statement_fields(PROGRAM, case.statement)])
    answer, fuel = shipped().sandbox.run_metered(request, 10**10, 64 * MIB)
    assert shipped().sandbox.run_metered(request, fuel + 1_000, 64 * MIB) == (answer, fuel)
    with pytest.raises(wire.WireRefusal, match="fuel"):
        shipped().sandbox.run_metered(request, fuel // 2, 64 * MIB)


@pytest.mark.parametrize("fields", [[], ["other"], ["about", 0], ["commit", b"short", 0], ["commit", SALT, 2**40]])
def test_a_request_is_read_strictly(fields: list[wire.WireField]) -> None:
    with pytest.raises(wire.WireRefusal, match=r"^request: "):
        ask(*fields)


@pytest.mark.slow
def test_the_classes_are_those_of_the_statement_and_all_are_sound() -> None:
    found = shipped().soundness()
    assert [one.rows for one in found if not one.hidden] == list(CLASSES)
    assert [one.rows for one in found if one.hidden] == list(CLASSES)
    assert min(one.bits for one in found) >= 100


def test_a_run_gets_the_least_class_or_the_one_that_is_asked_for() -> None:
    assert shipped().statement(PROGRAM, Call("count", (300,)), TERMS).rows == 1024
    assert shipped().statement(PROGRAM, CALL, LARGE).rows == 65_536
    with pytest.raises(errors.ProofTooLong, match=r"needs a table of 1024 rows to be proved, .*; limit: 256"):
        shipped().prove(PROGRAM, Call("count", (300,)), TERMS._replace(rows=256))
    with pytest.raises(errors.InvalidField, match=r"^rows: a proof cannot have a table of 1048576 rows"):
        shipped().prove(PROGRAM, CALL, HIDING._replace(rows=2**20))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("n", "hidden", "limit"), [(140_000, (), 262_144), (140_000, ("n",), 262_144), (0, (), 262_144)]
)
def test_a_run_that_fits_no_class_is_refused(n: int, hidden: tuple[str, ...], limit: int) -> None:
    with pytest.raises(errors.ProofTooLong, match=f"limit: {limit} rows; .*--proof confirm"):
        shipped().prove(PROGRAM, Call("count", (n,)), TERMS._replace(hidden=Hidden(hidden, SALT)))


def test_wrong_terms_are_refused_by_name() -> None:
    for field, terms in {
        "nonce": TERMS._replace(nonce=b""),
        "salt": TERMS._replace(hidden=Hidden(("by",), b"1")),
    }.items():
        with pytest.raises(errors.InvalidField, match=f"^{field}: "):
            shipped().prove(PROGRAM, CALL, terms)
    for values in ({}, {"no name": 1}):
        with pytest.raises(errors.WrongArguments, match=r"^hidden: "):
            shipped().commit(values, SALT)


@pytest.mark.slow
@pytest.mark.parametrize("native", [False, True])
def test_proving_ends_at_its_limits(native: bool) -> None:
    """The native prover takes part where `make prover` has built it."""
    stopped = threading.Event()
    stopped.set()
    with pytest.raises(errors.RunTimeout, match="limit: 1 ms"):
        shipped().prove(PROGRAM, CALL, LARGE, ProverLimits(time_ms=1, native=native))
    with pytest.raises(errors.Interrupted):
        shipped().prove(PROGRAM, CALL, LARGE, ProverLimits(stop=stopped, native=native))
    with pytest.raises(errors.UnsupportedMachine, match=r"^memory: the prover ran out of memory; limit: 32 MiB"):
        shipped().prove(PROGRAM, CALL, LARGE, ProverLimits(memory_bytes=32 * MIB, native=native))


@pytest.mark.slow
def test_ctrl_c_ends_the_prover(monkeypatch: pytest.MonkeyPatch) -> None:
    good()  # compiles
    threads, responses = threading.active_count(), []
    key = threading.Timer(0.3, os.kill, (os.getpid(), signal.SIGINT))
    run_with_watchdog = wasmtime_sandbox.run_with_watchdog

    def interrupt_soon(prove, *others):
        key.start()
        return run_with_watchdog(lambda: responses.append(prove()), *others)

    monkeypatch.setattr(wasmtime_sandbox, "run_with_watchdog", interrupt_soon)
    with pytest.raises(KeyboardInterrupt):
        shipped().prove(PROGRAM, CALL, TERMS._replace(rows=262_144), ProverLimits(native=False))
    key.join()
    assert threading.active_count() <= threads
    assert not responses, "the prover went on to its end"


@pytest.mark.slow
def test_the_lab_tells_true_cells_from_false_ones() -> None:
    case = Case.of(PROGRAM, CALL)
    traces = case.traces()
    assert case.broken(traces) == []
    assert case.prove(traces) == good()
    liar = case.claiming(cycles=13)
    (fault,) = liar.broken(traces)
    rule = fault.rpartition(" ")[0]
    assert rule in case.tables["cpu"].rules()
    assert not liar.holds(liar.prove(traces))
    forged = liar.prove(traces, without=rule)
    assert liar.holds(forged, without=rule)
    assert refusal(forged).field == "proof"
