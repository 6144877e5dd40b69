"""A proof serves one claim of one job, and a job with proof stark is refused by name if it cannot have one."""

from __future__ import annotations

from collections.abc import Callable
from functools import cache
from typing import Any

import pytest
import wasmtime
from msgspec.structs import replace
from tests.support.ledger.ledger_proofs import ASKED, RAN, STARK, ProvedDeal, proving_world, stark_job
from tests.support.ledger.ledger_world import LIMITS, START_MS, TIMEOUTS
from tests.support.values import made
from tests.support.verification.proved_jobs import (
    PRICES,
    TOO_MANY,
    claim_of,
    other_result,
    run_with,
    too_long,
    true_claim,
)

from quorate import errors
from quorate.crypto.digests import blob_digest, body_digest
from quorate.execute.contracts.outcomes import arguments_value
from quorate.jobs.admission import admit
from quorate.language.host import Call
from quorate.language.opcodes import TABLE
from quorate.market.pricing import billed, meter_of, price
from quorate.model.buying import Buy
from quorate.model.contracts.stark import CLASSES, CYCLES_MAX
from quorate.model.job import Job
from quorate.model.offer import prices_of
from quorate.model.serialization.codec import decode, encode
from quorate.model.transaction import PROVED_INPUT_BYTES_MAX, ProofFiles
from quorate.verify.methods import OWN
from quorate.verify.proved_claims import ProvedClaim, RunResult, check_proved_claim, decode_proof, nonce_of
from quorate.verify.stark.network_system import load_network_system
from quorate.verify.stark.provable_functions import WITHOUT_PROOF
from quorate.verify.stark.system import ProofSystem, ProofTerms, shipped

pytestmark = pytest.mark.slow


deal = cache(ProvedDeal)


def finding(said: ProvedClaim, files: ProofFiles | None = None) -> RunResult | str:
    return check_proved_claim(shipped(), replace(files or deal().files, proof=said.proof), deal().first, said.body)


def with_proof(file: bytes) -> ProvedClaim:
    return ProvedClaim(replace(deal().true().body, evidence=blob_digest(file)), file, b"")


def stating(**changes: Any) -> ProvedClaim:
    proof = decode_proof(deal().true().proof)
    return with_proof(encode(replace(proof, statement=replace(proof.statement, **changes))))


def proving(call: Call, rows: int | None = None) -> ProvedClaim:
    """A good proof of another run, made for this job and member."""
    terms = ProofTerms(body_digest("job", deal().files.job), nonce_of(deal().first), rows=rows)
    proof = shipped().prove(deal().files.program, call, terms)
    said = proof.statement
    return claim_of(run_with(said.results, said.pc or 0, said.cycles or 0), encode(proof))


def voting(**changes: Any) -> ProvedClaim:
    true = deal().true()
    return replace(true, body=replace(true.body, vote=replace(true.body.vote, **changes)))


def test_a_true_claim_holds_and_its_statement_gives_the_result() -> None:
    true = deal().true()
    assert replace(true.body, evidence=b"") == RAN
    assert finding(true)[0] == true.result


FALSE: dict[str, tuple[str, Callable[[], ProvedClaim]]] = {
    "of another job": ("purpose", lambda: ProvedDeal(deal().world).true(deal().first)),
    "of another member": ("nonce", lambda: deal().true(deal().members[1])),
    "of other arguments": ("arguments", lambda: proving(Call("double", (22,), CYCLES_MAX))),
    "of another function": ("function", lambda: stating(function="thirds")),
    "of another program": ("program", lambda: stating(program=bytes(32))),
    "of another verifier": ("verifier", lambda: stating(verifier=bytes(32))),
    "of less fuel": ("cycles_max", lambda: stating(cycles_max=1)),
    "of an unknown trap": ("trap", lambda: stating(trap=200, results=())),
    "another result in the statement": ("proof", lambda: other_result(deal().true())),
    "another result in the vote": ("output", lambda: voting(tag=bytes(32))),
    "another status in the vote": ("output", lambda: voting(status="aborted")),
    "more cycles in the vote": ("cycles", lambda: voting(fuel_bucket=1 << 20)),
    "cut short": ("proof", lambda: with_proof(deal().true().proof[:-1])),
    "too long, although it fits": ("rows", too_long),
}


@pytest.mark.parametrize("name", FALSE)
def test_a_false_claim_is_refuted_by_the_name_of_what_differs(name: str) -> None:
    field, said = FALSE[name]
    found = finding(said())
    assert isinstance(found, str)
    assert found.startswith(f"{field}: ")


def test_a_member_gives_no_claim_that_the_ledger_would_refute() -> None:
    """Its run and its prover disagree here."""
    with pytest.raises(errors.BadProof, match="claim: output: "):
        true_claim(deal().files, deal().first, replace(RAN, vote=replace(RAN.vote, tag=bytes(32))))


