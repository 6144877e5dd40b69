"""From ballots to payments, as the ledger of release 0.1.0 ruled."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Literal, NamedTuple

from quorate.crypto.digests import value_digest
from quorate.legacy.ballots import (
    Ballot,
    Ballots,
    Terms,
)
from quorate.legacy.rules import (
    attempt_pay,
    member_pay,
    tally,
    verdict_of,
    vote_of,
    width_of,
)
from quorate.legacy.values import (
    CallSettled,
    Payment,
    ReputationEvent,
    Settlement,
    Tally,
    Verdict,
    Vote,
)
from quorate.model.units import (
    COHORT_MAX,
    MicroCredits,
    NodeId,
)


class Due(NamedTuple):
    """What is owed to one member."""

    account: NodeId
    amount_micro: int
    reason: Literal["price", "attempt"]


class Judgement(NamedTuple):
    """The verdict, what is owed in order, and what it says of reputation. `paid`: an accepted outcome that was
    delivered."""

    verdict: Verdict
    paid: bool
    dues: tuple[Due, ...]
    reputation: tuple[ReputationEvent, ...]


def counted(terms: Terms, ballot: Ballot) -> tuple[tuple[NodeId, ...], int]:
    """The members whose openings count, and the width of the round: those of its closing; without one, whoever
    committed first in draw order."""
    proof = terms.agreement.proof
    if ballot.close:
        return ballot.close.members, width_of(proof, ballot.number, ballot.close.audit_seed, ballot.close.commits[0])
    # Without a closing the requester's node has not opened its audit choice: it has forgone the re-execution.
    width = 1 if proof.method == "rerun" and ballot.number == 1 else width_of(proof, ballot.number, b"", b"")
    return tuple(seat.member for seat in ballot.seats if seat.signed)[:width], width


def tallied(terms: Terms, ballot: Ballot) -> Tally:
    """How the round ended; of a round that came to neither closing nor opening, everyone who was asked stayed
    silent."""
    openings = {seat.member: seat.opening for seat in ballot.seats if seat.opening}
    if ballot.close or openings:
        members, width = counted(terms, ballot)
        return tally(ballot.number, members, openings, terms.agreement.proof, width)
    asked = dict.fromkeys(member for member, _ in ballot.assigned)
    return Tally(
        round=ballot.number, outcome="short", agreed=(), dissented=(), failed=(), silent=tuple(asked)[:COHORT_MAX]
    )


def judged(terms: Terms, ballots: Ballots, pay_commits: bool = False) -> Judgement:
    """Counts rounds in order up to the first accepted one."""
    agreement = terms.agreement
    tallies: list[Tally] = []
    dues: list[Due] = []
    reputation: list[ReputationEvent] = []
    vote: Vote | None = None
    paid = reexecuted = False
    for ballot in ballots.rounds:
        ended = tallied(terms, ballot)
        tallies.append(ended)
        members, width = counted(terms, ballot)
        delivered = ended.outcome == "accepted" and _delivered(ballots, ballot, ended)
        if delivered:
            dues += _prices(terms, ballot, ended)
            dues += [
                _attempt(terms, seat.member) for seat in ballot.seats if seat.opening and seat.member not in members
            ]
            reputation += [ReputationEvent(member, "agreed") for member in ended.agreed]
            reputation += [ReputationEvent(member, "dissented") for member in ended.dissented]
        else:
            owed = tuple(_attempts(ballot, pay_commits))
            dues += [_attempt(terms, member) for member in owed]
            reputation += [ReputationEvent(member, "attempted") for member in owed]
        if ended.outcome == "accepted":
            vote, paid = _vote(ballot, ended), delivered
            reexecuted = agreement.proof.method == "rerun" and width > 1
            break
    verdict = verdict_of(agreement, terms.agreement_id, tallies, vote, reexecuted)
    return Judgement(verdict, paid, tuple(dues), tuple(reputation))


def _vote(ballot: Ballot, ended: Tally) -> Vote | None:
    seat = ballot.seat(ended.agreed[0])
    return vote_of(seat.opening) if seat and seat.opening else None


def _delivered(ballots: Ballots, ballot: Ballot, ended: Tally) -> bool:
    agreed = [seat for seat in ballot.seats if seat.member in ended.agreed and seat.opening]
    return any((ballot.number, seat.opening.body.result_digest) in ballots.received for seat in agreed if seat.opening)


def _prices(terms: Terms, ballot: Ballot, ended: Tally) -> Iterator[Due]:
    for seat in ballot.seats:
        if seat.member in ended.agreed and seat.opening:
            fuel = seat.opening.body.vote.fuel_bucket
            pay = member_pay(terms.prices[seat.member], fuel, terms.agreement.price_max_micro)
            yield Due(seat.member, pay, "price")


def _attempts(ballot: Ballot, pay_commits: bool) -> Iterator[NodeId]:
    for seat in ballot.seats:
        if seat.opening or (pay_commits and seat.signed):
            yield seat.member


def _attempt(terms: Terms, member: NodeId) -> Due:
    return Due(member, attempt_pay(terms.prices[member], terms.agreement.attempt_max_micro), "attempt")


def payments(terms: Terms, dues: Sequence[Due], spend_micro: int, bond_micro: int) -> tuple[Payment, ...]:
    """The transfers out of an escrow of `spend_micro` and the requester's bond: dues in order while there is money,
    then the refund."""
    requester, left = terms.agreement.requester, spend_micro
    paid = []
    for due in dues:
        amount = min(due.amount_micro, left)
        left -= amount
        if amount:
            paid.append(Payment(requester, due.account, MicroCredits(amount), due.reason))
    if left + bond_micro:
        paid.append(Payment(requester, requester, MicroCredits(left + bond_micro), "refund"))
    return tuple(paid)


def settlement_value(
    terms: Terms,
    ruling: Judgement,
    transfers: tuple[Payment, ...],
    like: Settlement,
    call: CallSettled | None,
) -> Settlement:
    """The settlement that follows, with the cause and the date of `like`."""
    agreement = terms.agreement
    undelivered = ruling.verdict.accepted and not ruling.paid
    return Settlement(
        network=agreement.network,
        agreement=terms.agreement_id,
        job=agreement.job,
        cause=like.cause,
        verdict=value_digest(ruling.verdict),
        accepted=ruling.paid,
        call=call,
        payments=transfers,
        reputation=ruling.reputation,
        height=like.height,
        time_ms=like.time_ms,
        note="accepted, not delivered" if undelivered else "",
    )
