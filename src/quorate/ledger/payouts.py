"""Computes a job's verdict and payments from its ballots. The ledger, nodes and receipt verifiers all use this code.

A ballot is one round's evidence: a *seat* for each commitment, and the *closing*, the requester's list of them.
`judge_ballots` counts the ballots (with `verify.verdicts`, which has all voting logic) and decides who is owed what:
- In the accepted round, each agreeing member earns the price of its own offer, at most `price_max_micro`. Dissent and
  failure earn nothing. A member that the closing omitted, but that opened on the ledger, earns the attempt fee.
- In any other round, each valid opening earns the attempt fee, at most `attempt_max_micro` (R6).
- With `pays_split_vote`, if no round is accepted, the most common votes of the last split round earn the price.
- After a Cancel, a signed commitment earns the attempt fee, opened or not (R6), and so does a run that had started.
- If no round is accepted, a member that reported its usage earns the price of that usage instead (`use_reports`).
- A check has one round and no closing (`cohort.check_evidence`). Its bill for time is capped (`cap_padding`).
- The rest goes back to the requester, with its bond.

An accepted round is paid only if its result was delivered. The proof is a DeliveryAck for the ciphertext of an agreeing
member, or the ciphertext itself on the ledger. The agreement's `results` is the number that must be delivered.

The escrow covers the worst case. If fees of replaced members still exceed it, the first members in draw order are paid.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Literal, NamedTuple

import msgspec

from quorate.cohort.check_evidence import tally_check
from quorate.crypto.digests import value_digest
from quorate.ledger.ballots import Ballot, Ballots, JudgedTerms, Seat, Verify, gather_ballots
from quorate.ledger.rule import BlockContext
from quorate.ledger.status_codes import Status, refuse_if
from quorate.market.pricing import Usage, attempt_pay, billed, billed_dispute, billed_split, cap_padding, member_pay
from quorate.model.claim import Opening, Vote
from quorate.model.settlement import CallSettled, Payment, ReputationEvent, Settlement
from quorate.model.signing.signed_statements import Signed
from quorate.model.units import COHORT_MAX, Digest, MicroCredits, Millis, NodeId
from quorate.model.verdict import Tally, Verdict
from quorate.verify.claims import needs_check
from quorate.verify.methods import method_of
from quorate.verify.split_votes import is_scattered, list_leading_voters, list_split_voters
from quorate.verify.verdicts import build_verdict, is_contradictory, tally_openings, vote_of

SettleCause = Literal["settle", "cancel", "expire", "force"]
AcknowledgedResults = frozenset[tuple[int, Digest]]


class Due(NamedTuple):
    """What is owed to one member."""

    account: NodeId
    amount_micro: int
    reason: Literal["price", "attempt"]


class Judgement(NamedTuple):
    """The verdict, the payments due in their order, and the changes of reputation.

    `paid`: an accepted outcome was delivered. `conclusive`: no further opening could change the verdict. `unopened`:
    members that lose their bonds for not opening. `divided`: so many votes of a round differ that none could have won.
    """

    verdict: Verdict
    paid: bool
    conclusive: bool
    dues: tuple[Due, ...]
    reputation: tuple[ReputationEvent, ...]
    unopened: tuple[NodeId, ...]
    divided: bool
    note: str = ""


def select_counted_members(terms: JudgedTerms, ballot: Ballot) -> tuple[tuple[NodeId, ...], int]:
    """Return the providers whose results count in one round of a job (`ballot`), and the number of positions in that
    round.

    These are the members in the closing. Without a closing, they are the first in draw order that committed.
    """
    proof = terms.agreement.proof
    if terms.check:
        return tuple(seat.member for seat in ballot.seats), proof.replicas
    if ballot.close:
        width = method_of(proof).width(ballot.number, ballot.close.audit_seed, ballot.close.commits[0])
        return ballot.close.members, width
    # Without a closing, the requester's node has not revealed whether it wanted a re-execution, so there is none.
    width = method_of(proof).width_at_start(ballot.number)
    return tuple(seat.member for seat in ballot.seats if seat.signed)[:width], width


def tally_round(terms: JudgedTerms, ballot: Ballot, received: AcknowledgedResults = frozenset()) -> Tally:
    """Count which providers agree on the result in one round of a job. `received` has the round and digest of each
    result that the requester's node acknowledged.

    If there is neither a closing nor a reveal, all members that were assigned count as silent.
    """
    seats = (seat for seat in ballot.seats if _is_countable(terms, ballot, seat, received))
    openings = {seat.member: seat.opening for seat in seats if seat.opening}
    if terms.check:
        return tally_check(terms.check, [seat.member for seat in ballot.seats], [*openings.values()], bool(received))
    if ballot.close or openings:
        members, width = select_counted_members(terms, ballot)
        return tally_openings(ballot.number, members, openings, terms.agreement.proof, width)
    asked = dict.fromkeys(member for member, _ in ballot.assigned)
    return Tally(
        round=ballot.number, outcome="short", agreed=(), dissented=(), failed=(), silent=tuple(asked)[:COHORT_MAX]
    )


def _is_countable(terms: JudgedTerms, ballot: Ballot, seat: Seat, received: AcknowledgedResults) -> bool:
    """Return whether a member's opening (in `seat`) may count as a vote in the round `ballot`.

    A claim that needs a proof counts only once the ledger has checked it, or the requester's node has acknowledged it
    (`received`). An acknowledgement names only the result, so the round's closing is needed to identify the claim.
    """
    if seat.opening is None or not needs_check(seat.opening.body, terms.agreement):
        return True
    is_acknowledged = ballot.close is not None and (ballot.number, seat.opening.body.result_digest) in received
    return is_acknowledged or seat.commitment in terms.proved


class Examined(NamedTuple):
    """Checked evidence, and the judgement that follows from it."""

    ballots: Ballots
    ruling: Judgement


def judge_ballots(terms: JudgedTerms, ballots: Ballots, pay_commits: bool = False) -> Judgement:
    """Count a job's rounds up to the first with an agreed result, and return the verdict and what each provider is
    owed.

    With `pay_commits` (after a Cancel), a signed commitment or a started run earns the attempt fee without a reveal.
    """
    agreement = terms.agreement
    tallies: list[Tally] = []
    dues: list[Due] = []
    reputation: list[ReputationEvent] = []
    unopened: list[NodeId] = []
    vote: Vote | None = None
    paid = False
    reexecuted = False
    divided = False
    for ballot in ballots.rounds:
        round_tally = tally_round(terms, ballot, ballots.received)
        tallies.append(round_tally)
        members, width = select_counted_members(terms, ballot)
        votes = [vote_of(seat.opening) for seat in ballot.seats if seat.opening and seat.member in members]
        divided = divided or is_contradictory(votes, width, method_of(agreement.proof).needed(width))
        # A member that staked its bond on a commitment that counts, and then did not reveal, loses that bond.
        unopened += [
            seat.member for seat in ballot.seats if seat.at_stake and not seat.opening and seat.member in members
        ]
        # A quorum alone earns no price. Members could otherwise be paid for a result that the requester never gets.
        delivered = (
            round_tally.outcome == "accepted"
            and _count_delivered_results(terms, ballots, ballot, round_tally) >= agreement.results
        )
        if delivered:
            # Dissenters earn nothing. Members that revealed but were left out of the count earn the attempt fee, so the
            # requester's node cannot make them work for free.
            dues += _price_agreed_members(terms, ballot, round_tally)
            left_out = (seat.member for seat in ballot.seats if seat.opening and seat.member not in members)
            dues += [_compute_attempt_due(terms, member) for member in left_out]
            reputation += [ReputationEvent(member, "agreed") for member in round_tally.agreed]
            reputation += [ReputationEvent(member, "dissented") for member in round_tally.dissented]
        else:
            # Without a delivered result, each attempt earns its fee, unless the ledger found the member's proof false.
            owed = [member for member in _list_attempted_members(ballot, pay_commits) if member not in terms.refuted]
            dues += [_compute_attempt_due(terms, member) for member in owed]
            reputation += [ReputationEvent(member, "attempted") for member in owed]
        if round_tally.outcome == "accepted":
            vote = _get_accepted_vote(ballot, round_tally)
            paid = delivered
            reexecuted = method_of(agreement.proof).reexecuted(width)
            break
    if pay_commits:
        # Members that were cancelled before they could commit have worked too.
        seated = {seat.member for ballot in ballots.rounds for seat in ballot.seats}
        stopped = [member for member in terms.members if member in ballots.started - seated]
        dues += [_compute_attempt_due(terms, member) for member in stopped]
        reputation += [ReputationEvent(member, "attempted") for member in stopped]
    openings = (seat.opening for ballot in ballots.rounds for seat in ballot.seats if seat.opening)
    verdict = build_verdict(agreement, terms.agreement_id, tallies, vote, reexecuted, openings)
    split_rounds = [round_tally.round for round_tally in tallies if round_tally.outcome == "split"]
    ruling = Judgement(
        verdict=verdict,
        paid=paid,
        conclusive=split_rounds == [*range(1, agreement.rounds + 1)],
        dues=tuple(dues),
        reputation=tuple(reputation),
        unopened=tuple(unopened),
        divided=divided,
    )
    return ruling if verdict.accepted else _pay_split_vote(terms, ballots, ruling)


def _pay_split_vote(terms: JudgedTerms, ballots: Ballots, ruling: Judgement) -> Judgement:
    """Return `ruling` with the full price for the providers with the most common results of the last round in which
    they disagreed, if the job's agreement pays for that.

    This needs no proof of delivery: the reveals name the results, and members serve what they have named.
    """
    agreement = terms.agreement
    for ballot, round_tally in zip(reversed(ballots.rounds), reversed(ruling.verdict.rounds), strict=True):
        openings = (seat.opening for seat in ballot.seats if seat.opening and seat.member in round_tally.dissented)
        if not (voters := list_split_voters(agreement, openings)):
            continue
        bodies = [voter.body for voter in voters]
        usage = billed_dispute(bodies) if terms.check else billed_split(bodies, method_of(agreement.proof).places)
        prices = {voter.member: _compute_price_due(terms, voter.member, usage) for voter in list_leading_voters(voters)}
        is_last = ballot.number == agreement.rounds or is_scattered(agreement, voters)
        is_whole = ballot.close is not None and not round_tally.silent  # otherwise an opening may be missing
        dues = tuple(prices.get(due.account, due) for due in ruling.dues)
        return ruling._replace(dues=dues, conclusive=is_last and is_whole)
    return ruling


def _get_accepted_vote(ballot: Ballot, round_tally: Tally) -> Vote | None:
    """Return the status and result hash (the vote) on which a quorum of providers agreed in this round of a job."""
    seat = ballot.seat(round_tally.agreed[0])
    return vote_of(seat.opening) if seat and seat.opening else None


def _count_delivered_results(terms: JudgedTerms, ballots: Ballots, ballot: Ballot, round_tally: Tally) -> int:
    """Return how many different results of the agreeing providers in the round `ballot` were delivered: acknowledged by
    the requester, or posted to the ledger. `ballots` has the evidence of all rounds.

    In a joint job on shares, one member could make the job fail for its owner, and then force the round. So there a
    posted result counts only in a closed round in which nobody has failed.
    """
    may_post = not terms.agreement.is_joint or (ballot.close is not None and not round_tally.failed)
    agreed = [seat for seat in ballot.seats if seat.member in round_tally.agreed and seat.opening]
    results = ((seat.opening.body.result_digest, seat.delivered and may_post) for seat in agreed if seat.opening)
    if any(seat.commitment in terms.proved for seat in agreed):  # a verified proof contains the result
        return 1
    return len({digest for digest, posted in results if posted or (ballot.number, digest) in ballots.received})


def _price_agreed_members(terms: JudgedTerms, ballot: Ballot, round_tally: Tally) -> Iterator[Due]:
    """Yield what each agreeing provider is owed: the same billed usage, at the prices of its own offer."""
    agreed = {
        seat.member: seat.opening.body for seat in ballot.seats if seat.member in round_tally.agreed and seat.opening
    }
    usage = billed(list(agreed.values()), terms.meter)
    if terms.check:
        usage = cap_padding(usage, list(agreed.values()))
    for member in agreed:
        yield _compute_price_due(terms, member, usage)


def _compute_price_due(terms: JudgedTerms, member: NodeId, usage: Usage) -> Due:
    """Return the member's price for `usage`, capped by the agreement."""
    return Due(member, member_pay(terms.prices[member], usage, terms.agreement.price_max_micro), "price")


