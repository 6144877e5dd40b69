"""The path of a job from submission to settlement as seven calls, one for each folder of the package.

    admit ──▶ match ──▶ assign ──▶ run ──▶ tally ──▶ settle ──▶ conclude
    Job       Agreement  Assignment Claim   Verdict   Settlement Outcome

This is the path to read first. It runs in one process without messages. Nobody crashes, and providers may lie only
about their results. Time and randomness are arguments. Nodes run the same seven steps over messages, as the table in
`requester/lifecycle.py`. A property test checks that both lead to the same verdict, payments and outcome if nothing
fails. Nothing is signed here, so there is no receipt; a node makes it in `requester/receipt.py`.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import NamedTuple

from quorate.crypto.digests import body_digest, digest, value_digest
from quorate.crypto.signing import RandomBytes
from quorate.crypto.wrapping import SealKey
from quorate.errors import CohortTooLarge, UnaffordableJob
from quorate.execute.engine import Execution
from quorate.jobs import admission
from quorate.jobs.requester.state import audit_seed, cohort_salt
from quorate.ledger.ballots import Ballot, Ballots, JudgedTerms, Seat, terms_of
from quorate.ledger.payouts import judged, payments, settlement_value, tallied
from quorate.ledger.rule import BlockContext
from quorate.market import matching
from quorate.market.offer_book import Listing
from quorate.market.pricing import meter_of, prices_for, spend_at_most
from quorate.model.agreement import Agreement
from quorate.model.assignment import Assignment
from quorate.model.claim import Claim, RoundClose
from quorate.model.codec import encode
from quorate.model.job import Job
from quorate.model.network import Genesis
from quorate.model.outcome import Delivered, Ending, Outcome, ending_of
from quorate.model.settlement import Settlement
from quorate.model.trap import LATE, common_failure, is_votable
from quorate.model.units import Digest, JobId, Millis, NodeId
from quorate.model.verdict import Verdict
from quorate.privacy.tier import Place, Sealed
from quorate.privacy.tiers import tier_of
from quorate.verify.claims import claim_of
from quorate.verify.methods import method_of


class Executor(NamedTuple):
    """One provider: the key that inputs are wrapped for, the engine that runs programs, and its randomness for one
    claim (first a nonce of 32 bytes)."""

    seal_key: SealKey
    execute: Callable[[bytes], Execution]
    draw: RandomBytes


class Surroundings(NamedTuple):
    """Everything around the job. `secret` belongs to the node and `beacon` to the ledger; each has 32 random bytes.
    `blob` is the input as it is sent. `wrap` wraps the input's key for one member of an agreement."""

    genesis: Genesis
    node: NodeId
    listings: Sequence[Listing]
    standing: matching.Scores
    executors: Callable[[NodeId], Executor]
    blob: bytes
    wrap: Callable[[Digest, NodeId], bytes]
    secret: bytes
    beacon: bytes
    now_ms: Millis


class Cohort(NamedTuple):
    """The providers that may take the places of round `number`, in draw order."""

    number: int
    members: tuple[NodeId, ...]


class MemberWork(NamedTuple):
    """What one member did: its assignment, its claim, and the blobs that the claim names."""

    assignment: Assignment
    claim: Claim
    sealed: Sealed


class Walked(NamedTuple):
    """The values of the whole path, one for each step. `work` has the assignments and claims of all rounds."""

    job: Job
    agreement: Agreement
    work: tuple[MemberWork, ...]
    verdict: Verdict
    settlement: Settlement
    outcome: Outcome


def walk(job: Job, world: Surroundings) -> Walked:
    """Runs the whole path. Raises the errors of `admit` and `match`."""
    admit(job, world)
    terms = match(job, world)
    ballots: tuple[Ballot, ...] = ()
    work: tuple[MemberWork, ...] = ()
    while cohort := assign(terms, ballots):
        done = run(terms, job, cohort, world)
        work = (*work, *done)
        ballots = (*ballots, tally(terms, [one.claim for one in done], world))
    verdict, settlement = settle(terms, ballots, world)
    return Walked(job, terms.agreement, work, verdict, settlement, conclude(ballots, verdict, settlement))


def admit(job: Job, world: Surroundings) -> None:
    """1. Refuses a job that cannot work, before anyone else sees it."""
    admission.admit(job, world.genesis, world.now_ms)


def match(job: Job, world: Surroundings) -> JudgedTerms:
    """2. Finds the offers that fit, makes the agreement, and draws the members with the ledger's beacon."""
    job_id = JobId(value_digest(job))
    request = matching.MatchRequest(
        job=job,
        job_id=job_id,
        genesis=world.genesis,
        network=admission.network_of(world.genesis),
        node=world.node,
        audit_seed=audit_seed(world.secret, job_id),
        now_ms=world.now_ms,
    )
    found = matching.match(request, world.listings, world.standing)
    if isinstance(found, matching.NoMatch):
        raise (CohortTooLarge if found.error == "CohortTooLarge" else UnaffordableJob)(found.detail)
    prices = {listing.offer.provider: prices_for(job.core, listing.offer) for listing in world.listings}
    agreement_id = body_digest("agreement", encode(found.agreement))
    return terms_of(found.agreement, agreement_id, found.roster, prices, world.beacon, meter_of(job))


