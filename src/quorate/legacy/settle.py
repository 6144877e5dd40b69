"""Checks the evidence of an agreement and computes its payments, as the ledger of release 0.1.0 did."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import pairwise
from typing import Literal, NamedTuple, TypeAlias

import msgspec

from quorate.crypto.digests import body_digest, digest, value_digest
from quorate.errors import PeerError
from quorate.legacy.rules import (
    Fault,
    attempt_pay,
    drawn_members,
    member_pay,
    needed,
    require,
    tally,
    verdict_of,
    vote_of,
    width_of,
)
from quorate.legacy.values import (
    Agreement,
    Assignment,
    CallSettled,
    Commit,
    DeliveryAck,
    Opening,
    Payment,
    Prices,
    ReputationEvent,
    Roster,
    RoundAbort,
    RoundClose,
    Settlement,
    Signed,
    Tally,
    Verdict,
    Vote,
)
from quorate.model.serialization.codec import decode, encode
from quorate.model.units import COHORT_MAX, Digest, MicroCredits, NodeId

Statement: TypeAlias = Assignment | Commit | RoundClose | RoundAbort | DeliveryAck
KINDS: dict[str, type[Statement]] = {
    "assignment": Assignment,
    "commit": Commit,
    "round_close": RoundClose,
    "round_abort": RoundAbort,
    "delivery_ack": DeliveryAck,
}


PRECEDENCE = ("wrong_agreement", "round_out_of_range", "wrong_signer", "not_drawn")


def refuse_if(is_wrong: bool, status: str, detail: str) -> None:
    require(not is_wrong, f"{status} {detail}")


class Terms(msgspec.Struct, frozen=True):
    """An agreement with its drawn `members`, in draw order, and the `prices` of their offers."""

    agreement: Agreement
    agreement_id: Digest
    members: tuple[NodeId, ...]
    prices: Mapping[NodeId, Prices]


def terms_of(
    agreement: Agreement, agreement_id: Digest, roster: Roster, prices: Mapping[NodeId, Prices], beacon: bytes
) -> Terms:
    """Draw the members with the ledger's `beacon`, and return the terms. `prices` has each offer's, by provider."""
    members = drawn_members(agreement, roster, beacon)
    return Terms(agreement, agreement_id, members, {member: prices[member] for member in members})


class Seat(msgspec.Struct, frozen=True):
    """A member's commitment in a round. `signed` is true if the evidence has the member's own signed Commit."""

    member: NodeId
    commitment: bytes
    assignment: bytes
    signed: bool = False
    opening: Opening | None = None


class Ballot(msgspec.Struct, frozen=True):
    """The evidence of one round. Its *closing* (`close`) is the requester's final list of commitments. `assigned` is in
    the order of the evidence, and `seats` in draw order."""

    number: int
    close: RoundClose | None = None
    assigned: tuple[tuple[NodeId, Digest], ...] = ()
    seats: tuple[Seat, ...] = ()

    def seat(self, member: NodeId) -> Seat | None:
        return next((seat for seat in self.seats if seat.member == member), None)


class Ballots(msgspec.Struct, frozen=True):
    """The evidence of all rounds, in order. `received` has the (round, result digest) of each acknowledged delivery."""

    rounds: tuple[Ballot, ...] = ()
    received: frozenset[tuple[int, Digest]] = frozenset()


NOTHING = Ballots()


def gathered(terms: Terms, evidence: Sequence[Signed], openings: Sequence[Opening]) -> Ballots:
    """Validate one party's evidence, and group it by round. Raises Fault."""
    statements = [_decode_statement(signed) for signed in evidence]
    _check_each(terms, evidence, statements, openings)
    draft = _Draft(terms)
    draft.seat_members(statements)
    draft.close_rounds(statements)
    draft.assign(evidence, statements)
    draft.commit(statements)
    draft.open(openings)
    return draft.finished(statements)