def _list_attempted_members(ballot: Ballot, pay_commits: bool) -> Iterator[NodeId]:
    """Yield the providers that earn the attempt fee in a round: those that revealed a result and, with `pay_commits`
    (after a cancellation), those that signed a hash of one and did not withhold it.
    """
    for seat in ballot.seats:
        withheld = seat.at_stake and not seat.opening
        if seat.opening or (pay_commits and seat.signed and not withheld):
            yield seat.member


def _compute_attempt_due(terms: JudgedTerms, member: NodeId) -> Due:
    """Return the provider's fee for work that does not earn the full price, capped by the agreement."""
    return Due(member, attempt_pay(terms.prices[member], terms.agreement.attempt_max_micro), "attempt")


def compute_payments(terms: JudgedTerms, dues: Sequence[Due], spend_micro: int, bond_micro: int) -> tuple[Payment, ...]:
    """Return the payments that empty a job's escrow: what providers are owed (`dues`), in order, while `spend_micro`
    lasts, then the requester's refund. Amounts are in micro-credits.

    `bond_micro` is never used for dues. It goes back to the requester with the remainder.
    """
    requester = terms.agreement.requester
    left = spend_micro
    paid = []
    for due in dues:
        # The escrow is all that the requester has authorised. Paying more would create money.
        amount = min(due.amount_micro, left)
        left -= amount
        if amount:
            paid.append(
                Payment(source=requester, account=due.account, amount_micro=MicroCredits(amount), reason=due.reason)
            )
    if left + bond_micro:
        paid.append(
            Payment(source=requester, account=requester, amount_micro=MicroCredits(left + bond_micro), reason="refund")
        )
    return tuple(paid)


