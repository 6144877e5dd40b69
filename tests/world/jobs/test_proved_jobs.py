"""Jobs with proof stark in a world. Its checks add: money is conserved, and no honest party loses a bond."""

from __future__ import annotations

import asyncio
from functools import cache
from typing import Any

import pytest
from msgspec.structs import replace
from tests.support.verification.proved_jobs import (
    MADE_UP,
    PRICES,
    PROVE_MS,
    TOO_MANY,
    claim_of,
    proved_draft,
    true_claim,
)
from tests.world.simulation import provers
from tests.world.simulation.genesis import BOND_MICRO, STAKE_MICRO
from tests.world.simulation.world import World, play

from quorate.crypto.digests import blob_digest
from quorate.errors import BadProof, JobRejected
from quorate.jobs.requester.state import JobState
from quorate.model.contracts.contract_call import CallOutcome
from quorate.model.serialization.codec import decode
from quorate.model.units import JobId, NodeId
from quorate.receipt.proofs import proof_digest
from quorate.receipt.verify import SuppliedProof, check
from quorate.verify.proved_claims import ProvedClaim
from quorate.verify.stark.system import ProofSystem, shipped


def state_of(world: World, job: str) -> JobState:
    return world.computers["node0"].desk.state(JobId(bytes.fromhex(job)))


def paid(world: World, job: str) -> list[tuple[NodeId, str, int]]:
    payments = world.money.settlements[state_of(world, job).agreement_id].payments
    return [(one.account, one.reason, one.amount_micro) for one in payments if one.reason != "refund"]


def name_of(world: World, member: NodeId) -> str:
    return next(name for name, computer in world.computers.items() if computer.node_id == member)


def run_price(world: World, member: NodeId) -> int:
    return 100 + world.town.offering.index(name_of(world, member)) + 3


async def results(world: World, job: str) -> tuple[int, ...]:
    return decode(await world.result(job), CallOutcome).results


async def proving(world: World) -> str:
    """The name of the first provider that proves."""
    while not (names := [name for name, prover in world.town.provers.items() if prover.at_work]):
        await asyncio.sleep(0.1)
    return names[0]


def one_job(n: int = 21, function: str = "double", **cast: Any) -> tuple[World, str]:
    """One job, until all has ended."""

    async def story(world: World) -> None:
        await world.submit(proved_draft(n, function))
        await asyncio.sleep(1)

    world = play(story, proofs=True, **{"providers": 3} | cast)
    (job,) = world.submitted
    return world, job


@cache
def first_place() -> str:
    """The provider that `one_job` asks first. The draw does not depend on who lies."""
    world, job = one_job()
    return name_of(world, state_of(world, job).rounds[0].slots[0].member)


@pytest.mark.slow
def test_one_provider_proves_and_is_paid_and_the_receipt_needs_the_proof() -> None:
    async def story(world: World) -> None:
        job, client = await world.submit(proved_draft(21)), world.customers[0]
        assert await results(world, job) == (42,)
        await asyncio.sleep(1)
        (slot,) = state_of(world, job).current.slots
        assert paid(world, job) == [(slot.member, "price", run_price(world, slot.member) + PRICES[0])]
        receipt, network = await client.receipt(job), world.town.network
        digest = proof_digest(receipt)
        assert digest is not None
        proof = SuppliedProof(await world.computers["node0"].node.ports.blobs.get(digest))
        with_file, without = check(receipt, network=network, proof=proof), check(receipt, network=network)
        assert (with_file.outcome, with_file.seal) == ("valid", "stark")
        assert with_file.line == "valid: proved: double(n=21) = 42; seal stark, beta"
        assert (without.outcome, without.seal) == ("unauthenticated", "")
        assert f"proof not at hand: file {digest.hex()}" in without.line
        assert receipt.proved is not None
        for forged, file, fault in (
            (receipt, (proof.file or b"")[:-1], "the file is not the proof"),
            (replace(receipt, proved=None), None, "its statement is missing"),
            (replace(receipt, proved=replace(receipt.proved, results=(43,))), None, "output differs"),
            (replace(receipt, proved=replace(receipt.proved, rows=4096)), proof.file, "another statement"),
            (replace(receipt, proved=replace(receipt.proved, verifier=digest)), None, "another verifier"),
            (replace(receipt, program=b"other"), None, "not the job's program"),
        ):
            report = check(forged, network=network, proof=SuppliedProof(file))
            assert (report.outcome, report.step, fault in report.line) == ("invalid", 15, True), report.line

    world = play(story, providers=3, proofs=True)
    assert sum(prover.begun for prover in world.town.provers.values()) == 1
    assert not world.statements.counts["check_proof"]