def _decode_statement(signed: Signed) -> Statement:
    kind = KINDS.get(signed.noun)
    if kind is None:
        raise Fault(f"malformed {signed.noun}")
    try:
        return decode(signed.body, kind)
    except PeerError as error:
        raise Fault(f"malformed {signed.noun}: {error.field}") from None


def _check_each(
    terms: Terms, evidence: Sequence[Signed], statements: Sequence[Statement], openings: Sequence[Opening]
) -> None:
    """Check each statement alone, and raise Fault for the error that comes first in `PRECEDENCE`."""
    members = frozenset(terms.members)
    errors = [
        _find_error(terms, members, item, signed.signer) for signed, item in zip(evidence, statements, strict=True)
    ]
    errors += [_find_error(terms, members, opening, opening.member) for opening in openings]
    found = [error for error in errors if error is not None]
    if found:
        raise Fault(min(found, key=PRECEDENCE.index))


def _find_error(terms: Terms, members: frozenset[NodeId], item: Statement | Opening, signer: NodeId) -> str | None:
    if item.agreement != terms.agreement_id or item.network != terms.agreement.network:
        return "wrong_agreement"
    if not 1 <= getattr(item, "round", 1) <= terms.agreement.rounds:
        return "round_out_of_range"
    named = item.members if isinstance(item, RoundClose) else (getattr(item, "member", None),)
    if isinstance(item, Commit):
        if signer != item.member:
            return "wrong_signer"
    elif not isinstance(item, Opening) and signer != terms.agreement.node:
        return "wrong_signer"
    return None if all(member is None or member in members for member in named) else "not_drawn"


class _Draft:
    """Builds the `Ballots` during one call of `gathered`."""

    def __init__(self, terms: Terms) -> None:
        self._terms = terms
        self._place = {member: place for place, member in enumerate(terms.members)}
        self._round_of: dict[NodeId, int] = {}
        self._closes: dict[int, RoundClose] = {}
        self._ended: set[int] = set()
        self._assigned: dict[int, dict[tuple[NodeId, Digest], None]] = {}
        self._seats: dict[int, dict[NodeId, Seat]] = {}

    def seat_members(self, statements: Sequence[Statement]) -> None:
        """Record each member's round. No member may commit in two rounds."""
        for item in statements:
            if isinstance(item, Commit):
                self._assign_round(item.member, item.round)
            elif isinstance(item, RoundClose):
                for member in item.members:
                    self._assign_round(member, item.round)

    def _assign_round(self, member: NodeId, number: int) -> None:
        refuse_if(self._round_of.setdefault(member, number) != number, "former_member", short(member))

    def close_rounds(self, statements: Sequence[Statement]) -> None:
        closes = [item for item in statements if isinstance(item, RoundClose)]
        for close in closes:
            check_close_shape(self._terms, self._place, close)
        for close in closes:
            check_audit_seed(self._terms, close)
        for close in closes:
            refuse_if(self._closes.setdefault(close.round, close) != close, "close_conflict", f"round {close.round}")
        aborted = {item.round for item in statements if isinstance(item, RoundAbort)}
        refuse_if(bool(aborted & self._closes.keys()), "close_conflict", "closed and aborted")
        self._ended = aborted | self._closes.keys()

    def assign(self, evidence: Sequence[Signed], statements: Sequence[Statement]) -> None:
        for signed, item in zip(evidence, statements, strict=True):
            if isinstance(item, Assignment):
                given = self._assigned.setdefault(item.round, {})
                given[item.member, body_digest("assignment", signed.body)] = None
        for item in statements:
            if isinstance(item, Commit):
                given = self._assigned.get(item.round, {})
                known = {assignment for member, assignment in given if member == item.member}
                refuse_if(bool(known) and item.assignment not in known, "assignment_mismatch", short(item.member))

    def commit(self, statements: Sequence[Statement]) -> None:
        for close in self._closes.values():
            listed = zip(close.members, close.commits, strict=True)
            self._seats[close.round] = {member: Seat(member, commitment, b"") for member, commitment in listed}
        for item in statements:
            if isinstance(item, Commit):
                seats = self._seats.setdefault(item.round, {})
                seat = seats.get(item.member) or Seat(item.member, item.commit, item.assignment)
                same = seat.commitment == item.commit and seat.assignment in (b"", item.assignment)
                refuse_if(not same, "commit_mismatch", short(item.member))
                seats[item.member] = msgspec.structs.replace(seat, assignment=item.assignment, signed=True)

    def open(self, openings: Sequence[Opening]) -> None:
        for opening in openings:
            listed = opening.member in self._seats.get(opening.round, {})
            refuse_if(not listed, "opening_unlisted", short(opening.member))
        for opening in openings:
            seats = self._seats[opening.round]
            seats[opening.member] = opened(seats[opening.member], opening)

    def finished(self, statements: Sequence[Statement]) -> Ballots:
        numbers = sorted({*self._ended, *self._assigned, *self._seats})
        rounds = tuple(
            Ballot(
                number,
                self._closes.get(number),
                tuple(self._assigned.get(number, ())),
                in_draw_order(self._terms, self._seats.get(number, {}).values()),
            )
            for number in numbers
        )
        received = frozenset((item.round, item.result_digest) for item in statements if isinstance(item, DeliveryAck))
        return Ballots(rounds, received)