def examine_evidence(
    terms: JudgedTerms, evidence: Sequence[Signed], openings: Sequence[Opening], verify: Verify
) -> Examined:
    """Check the signed statements and openings that are posted to settle a job, and return them with their judgement.
    Raise Refusal if they are invalid or incomplete. `verify` checks one signature.

    The evidence must show every round, and for each opening the commitment that its member signed. An opening has no
    signature, and only the requester's node signs a RoundClose. That node could forge both, and so decide the pay of
    members or move the money of a contract.

    An accepted round must show its closing. A DeliveryAck names only a result, so without the closing any drawn member
    could sign a claim with that result and any bill, and be paid for it. A check needs none, because only the
    requester's side may settle it.

    Proofs that the ledger has checked count only in a forced round, so that a receipt can recompute what a Settle pays.
    """
    ballots = gather_ballots(terms, evidence, openings=openings, verify=verify)
    unsigned = [seat for ballot in ballots.rounds for seat in ballot.seats if seat.opening and not seat.signed]
    refuse_if(bool(unsigned), Status.COMMIT_UNSIGNED, unsigned[0].member.hex()[:16] if unsigned else "")
    numbers = [ballot.number for ballot in ballots.rounds]
    refuse_if(numbers != [*range(1, len(numbers) + 1)], Status.ROUND_MISSING)
    ruling = judge_ballots(msgspec.structs.replace(terms, proved=()), ballots)
    refuse_if(ruling.verdict.accepted and not ruling.paid, Status.NOT_DELIVERED)
    is_unclosed = ruling.paid and not terms.check and ballots.rounds[len(ruling.verdict.rounds) - 1].close is None
    refuse_if(is_unclosed, Status.ROUND_MISSING, "the closing of the accepted round")
    return Examined(ballots, ruling)


def build_settlement(
    terms: JudgedTerms,
    ruling: Judgement,
    transfers: tuple[Payment, ...],
    cause: SettleCause,
    block: BlockContext,
    call: CallSettled | None = None,
) -> Settlement:
    """Return the event that records the verdict, the payments and the changes of reputation of an ended agreement.

    `cause` is how the job ended, and `call` the outcome of its contract call, if any.
    """
    agreement = terms.agreement
    undelivered = ruling.verdict.accepted and not ruling.paid
    return Settlement(
        network=agreement.network,
        agreement=terms.agreement_id,
        job=agreement.job,
        cause=cause,
        verdict=value_digest(ruling.verdict),
        accepted=ruling.paid,
        call=call,
        payments=transfers,
        reputation=ruling.reputation,
        height=block.height,
        time_ms=Millis(block.time_ms),
        note="accepted, not delivered" if undelivered else ruling.note,  # hashed into the log: never reword it
    )
