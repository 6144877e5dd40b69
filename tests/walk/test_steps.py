"""The seven calls of the walk, one after the other, on a private job with genuine sealing: read as a tutorial."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterator

import msgspec
import pytest
from tests.world.simulation.clock import START_MS
from tests.world.simulation.genesis import LIMITS, Promise
from tests.world.simulation.town import Cast, Town
from tests.world.simulation.weather import FAIR

from quorate.client.draft import Draft
from quorate.client.drafting.builder import Builder
from quorate.client.keys.sealing import Parties, seal
from quorate.crypto.digests import blob_digest, body_digest, value_digest, xof
from quorate.crypto.sealing import open_from
from quorate.crypto.wrapping import SealKey, wrap
from quorate.errors import AboveCap, CohortTooLarge, NotFinished, UnaffordableJob
from quorate.execute.engine import Execution
from quorate.execute.kinds.wasm import EXITS
from quorate.jobs.walk import Executor, Surroundings, admit, assign, conclude, match, run, settle, tally, walk
from quorate.market.matching import Scores
from quorate.market.offer_book import Listing
from quorate.messaging.envelopes import BatchSignatures, EnvelopeCodec
from quorate.messaging.evidence_verifier import Directory
from quorate.model.runs.output import Output
from quorate.model.runs.trap import RunStatus
from quorate.model.serialization.codec import decode
from quorate.model.units import Digest, MicroCredits, Millis, NodeId
from quorate.privacy.tier import SealedJob
from quorate.privacy.tiers.sealed import input_info, output_info
from quorate.verify.claims import is_valid_opening

PLAIN = b"three numbers: 1 2 3"
ANSWER = b"their sum is 6"
NOW = Millis(START_MS)


@pytest.fixture
def town() -> Town:
    return Town(Cast(providers=9), FAIR, seed=1)


@pytest.fixture
def draft() -> Draft:
    return (
        Builder()
        .wasm(EXITS)
        .private_input(PLAIN)
        .with_ownership_proof()
        .limits(LIMITS)
        .proof("quorum")
        .replication(3)
        .budget(10**9)
        .build()
    )


def entropy(name: str) -> Iterator[bytes]:
    count = 0
    while True:
        count += 1
        yield xof("walk entropy", 4096, name.encode(), count.to_bytes(4, "big"))


def draws(name: str):  # type: ignore[no-untyped-def]
    stream = entropy(name)
    return lambda size: next(stream)[:size]


def parties(town: Town) -> Parties:
    customer, node = town.identities["customer0"], town.identities["node0"]
    return Parties(town.network, customer.node_id, node.node_id)


@pytest.fixture
def sealed(town: Town, draft: Draft) -> SealedJob:
    return seal(draft, parties(town), NOW, draws("client"))


@pytest.fixture
def world(town: Town, sealed: SealedJob) -> Surroundings:
    keys = {town.identities[name].node_id: SealKey.generate(draws(name)) for name in town.providers}
    return Surroundings(
        genesis=town.genesis,
        node=town.identities["node0"].node_id,
        listings=[listing_of(town, number, keys) for number in range(len(town.providers))],
        standing=Scores(dict.fromkeys(keys, 5000), {}),
        executors=lambda member: Executor(keys[member], sums_up, draws(member.hex())),
        blob=sealed.blobs[0],
        wrap=lambda agreement, member: wrapped(sealed, agreement, member, keys[member]),
        secret=bytes(32),
        beacon=bytes([1]) * 32,
        now_ms=NOW,
    )


def listing_of(town: Town, number: int, keys: dict[NodeId, SealKey]) -> Listing:
    identity = town.identities[town.providers[number]]
    offer = Promise(town.network, identity.node_id, number).dated(NOW, keys[identity.node_id].public)
    envelope_codec = EnvelopeCodec(
        identity, town.network, Directory([]), BatchSignatures(lambda key: None), draws("listing")
    )
    signed = envelope_codec.sign([offer])[0]
    return Listing(body_digest("offer", signed.body), offer, signed, f"operator {number}")


def sums_up(plaintext: bytes) -> Execution:
    """The guest: it sees the plaintext, as every executor of a plain private job does."""
    assert plaintext == PLAIN
    return Execution(status=RunStatus.SUCCESS, output=ANSWER, fuel_used=12_345)


def wrapped(sealed: SealedJob, agreement: Digest, member: NodeId, key: SealKey) -> bytes:
    assert sealed.keys is not None
    info = input_info(sealed.keys.job, agreement, member, key.public)
    return wrap(key.public, sealed.keys.secret.to_bytes(), info)


def job_of(sealed: SealedJob):  # type: ignore[no-untyped-def]
    assert sealed.keys is not None
    return sealed.keys.job


def test_1_admit(sealed: SealedJob, world: Surroundings) -> None:
    admit(job_of(sealed), world)


def test_1_admit_refuses_what_is_above_a_cap(town: Town, draft: Draft, world: Surroundings) -> None:
    limits = msgspec.structs.replace(LIMITS, run_ms=LIMITS.run_ms + 1)
    greedy = dataclasses.replace(draft, limits=limits)
    with pytest.raises(AboveCap, match="run_ms"):
        admit(job_of(seal(greedy, parties(town), NOW, draws("client"))), world)


def test_2_match(sealed: SealedJob, world: Surroundings) -> None:
    terms = match(job_of(sealed), world)
    assert terms.agreement.rounds == 3
    assert len(terms.members) == 9


def test_2_match_refuses_too_few_operators(sealed: SealedJob, world: Surroundings) -> None:
    with pytest.raises(CohortTooLarge):
        match(job_of(sealed), world._replace(listings=world.listings[:2]))


def test_2_match_refuses_too_small_a_budget(town: Town, draft: Draft, world: Surroundings) -> None:
    poor = dataclasses.replace(draft, budget_micro=MicroCredits(1))
    with pytest.raises(UnaffordableJob):
        match(job_of(seal(poor, parties(town), NOW, draws("client"))), world)


def test_3_assign(sealed: SealedJob, world: Surroundings) -> None:
    terms = match(job_of(sealed), world)
    cohort = assign(terms, ())
    assert cohort is not None
    assert (cohort.number, cohort.members) == (1, terms.members)


def test_4_run(sealed: SealedJob, world: Surroundings) -> None:
    terms = match(job_of(sealed), world)
    cohort = assign(terms, ())
    assert cohort is not None
    bodies = [work.claim.opening.body for work in run(terms, job_of(sealed), cohort, world)]
    assert len({body.vote for body in bodies}) == 1, "equal votes"
    assert len({body.result_digest for body in bodies}) == 3, "each has a ciphertext of its own"


def test_5_tally_and_6_settle_and_7_conclude(sealed: SealedJob, world: Surroundings) -> None:
    job = job_of(sealed)
    terms = match(job, world)
    cohort = assign(terms, ())
    assert cohort is not None
    ballot = tally(terms, [work.claim for work in run(terms, job, cohort, world)], world)
    assert assign(terms, (ballot,)) is None, "decided: no second round"
    verdict, settlement = settle(terms, (ballot,), world)
    assert verdict.accepted
    assert [payment.reason for payment in settlement.payments] == ["price", "price", "price", "refund"]
    outcome = conclude((ballot,), verdict, settlement)
    assert (outcome.ending, outcome.vote, len(outcome.delivered)) == ("completed", verdict.vote, 3)
    assert outcome.paid_micro == sum(payment.amount_micro for payment in settlement.payments[:3])


def test_the_whole_walk(sealed: SealedJob, world: Surroundings) -> None:
    """From the sealed job to the plaintext, which only the holder of the result key can read."""
    assert sealed.keys is not None
    path = walk(job_of(sealed), world)
    stored = {blob_digest(work.sealed.result): work.sealed.result for work in path.work}
    copy = path.outcome.delivered[0]
    info = output_info(path.job, path.outcome.agreement, copy.member, "result")
    opened = open_from(sealed.keys.seal_key, stored[copy.result_digest], info)
    assert decode(opened, Output).stdout == ANSWER
    assert PLAIN not in stored[copy.result_digest]


def test_each_value_names_the_one_before_it(sealed: SealedJob, world: Surroundings) -> None:
    """The chain that every page about the path promises."""
    path = walk(job_of(sealed), world)
    agreement = value_digest(path.agreement)
    assert path.agreement.job == value_digest(path.job)
    for work in path.work:
        assert work.assignment.agreement == agreement
        assert work.claim.commit.assignment == value_digest(work.assignment)
        assert is_valid_opening(work.claim.opening, work.claim.commit.commit, path.agreement)
    assert path.verdict.agreement == agreement
    assert path.settlement.verdict == value_digest(path.verdict)
    assert path.outcome.settlement == value_digest(path.settlement)


def test_a_liar_alone_starts_no_second_answer(sealed: SealedJob, world: Surroundings) -> None:
    """Each member with an answer of its own: three rounds, no result, attempt fees for nine."""

    def liar(member: NodeId) -> Executor:
        said = Execution(status=RunStatus.SUCCESS, output=member, fuel_used=1)
        return world.executors(member)._replace(execute=lambda plaintext: said)

    path = walk(job_of(sealed), world._replace(executors=liar))
    assert [payment.reason for payment in path.settlement.payments] == ["attempt"] * 9 + ["refund"]
    assert (path.outcome.ending, path.outcome.delivered) == ("rejected", ())
    with pytest.raises(NotFinished, match="rejected and has no result"):
        _ = path.outcome.accepted