def short(member: bytes) -> str:
    return member.hex()[:16]


def in_draw_order(terms: Terms, seats: Iterable[Seat]) -> tuple[Seat, ...]:
    return tuple(sorted(seats, key=lambda seat: terms.members.index(seat.member)))


def opened(seat: Seat, opening: Opening) -> Seat:
    """Return `seat` with its opening. Raises Fault for a copied vote: a commitment binds member and assignment."""
    bound = seat.assignment in (b"", opening.assignment)
    found = digest("commit", opening.network, opening.assignment, opening.member, encode(opening.body), opening.nonce)
    refuse_if(not bound or found != seat.commitment, "opening_mismatch", short(seat.member))
    return msgspec.structs.replace(seat, opening=opening, assignment=opening.assignment)


def check_close_shape(terms: Terms, place: Mapping[NodeId, int], close: RoundClose) -> None:
    """Check that a closing lists enough members but no more than the round has, in draw order, each once."""
    members, proof = close.members, terms.agreement.proof
    where = [place[member] for member in members]
    shaped = len(members) == len(close.commits) > 0 and all(low < high for low, high in pairwise(where))
    refuse_if(not shaped, "close_malformed", "members and commitments, each once, in draw order")
    width = width_of(proof, close.round, close.audit_seed, close.commits[0])
    least = needed(proof, width)
    refuse_if(not least <= len(members) <= width, "close_malformed", f"{len(members)} members of {least} to {width}")


def check_audit_seed(terms: Terms, close: RoundClose) -> None:
    """For the method "rerun", check that the closing reveals the audit seed that the agreement committed to."""
    if terms.agreement.proof.method == "rerun":
        opens = digest("audit-seed", close.audit_seed) == terms.agreement.audit_commitment
        refuse_if(not opens, "audit_seed_wrong", f"round {close.round}")


# From ballots to payments ---------------------------------------------------------------------------------------------


class Due(NamedTuple):
    """An amount owed to one member."""

    account: NodeId
    amount_micro: int
    reason: Literal["price", "attempt"]


class Judgement(NamedTuple):
    """A verdict with its payments and reputation events. `paid` is true if a result was accepted and delivered."""

    verdict: Verdict
    paid: bool
    dues: tuple[Due, ...]
    reputation: tuple[ReputationEvent, ...]


