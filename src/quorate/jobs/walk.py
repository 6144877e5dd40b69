"""The path of a job from submission to settlement, written as seven plain function calls.

    admit ──▶ match ──▶ assign ──▶ run ──▶ tally ──▶ settle ──▶ conclude
    Job       Agreement  Assignment Claim   Verdict   Settlement Outcome

Read this module first. It runs in one process without messages. Nothing crashes, and the only misbehaviour is a false
result from a provider. Time and randomness are arguments. Real nodes run the same steps over messages, driven by the
table in `requester/lifecycle.py`. A property test checks that both give the same verdict, payments and outcome if
nothing fails. Nothing is signed here, so there is no receipt; a node builds that in `requester/receipt.py`.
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
from quorate.jobs.requester.state import derive_audit_seed, derive_cohort_salt
from quorate.ledger.ballots import Ballot, Ballots, JudgedTerms, Seat, build_terms
from quorate.ledger.payouts import build_settlement, compute_payments, judge_ballots, tally_round
from quorate.ledger.rule import BlockContext
from quorate.market import matching
from quorate.market.offer_book import Listing
from quorate.market.pricing import meter_of, prices_for, spend_at_most
from quorate.model.agreement import Agreement
from quorate.model.assignment import Assignment
from quorate.model.claim import Claim, RoundClose
from quorate.model.job import Job
from quorate.model.network import Genesis
from quorate.model.outcome import Delivered, Ending, Outcome, ending_of
from quorate.model.runs.trap import LATE, common_failure, is_votable
from quorate.model.serialization.codec import encode
from quorate.model.settlement import Settlement
from quorate.model.units import Digest, JobId, Millis, NodeId
from quorate.model.verdict import Verdict
from quorate.privacy.tier import Place, Sealed
from quorate.privacy.tiers import tier_of
from quorate.verify.claims import build_claim
from quorate.verify.methods import method_of


class Executor(NamedTuple):
    """One provider. `seal_key` decrypts its inputs, and `execute` runs a program. `draw` supplies the random bytes for
    one claim, of which the first 32 become the claim's nonce."""

    seal_key: SealKey
    execute: Callable[[bytes], Execution]
    draw: RandomBytes


class Surroundings(NamedTuple):
    """The environment of the job. `secret` belongs to the node and `beacon` to the ledger; each has 32 random bytes.

    `listings` are the offers, and `standing` the providers' scores. `blob` is the input as it is sent. `wrap` encrypts
    the input's key for one member of an agreement.
    """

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
    """The providers that may fill the positions of round `number`, in draw order."""

    number: int
    members: tuple[NodeId, ...]


class MemberWork(NamedTuple):
    """What one member did: its assignment, its claim, and the blobs that the claim names."""

    assignment: Assignment
    claim: Claim
    sealed: Sealed


class Walked(NamedTuple):
    """The value that each of the steps produced. `work` has the assignments and claims of all rounds."""

    job: Job
    agreement: Agreement
    work: tuple[MemberWork, ...]
    verdict: Verdict
    settlement: Settlement
    outcome: Outcome


def walk(job: Job, world: Surroundings) -> Walked:
    """Run `job` through all seven steps in this process, and return the value that each step produced.

    Args:
        job: The job to run.
        world: Supplies the network, the providers, the time and the randomness.

    Raises:
        UserError: The job is invalid. It is CohortTooLarge or UnaffordableJob if too few offers fit the job.
    """
    admit(job, world)
    terms = match(job, world)
    ballots: tuple[Ballot, ...] = ()
    work: tuple[MemberWork, ...] = ()
    while cohort := assign(terms, ballots):
        done = run(terms, job, cohort, world)
        work = (*work, *done)
        ballots = (*ballots, tally(terms, [member.claim for member in done], world))
    verdict, settlement = settle(terms, ballots, world)
    outcome = conclude(ballots, verdict, settlement)
    return Walked(job, terms.agreement, work, verdict, settlement, outcome)


def admit(job: Job, world: Surroundings) -> None:
    """Step 1: reject a job that cannot work, before anyone else sees it."""
    admission.admit(job, world.genesis, world.now_ms)


def match(job: Job, world: Surroundings) -> JudgedTerms:
    """Step 2: find the offers that fit, create the agreement, and draw the members with the ledger's beacon.

    Raise CohortTooLarge or UnaffordableJob if too few offers fit.
    """
    job_id = JobId(value_digest(job))
    request = matching.MatchRequest(
        job=job,
        job_id=job_id,
        genesis=world.genesis,
        network=admission.compute_network_id(world.genesis),
        node=world.node,
        audit_seed=derive_audit_seed(world.secret, job_id),
        now_ms=world.now_ms,
        protocol=world.genesis.version,
    )
    found = matching.match(request, world.listings, world.standing)
    if isinstance(found, matching.NoMatch):
        raise (CohortTooLarge if found.error == "CohortTooLarge" else UnaffordableJob)(found.detail)
    prices = {listing.offer.provider: prices_for(job.core, listing.offer) for listing in world.listings}
    agreement_id = body_digest("agreement", encode(found.agreement))
    return build_terms(found.agreement, agreement_id, found.roster, prices, world.beacon, meter_of(job))


def assign(terms: JudgedTerms, ballots: Sequence[Ballot]) -> Cohort | None:
    """Step 3: pick the cohort of the next round, without members of earlier rounds.

    Return None if the job is decided, or if no rounds or too few members are left.
    """
    number = len(ballots) + 1
    proof = terms.agreement.proof
    if number > terms.agreement.rounds or (ballots and _is_decided(terms, ballots[-1])):
        return None
    former = {seat.member for ballot in ballots for seat in ballot.seats}
    pool = tuple(member for member in terms.members if member not in former)
    needed = method_of(proof).needed(method_of(proof).width_at_start(number))
    return Cohort(number, pool) if len(pool) >= needed else None