def assign(terms: JudgedTerms, ballots: Sequence[Ballot]) -> Cohort | None:
    """3. Picks the cohort of the next round, without members of earlier rounds. None if the job is decided or nobody is
    left."""
    number, proof = len(ballots) + 1, terms.agreement.proof
    if number > terms.agreement.rounds or (ballots and _over(terms, ballots[-1])):
        return None
    former = {seat.member for ballot in ballots for seat in ballot.seats}
    pool = tuple(member for member in terms.members if member not in former)
    least = method_of(proof).needed(method_of(proof).width_at_start(number))
    return Cohort(number, pool) if len(pool) >= least else None


def _over(terms: JudgedTerms, last: Ballot) -> bool:
    return tallied(terms, last).outcome == "accepted" or bool(_common_failure(last))


def _common_failure(ballot: Ballot) -> str:
    """The failure that every member of the round reports. Another cohort would report it too."""
    found = {seat.opening.body.vote.status for seat in ballot.seats if seat.opening}
    status = common_failure(found)
    return "" if not status or is_votable(status) else status


def run(terms: JudgedTerms, job: Job, cohort: Cohort, world: Surroundings) -> tuple[MemberWork, ...]:
    """4. Lets each member of the round run the program and make its claim. The first claim may decide that more members
    run it."""
    method, number = method_of(terms.agreement.proof), cohort.number
    drawn = cohort.members[: method.width_at_start(number)]

    def work_of(members: Sequence[NodeId]) -> tuple[MemberWork, ...]:
        return tuple(_work(job, _assignment(terms, number, member, drawn, world), world) for member in members)

    work = work_of(drawn)
    width = method.width(number, audit_seed(world.secret, terms.agreement.job), work[0].claim.commit.commit)
    return work + work_of(cohort.members[len(drawn) : width])


def _assignment(
    terms: JudgedTerms, number: int, member: NodeId, drawn: Sequence[NodeId], world: Surroundings
) -> Assignment:
    salt = cohort_salt(world.secret, number)
    return Assignment(
        network=terms.agreement.network,
        agreement=terms.agreement_id,
        round=number,
        member=member,
        cohort=digest("cohort", salt, *drawn),
        wrap=world.wrap(terms.agreement_id, member),
    )


def _work(job: Job, order: Assignment, world: Surroundings) -> MemberWork:
    executor, tier = world.executors(order.member), tier_of(job.core).member
    nonce = executor.draw(32)
    place = Place(order.member, order.agreement, executor.seal_key)
    opened = tier.open(job, place, order.wrap, world.blob)
    sealed = tier.seal(job, place, opened, executor.execute(opened.plaintext), executor.draw)
    return MemberWork(order, claim_of(order, value_digest(order), sealed.body, nonce), sealed)


def tally(terms: JudgedTerms, claims: Sequence[Claim], world: Surroundings) -> Ballot:
    """5. Closes the round and opens its claims. Anyone can count them and finds the same."""
    first = claims[0].opening
    close = RoundClose(
        network=first.network,
        agreement=first.agreement,
        round=first.round,
        members=tuple(claim.opening.member for claim in claims),
        commits=tuple(claim.commit.commit for claim in claims),
        salt=cohort_salt(world.secret, first.round),
        audit_seed=audit_seed(world.secret, terms.agreement.job),
    )
    seats = tuple(
        Seat(claim.commit.member, claim.commit.commit, claim.commit.assignment, signed=True, opening=claim.opening)
        for claim in claims
    )
    return Ballot(number=first.round, close=close, seats=seats)


def settle(terms: JudgedTerms, ballots: Sequence[Ballot], world: Surroundings) -> tuple[Verdict, Settlement]:
    """6. Computes the verdict and the payments from the opened claims, as the ledger does."""
    received = frozenset(
        (ballot.number, seat.opening.body.result_digest) for ballot in ballots for seat in ballot.seats if seat.opening
    )
    ruling = judged(terms, Ballots(tuple(ballots), received))
    transfers = payments(terms, ruling.dues, spend_at_most(terms.agreement), terms.agreement.bond_micro)
    block = BlockContext(1, world.now_ms, world.beacon)
    return ruling.verdict, settlement_value(terms, ruling, transfers, "settle", block)


def conclude(ballots: Sequence[Ballot], verdict: Verdict, settlement: Settlement) -> Outcome:
    """7. Makes the outcome that the requester gets."""
    failure = "" if verdict.accepted else _common_failure(ballots[-1])
    ended: Ending = "timed_out" if failure in LATE else "failed" if failure else "rejected"
    openings = {seat.member: seat.opening for seat in ballots[-1].seats if seat.opening}
    agreed = verdict.rounds[-1].agreed if verdict.accepted else ()
    return Outcome(
        job=settlement.job,
        agreement=settlement.agreement,
        ending=ending_of(verdict.vote) if verdict.vote else ended,
        vote=verdict.vote,
        delivered=tuple(
            Delivered(member, openings[member].body.result_digest, openings[member].body.log_digest)
            for member in agreed
        ),
        evidence=(),
        paid_micro=settlement.paid_micro,
        settlement=value_digest(settlement),
    )