@pytest.mark.slow
def test_a_later_quorate_checks_a_receipt_only_with_the_file_of_its_genesis(monkeypatch: pytest.MonkeyPatch) -> None:
    async def story(world: World) -> None:
        client, old = world.customers[0], shipped()
        job = (await client.run(proved_draft(21))).job
        receipt, file, later = await client.receipt(job), await client.proof(job), ProofSystem(old.file + b"\0\1\0")
        with monkeypatch.context() as patch:
            patch.setattr("quorate.verify.stark.system.shipped", lambda: later)
            without, wrong, right = (
                check(receipt, network=world.town.network, proof=SuppliedProof(file, verifier))
                for verifier in (None, later.file, old.file)
            )
        for report in (without, wrong):
            assert (report.outcome, report.seal) == ("unauthenticated", "")
            assert f"needs the proof system {old.digest.hex()}" in report.line
        assert (right.outcome, right.seal) == ("valid", "stark")

    play(story, providers=1, proofs=True)


@pytest.mark.slow
def test_a_trap_is_a_proved_result() -> None:
    world, job = one_job(2**62)
    state = state_of(world, job)
    assert state.fault == ("JobFailed", "the program ended with integer overflow")
    assert state.proved is not None
    assert paid(world, job)[0][2] == run_price(world, state.proved.member) + PRICES[0]


@pytest.mark.slow
def test_a_run_that_is_too_long_pays_the_run_and_has_no_result() -> None:
    async def story(world: World) -> None:
        job = await world.submit(proved_draft(TOO_MANY, "thirds"))
        await asyncio.sleep(20)
        state = state_of(world, job)
        assert (state.state, state.fault[0], state.proved) == ("failed", "ProofTooLong", None)
        (slot,) = state.current.slots
        assert paid(world, job) == [(slot.member, "price", run_price(world, slot.member))]
        report = check(await world.customers[0].receipt(job), network=world.town.network)
        assert (report.outcome, report.seal, report.steps[-1].sentence) == (
            "valid",
            "",
            "no result, so nothing is proved",
        )

    play(story, providers=3, proofs=True)


@pytest.mark.parametrize("lie", ["wrong_byte", "false_too_long", "hasty_winner", "sore_loser"])
@pytest.mark.slow
def test_liars_lose_their_bonds_earn_nothing_and_the_job_takes_nothing_weaker(lie: str) -> None:
    async def story(world: World) -> None:
        job = await world.submit(proved_draft(21))
        with pytest.raises(JobRejected, match="no provider returned a valid proof"):
            await world.result(job)

    world = play(story, providers=2, proofs=True, members={lie: 2})
    (job,) = world.submitted
    assert paid(world, job) == []
    assert {member for _, member in world.money.slashed} == world.town.liars()
    for liar in world.town.liars():
        account = world.money.state.accounts[liar]
        lost = {moved.why: -moved.amount_micro for moved in account.movements}
        assert lost.pop("false proof") == BOND_MICRO
        assert "proof check" in lost
        # The liar of the second round forces it too late to count as early.
        is_first = liar == state_of(world, job).rounds[0].slots[0].member
        assert ("lost deposit" in lost) == (is_first and lie in ("hasty_winner", "sore_loser"))
        assert account.stake_micro == STAKE_MICRO - BOND_MICRO - sum(lost.values())