def counted(terms: Terms, ballot: Ballot) -> tuple[tuple[NodeId, ...], int]:
    """Return the members whose openings count, and the round's size.

    They are the members that the closing lists. Without a closing, they are the first in draw order that committed.
    """
    proof = terms.agreement.proof
    if ballot.close:
        return ballot.close.members, width_of(proof, ballot.number, ballot.close.audit_seed, ballot.close.commits[0])
    # Without a closing, the requester's node has not revealed its audit seed, and so has waived the audit.
    width = 1 if proof.method == "rerun" and ballot.number == 1 else width_of(proof, ballot.number, b"", b"")
    return tuple(seat.member for seat in ballot.seats if seat.signed)[:width], width


def tallied(terms: Terms, ballot: Ballot) -> Tally:
    """Return the round's tally. If it has neither a closing nor an opening, all assigned members count as silent."""
    openings = {seat.member: seat.opening for seat in ballot.seats if seat.opening}
    if ballot.close or openings:
        members, width = counted(terms, ballot)
        return tally(ballot.number, members, openings, terms.agreement.proof, width)
    asked = dict.fromkeys(member for member, _ in ballot.assigned)
    return Tally(
        round=ballot.number, outcome="short", agreed=(), dissented=(), failed=(), silent=tuple(asked)[:COHORT_MAX]
    )


def judged(terms: Terms, ballots: Ballots, pay_commits: bool = False) -> Judgement:
    """Tally the rounds up to the first accepted one, and return the verdict and the amounts owed."""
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
        delivered = ended.outcome == "accepted" and _is_delivered(ballots, ballot, ended)
        if delivered:
            dues += _list_prices(terms, ballot, ended)
            dues += [
                _attempt_fee(terms, seat.member) for seat in ballot.seats if seat.opening and seat.member not in members
            ]
            reputation += [ReputationEvent(member, "agreed") for member in ended.agreed]
            reputation += [ReputationEvent(member, "dissented") for member in ended.dissented]
        else:
            owed = tuple(_list_attempters(ballot, pay_commits))
            dues += [_attempt_fee(terms, member) for member in owed]
            reputation += [ReputationEvent(member, "attempted") for member in owed]
        if ended.outcome == "accepted":
            vote = _get_vote(ballot, ended)
            paid = delivered
            reexecuted = agreement.proof.method == "rerun" and width > 1
            break
    verdict = verdict_of(agreement, terms.agreement_id, tallies, vote, reexecuted)
    return Judgement(verdict, paid, tuple(dues), tuple(reputation))


def _get_vote(ballot: Ballot, ended: Tally) -> Vote | None:
    seat = ballot.seat(ended.agreed[0])
    return vote_of(seat.opening) if seat and seat.opening else None


def _is_delivered(ballots: Ballots, ballot: Ballot, ended: Tally) -> bool:
    agreed = [seat for seat in ballot.seats if seat.member in ended.agreed and seat.opening]
    return any((ballot.number, seat.opening.body.result_digest) in ballots.received for seat in agreed if seat.opening)


def _list_prices(terms: Terms, ballot: Ballot, ended: Tally) -> Iterator[Due]:
    for seat in ballot.seats:
        if seat.member in ended.agreed and seat.opening:
            fuel = seat.opening.body.vote.fuel_bucket
            pay = member_pay(terms.prices[seat.member], fuel, terms.agreement.price_max_micro)
            yield Due(seat.member, pay, "price")


def _list_attempters(ballot: Ballot, pay_commits: bool) -> Iterator[NodeId]:
    for seat in ballot.seats:
        if seat.opening or (pay_commits and seat.signed):
            yield seat.member


def _attempt_fee(terms: Terms, member: NodeId) -> Due:
    return Due(member, attempt_pay(terms.prices[member], terms.agreement.attempt_max_micro), "attempt")


def payments(terms: Terms, dues: Sequence[Due], spend_micro: int, bond_micro: int) -> tuple[Payment, ...]:
    """Return the payments: `dues` in order while `spend_micro` lasts, then a refund of the rest and the bond."""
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
    """Build the settlement for a ruling, with the cause and the date of `like`."""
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