def test_a_check_has_only_the_fuel_of_the_protocol(monkeypatch: pytest.MonkeyPatch) -> None:
    true = deal().true()
    monkeypatch.setattr("quorate.verify.proved_claims.CHECK_FUEL", 1_000)
    files = replace(deal().files, proof=true.proof)
    assert str(check_proved_claim.__wrapped__(shipped(), files, deal().first, true.body)).startswith("proof: ")


def test_a_larger_table_earns_nothing() -> None:
    larger, meter = proving(Call("double", (21,), CYCLES_MAX), rows=4096), meter_of(decode(deal().files.job, Job))
    assert not isinstance(finding(larger), str)
    assert price(ASKED, *billed([larger.body], meter)) == 110 + PRICES[0]
    assert [price(ASKED, cycles, is_proved=True) - 110 for cycles in (1024, 2048, 1 << 18, 1 << 19)] == [
        PRICES[place] for place in (0, 1, 4, 4)
    ]


def test_a_run_that_is_too_long_is_billed_for_its_own_cycles() -> None:
    job, given = decode(deal().files.job, Job), encode(arguments_value((TOO_MANY,)))
    core = replace(job.core, program=replace(job.core.program, entry="thirds"))
    files = replace(deal().files, job=encode(replace(job, core=core, input_digest=blob_digest(given))), input=given)
    true = true_claim(files, deal().first, claim_of(run_with((1,), 0, 21 * TOO_MANY)).body)
    assert (true.body.vote.status, true.proof) == ("proof_too_long", b"")
    assert str(finding(too_long(CYCLES_MAX), files)).startswith("cycles: ")


def test_a_tracer_that_fails_refutes_a_claim_and_ends_no_ledger() -> None:
    text = '(module (memory (export "memory") 1) (func (export "reserve") (param i32) (result i32) unreachable))'
    traps = ProofSystem.of(bytes(wasmtime.wat2wasm(text)))
    assert (
        check_proved_claim(traps, deal().files, deal().first, too_long().body)
        == "rows: the tracer fails on this run, so the provider's claim that the run is too long to prove "
        "cannot be confirmed"
    )


def test_a_job_may_pay_for_the_dearest_instruction_in_every_row() -> None:
    dearest = max(spec.cycles for op, spec in TABLE.items() if op not in WITHOUT_PROOF)
    assert dearest * CLASSES[-1] <= CYCLES_MAX


def test_only_the_verifier_of_the_genesis_is_used() -> None:
    assert load_network_system(shipped().digest) is shipped()
    with pytest.raises(
        errors.OtherVersion, match=f"verifier: this network checks proofs with the proof system {'00' * 32}"
    ):
        load_network_system(bytes(32))


def test_prices_of_proofs_are_whole_and_never_fall() -> None:
    for amounts in ((1, 2), (5, 4, 3, 2, 1)):
        with pytest.raises(errors.InvalidField, match="prove_micro"):
            prices_of().proving(amounts)


def test_admission_refuses_by_name() -> None:
    world = proving_world()
    good = stark_job(world, limits=replace(LIMITS, fuel=CYCLES_MAX, output_bytes=1024))
    admit(good, world.genesis, START_MS)

    def changed(**changes: Any) -> Job:
        return replace(good, core=replace(good.core, **changes))

    keys = {"result_key": b"k", "ownership_key": b"k"}
    sealed = dict.fromkeys(("pedersen", "salted", "key_commitment", "out_key_commitment", "ownership_proof"), b"k")
    private = replace(good, core=replace(good.core, privacy_level="private", **keys), **sealed)
    for job, error, field in (
        (changed(program=replace(good.core.program, kind="wasm")), errors.NotProvable, "proof"),
        (changed(limits=replace(good.core.limits, fuel=CYCLES_MAX + 1)), errors.NotProvable, "fuel"),
        (private, errors.ContradictoryOptions, "privacy"),
        (changed(elements=2), errors.ContradictoryOptions, "elements"),
        (changed(buy=made(Buy, way="stoppable")), errors.ContradictoryOptions, "buy"),
        (changed(timeouts=TIMEOUTS), errors.ContradictoryOptions, "prove_ms"),
        (changed(proof=OWN), errors.ContradictoryOptions, "prove_ms"),
        (changed(proof=replace(STARK, replicas=3)), errors.InvalidField, "replicas"),
        (replace(good, input_bytes=PROVED_INPUT_BYTES_MAX + 1), errors.TooLarge, "input"),
    ):
        with pytest.raises(error) as refusal:
            admit(job, world.genesis, START_MS)
        assert refusal.value.field == field
    plain = proving_world(verifier=None)
    with pytest.raises(errors.PolicyRefused, match="the genesis of this network specifies no verifier"):
        admit(stark_job(plain), plain.genesis, START_MS)