@pytest.mark.parametrize(
    ("prover", "rounds", "trace"),
    [
        (provers.OtherResult, 2, "its proof is invalid (proof: the proof is invalid"),
        (provers.KeepsProof, 2, "round 1 ended without a quorum"),
        (provers.SaysFailure, 2, "round 1 ended without a quorum"),
        (provers.Dies, 1, "lost its place: refused: proof_out_of_memory"),
        (provers.NeverEnds, 1, "lost its place: refused: proof_out_of_time"),
    ],
    ids=lambda value: getattr(value, "__name__", ""),
)
@pytest.mark.slow
def test_another_provider_proves_in_place_of_one_that_does_not(prover: Any, rounds: int, trace: str) -> None:
    first = first_place()
    is_liar = prover is provers.OtherResult
    world, job = one_job(provers={first: prover}, suspects=(first,) * is_liar)
    state = state_of(world, job)
    assert (state.state, len(state.rounds)) == ("completed", rounds)
    assert any(trace in note.text for note in state.notes)
    assert state.proved is not None
    assert [name_of(world, member) != first for member, reason, _ in paid(world, job) if reason == "price"] == [True]
    assert len(world.money.slashed) == is_liar
    assert not world.town.provers[first].at_work


@pytest.mark.slow
def test_a_provider_that_is_killed_proves_again_or_is_replaced() -> None:
    async def story(world: World) -> None:
        for away_s, is_replaced in ((1, False), (30, True)):
            job = await world.submit(proved_draft(away_s))
            computer = world.computers[await proving(world)]
            await asyncio.sleep(2)
            await computer.kill()
            await asyncio.sleep(away_s)
            await computer.start()
            assert await results(world, job) == (2 * away_s,)
            proved = state_of(world, job).proved
            assert proved is not None
            assert (proved.member != computer.node_id) == is_replaced
            await asyncio.sleep(30)

    play(story, providers=3, proofs=True)


@pytest.mark.slow
def test_a_node_that_is_killed_checks_the_proof_after_its_restart() -> None:
    async def story(world: World) -> None:
        job, node = await world.submit(proved_draft(21)), world.computers["node0"]
        while not world.statements.counts["opening"]:
            await asyncio.sleep(0.0005)
        await node.kill()
        await node.start()
        assert state_of(world, job).stage == "opening"
        assert await results(world, job) == (42,)

    play(story, providers=3, proofs=True)


def test_a_prover_is_stopped_when_its_time_is_over() -> None:
    """A provider makes one proof at a time, so all later ones would wait for it."""

    async def story(world: World) -> None:
        await world.submit(proved_draft(21))
        prover = world.town.provers[await proving(world)]
        await asyncio.sleep(PROVE_MS / 1000 - 2)
        assert prover.at_work
        await asyncio.sleep(4)
        assert not prover.at_work

    play(story, providers=1, proofs=True, provers={"p00": provers.NeverEnds})


@pytest.mark.slow
def test_a_cancellation_stops_the_prover() -> None:
    async def story(world: World) -> None:
        job = await world.submit(proved_draft(21))
        name = await proving(world)
        await world.customers[0].cancel(job)
        assert not world.town.provers[name].at_work

    world = play(story, providers=3, proofs=True)
    assert [reason for _, reason, _ in paid(world, *world.submitted)] == ["attempt"]


@pytest.mark.slow
@pytest.mark.parametrize("cheat", ["never_acknowledges", "closes_its_eyes"])
def test_the_ledger_pays_for_a_good_proof_that_the_requester_ignores(cheat: str) -> None:
    async def story(world: World) -> None:
        job = await world.submit(proved_draft(21))
        while state_of(world, job).settlement is None or not state_of(world, job).ended_ms:
            await asyncio.sleep(1)
        report = check(await world.customers[0].receipt(job), network=world.town.network)
        # Also a receipt that does not show the accepted claim is not valid without its proof.
        assert (report.accepted, report.outcome, "proof not at hand" in report.line) == (True, "unauthenticated", True)

    world = play(story, providers=1, proofs=True, requesters={cheat: 1})
    (job,), member = world.submitted, world.computers["p00"].node_id
    assert paid(world, job) == [(member, "price", run_price(world, member) + PRICES[0])]
    (slot,) = state_of(world, job).rounds[0].slots
    assert world.money.state.escrows[state_of(world, job).agreement_id].terms.proved == (slot.commitment,)