def _is_decided(terms: JudgedTerms, last: Ballot) -> bool:
    """Return whether the last round ends the job, with a quorum or with a failure that all members report."""
    return tally_round(terms, last).outcome == "accepted" or bool(_find_common_failure(last))


def _find_common_failure(ballot: Ballot) -> str:
    """Return the failure that every member of the round reports, or "". Another cohort would report it too.

    A status that members can agree on as the job's result (`is_votable`) is no such failure.
    """
    found = {seat.opening.body.vote.status for seat in ballot.seats if seat.opening}
    status = common_failure(found)
    return "" if not status or is_votable(status) else status


def run(terms: JudgedTerms, job: Job, cohort: Cohort, world: Surroundings) -> tuple[MemberWork, ...]:
    """Step 4: let each member of the round run the program and make its claim. `width` is the number of members.

    Under the proof method `rerun`, the first member's commitment and the node's secret audit seed determine whether a
    second member runs the program too.
    """
    method = method_of(terms.agreement.proof)
    number = cohort.number
    drawn = cohort.members[: method.width_at_start(number)]

    def work_of(members: Sequence[NodeId]) -> tuple[MemberWork, ...]:
        return tuple(
            _run_member(job, _build_assignment(terms, number, member, drawn, world), world) for member in members
        )

    work = work_of(drawn)
    width = method.width(number, derive_audit_seed(world.secret, terms.agreement.job), work[0].claim.commit.commit)
    return work + work_of(cohort.members[len(drawn) : width])


def _build_assignment(
    terms: JudgedTerms, number: int, member: NodeId, drawn: Sequence[NodeId], world: Surroundings
) -> Assignment:
    """Return the assignment for `member` in round `number`. It commits to the `drawn` members without naming them."""
    salt = derive_cohort_salt(world.secret, number)
    return Assignment(
        network=terms.agreement.network,
        agreement=terms.agreement_id,
        round=number,
        member=member,
        cohort=digest("cohort", salt, *drawn),
        wrap=world.wrap(terms.agreement_id, member),
    )


def _run_member(job: Job, assignment: Assignment, world: Surroundings) -> MemberWork:
    """Do one member's work: decrypt the input, run the program, seal the result and make the claim."""
    executor = world.executors(assignment.member)
    tier = tier_of(job.core).member
    nonce = executor.draw(32)
    place = Place(member=assignment.member, agreement=assignment.agreement, seal_key=executor.seal_key)
    opened = tier.open(job, place, assignment.wrap, world.blob)
    sealed = tier.seal(job, place, opened, executor.execute(opened.plaintext), executor.draw)
    return MemberWork(assignment, build_claim(assignment, value_digest(assignment), sealed.body, nonce), sealed)


def tally(terms: JudgedTerms, claims: Sequence[Claim], world: Surroundings) -> Ballot:
    """Step 5: close the round, and return its ballot: the revealed claims, with one `Seat` for each member."""
    first = claims[0].opening
    close = RoundClose(
        network=first.network,
        agreement=first.agreement,
        round=first.round,
        members=tuple(claim.opening.member for claim in claims),
        commits=tuple(claim.commit.commit for claim in claims),
        salt=derive_cohort_salt(world.secret, first.round),
        audit_seed=derive_audit_seed(world.secret, terms.agreement.job),
    )
    seats = tuple(
        Seat(claim.commit.member, claim.commit.commit, claim.commit.assignment, signed=True, opening=claim.opening)
        for claim in claims
    )
    return Ballot(number=first.round, close=close, seats=seats)


def settle(terms: JudgedTerms, ballots: Sequence[Ballot], world: Surroundings) -> tuple[Verdict, Settlement]:
    """Step 6: compute the verdict and the payments from the revealed claims, as the ledger does."""
    received = frozenset(
        (ballot.number, seat.opening.body.result_digest) for ballot in ballots for seat in ballot.seats if seat.opening
    )
    ruling = judge_ballots(terms, Ballots(tuple(ballots), received))
    transfers = compute_payments(terms, ruling.dues, spend_at_most(terms.agreement), terms.agreement.bond_micro)
    block = BlockContext(height=1, time_ms=world.now_ms, entropy32=world.beacon)
    return ruling.verdict, build_settlement(terms, ruling, transfers, "settle", block)


def conclude(ballots: Sequence[Ballot], verdict: Verdict, settlement: Settlement) -> Outcome:
    """Step 7: return the outcome that the requester gets. `LATE` has the statuses of runs that hit their time limit."""
    failure = "" if verdict.accepted else _find_common_failure(ballots[-1])
    ended: Ending = "timed_out" if failure in LATE else "failed" if failure else "rejected"
    openings = {seat.member: seat.opening for seat in ballots[-1].seats if seat.opening}
    agreed = verdict.rounds[-1].agreed if verdict.accepted else ()
    return Outcome(
        job=settlement.job,
        agreement=settlement.agreement,
        ending=ending_of(verdict.vote) if verdict.vote else ended,
        vote=verdict.vote,
        delivered=tuple(
            Delivered(
                member=member,
                result_digest=openings[member].body.result_digest,
                log_digest=openings[member].body.log_digest,
            )
            for member in agreed
        ),
        evidence=(),
        paid_micro=settlement.paid_micro,
        settlement=value_digest(settlement),
    )