@pytest.mark.slow
def test_a_liar_that_forces_its_round_alone_is_refuted_by_its_own_proof() -> None:
    world, job = one_job(requesters={"closes_its_eyes": 1}, members={"wrong_byte": 1}, providers=1)
    assert paid(world, job) == []
    assert world.money.slashed == {(state_of(world, job).agreement_id, world.computers["p00"].node_id)}


@pytest.mark.slow
def test_validators_agree_on_a_false_proof() -> None:
    world, _ = one_job(members={"wrong_byte": 1}, providers=1, validators=4)
    assert len(world.money.slashed) == 1


@pytest.mark.slow
def test_an_offer_names_the_price_only_after_the_self_test_has_passed() -> None:
    async def story(world: World) -> None:
        early = await world.customers[0].quote(proved_draft(21))
        assert early.detail.startswith("no provider sells proof stark")
        assert [line.endswith("does not offer proof stark") for line in early.removed] == [True, True]
        await asyncio.sleep(120)
        late = await world.customers[0].quote(proved_draft(21))
        assert [line.provider for line in late.offers] == [world.computers["p00"].node_id.hex()]
        assert (late.proving_least_micro, late.proving_most_micro) == (PRICES[0], PRICES[-1])
        assert (late.least_micro, late.risk and late.risk.wrong_ppb) == (103 + PRICES[0], 0)

    play(story, providers=2, proofs=True, provers={"p00": provers.TestsLate, "p01": provers.FailsTest})


def test_a_false_proof_that_the_node_has_acknowledged_makes_the_receipt_invalid() -> None:
    async def story(world: World) -> None:
        job, node = await world.submit(proved_draft(21)), world.computers["node0"]
        with pytest.raises(BadProof):  # the client does not believe its node either
            await results(world, job)
        await asyncio.sleep(1)
        receipt = await world.customers[0].receipt(job)
        proof = SuppliedProof(await node.node.ports.blobs.get(proof_digest(receipt)))
        report = check(receipt, network=world.town.network, proof=proof)
        assert (report.outcome, report.step, "the proof is invalid" in report.line) == ("invalid", 15, True)

    play(story, providers=1, proofs=True, members={"wrong_byte": 1}, requesters={"believes_any_proof": 1})


@pytest.mark.slow
def test_a_liar_cannot_make_the_node_publish_a_blob_that_it_only_names() -> None:
    secret = b"a blob of another job"

    class Names(provers.WorldProver):
        async def said(self, *given: Any) -> ProvedClaim:
            true = true_claim(*given)
            return ProvedClaim(replace(true.body, evidence=blob_digest(secret)), b"", true.result)

    async def story(world: World) -> None:
        await world.computers["node0"].node.ports.blobs.put(secret)
        with pytest.raises(JobRejected):
            await world.result(await world.submit(proved_draft(21)))
        assert not world.statements.counts["check_proof"]

    play(story, providers=1, proofs=True, provers={"p00": Names})


@pytest.mark.slow
def test_a_claim_that_the_run_is_too_long_carries_no_result_into_a_valid_receipt() -> None:
    class Smuggles(provers.WorldProver):
        async def said(self, *given: Any) -> ProvedClaim:
            made_up = claim_of(MADE_UP)
            vote = replace(made_up.body.vote, status="proof_too_long")
            return replace(made_up, body=replace(made_up.body, vote=vote))

    async def story(world: World) -> None:
        job = await world.submit(proved_draft(21))
        await asyncio.sleep(20)
        report = check(await world.customers[0].receipt(job), network=world.town.network)
        assert (report.outcome, report.step, "output differs" in report.line) == ("invalid", 15, True), report.line

    play(story, providers=1, proofs=True, provers={"p00": Smuggles}, requesters={"believes_any_proof": 1})
