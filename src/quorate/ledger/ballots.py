"""Sorts and checks the evidence of a job: assignments, commitments, round closings and openings (messages 5 to 9 of the
protocol). A *commitment* is the hash of a member's claim about its result, and an *opening* reveals that claim.

`gather_ballots` takes the signed statements and openings that one party posted. It returns `Ballots`, or refuses with
the first status that applies. It first checks each statement alone (agreement, round, signer, drawn member). Then it
checks them together: one round per member, one closing per round, commitments as listed, openings that match. It checks
the signatures last, because they cost most.

`merge_ballots` adds the evidence that another party posted before.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from itertools import pairwise
from typing import TypeAlias

import msgspec

from quorate.cohort.check_evidence import CheckTerms
from quorate.cohort.selection import agreed_order, draw_seed, list_members
from quorate.crypto.digests import body_digest, digest
from quorate.errors import PeerError
from quorate.ledger.status_codes import PRECEDENCE, Refusal, Status, refuse_if
from quorate.market.pricing import NO_METER, Meter
from quorate.model.agreement import Agreement, Roster
from quorate.model.assignment import Assignment, CancelAck
from quorate.model.claim import Commit, DeliveryAck, Opening, RoundAbort, RoundClose
from quorate.model.offer import Prices
from quorate.model.serialization.codec import V, decode
from quorate.model.signing.signed_statements import Signed
from quorate.model.units import Digest, NodeId
from quorate.verify.claims import is_valid_opening
from quorate.verify.methods import method_of, uses_check

Verify: TypeAlias = Callable[[Signed], None]
"""Raises BadSignature or another PeerError unless a registered account of this network has signed the statement."""

Statement: TypeAlias = Assignment | Commit | RoundClose | RoundAbort | DeliveryAck | CancelAck
KINDS: dict[str, type[Statement]] = {
    "assignment": Assignment,
    "commit": Commit,
    "round_close": RoundClose,
    "round_abort": RoundAbort,
    "delivery_ack": DeliveryAck,
    "cancel_ack": CancelAck,
}
OF_MEMBERS = (Commit, CancelAck)  # the statements that a member signs; the requester's node signs the others


class JudgedTerms(msgspec.Struct, frozen=True):
    """An agreement with everything needed to judge it.

    `members` are the providers that may be assigned, in draw order, and `prices` are from their offers. `proved` has
    the commitments of claims that the ledger itself has verified, and `refuted` the members with a claim that it has
    disproved. `proved` does not name members, because a member can sign many claims. Only a job with the proof
    `confirm` has a `check`.
    """

    agreement: Agreement
    agreement_id: Digest
    members: tuple[NodeId, ...]
    prices: Mapping[NodeId, Prices]
    meter: Meter = NO_METER
    proved: tuple[Digest, ...] = ()
    refuted: tuple[NodeId, ...] = ()
    check: CheckTerms | msgspec.UnsetType = msgspec.UNSET


def build_terms(
    agreement: Agreement,
    agreement_id: Digest,
    pool: Roster | CheckTerms,
    prices: Mapping[NodeId, Prices],
    beacon: bytes,
    meter: Meter,
) -> JudgedTerms:
    """Draw the providers of a job, and return them with the terms by which their work is judged and paid.

    `pool` lists the candidates, `beacon` is the random value for the draw, and `meter` defines how usage is billed.
    For a check, `prices` may lack the providers that were not asked.
    """
    roster, check = (pool.roster, pool) if isinstance(pool, CheckTerms) else (pool, msgspec.UNSET)
    order = agreed_order(roster, agreement, draw_seed(agreement_id, beacon))
    members = list_members(order, agreement)
    return JudgedTerms(
        agreement=agreement,
        agreement_id=agreement_id,
        members=members,
        prices={member: prices[member] for member in members if not check or member in prices},
        meter=meter,
        check=check,
    )


class Seat(msgspec.Struct, frozen=True):
    """The record of one member's commitment in a round.

    `signed`: its own signature is on the ledger. `at_stake`: it committed in a ledger window, so it loses its bond if
    it does not open, and its `sealed_opening` is kept. `delivered`: its encrypted result was posted.
    """

    member: NodeId
    commitment: bytes
    assignment: bytes
    signed: bool = False
    at_stake: bool = False
    opening: Opening | None = None
    delivered: bool = False
    sealed_opening: bytes = b""


class Ballot(msgspec.Struct, frozen=True):
    """The evidence of one round. `assigned` is in the order of the evidence, and `seats` in draw order. `void` means
    that the closing statements contradict each other or a member's own commitment, so none of them counts."""

    number: int
    close: RoundClose | None = None
    assigned: tuple[tuple[NodeId, Digest], ...] = ()
    seats: tuple[Seat, ...] = ()
    void: bool = False

    def seat(self, member: NodeId) -> Seat | None:
        """Return the record of the member's commitment in this round, or None if it has not committed."""
        return next((seat for seat in self.seats if seat.member == member), None)


class Ballots(msgspec.Struct, frozen=True):
    """The evidence of all rounds. `received` has the results that the requester's node acknowledged. After a
    cancellation, `excused` members declared that they never started, and `started` ones were assigned and declared that
    they did."""

    rounds: tuple[Ballot, ...] = ()
    received: frozenset[tuple[int, Digest]] = frozenset()
    excused: frozenset[NodeId] = frozenset()
    started: frozenset[NodeId] = frozenset()

    def round(self, number: int) -> Ballot | None:
        """Return the evidence for round `number` of a job, counted from 1, or None if there is none."""
        return next((ballot for ballot in self.rounds if ballot.number == number), None)


NOTHING = Ballots()


def gather_ballots(
    terms: JudgedTerms, evidence: Sequence[Signed], openings: Sequence[Opening], verify: Verify
) -> Ballots:
    """Check the evidence that one party posted about a job, and return it sorted into rounds. Raises Refusal."""
    statements = [read_statement(signed, KINDS) for signed in evidence]
    _check_statements(terms, evidence, statements, openings)
    draft = _Draft(terms)
    draft.seat_members(statements)
    draft.close_rounds(statements)
    draft.assign(evidence, statements)
    draft.commit(statements)
    draft.open(openings)
    check_signatures(evidence, verify)
    return draft.finished(statements)


def check_signatures(evidence: Iterable[Signed], verify: Verify) -> None:
    """Raise Refusal unless every statement has a valid signature of a registered account."""
    for signed in evidence:
        try:
            verify(signed)
        except PeerError as error:
            raise Refusal(Status.BAD_SIGNATURE, f"{signed.noun}: {error.field}") from None


def read_statement(signed: Signed, kinds: Mapping[str, type[V]]) -> V:
    """Decode a quoted statement without verifying its signature. `kinds` maps the allowed type tags to their classes.
    Raise Refusal for another tag or malformed bytes."""
    kind = kinds.get(signed.noun)
    if kind is None:
        raise Refusal(Status.MALFORMED, signed.noun)
    try:
        return decode(signed.body, kind)
    except PeerError as error:
        raise Refusal(Status.MALFORMED, f"{signed.noun}: {error.field}") from None


def _check_statements(
    terms: JudgedTerms, evidence: Sequence[Signed], statements: Sequence[Statement], openings: Sequence[Opening]
) -> None:
    """Check that each statement and opening names the right agreement, round, signer and member.

    `statements` are the decoded `evidence`. Raise Refusal with the error status of the highest precedence.
    """
    members = frozenset(terms.members)
    found = [
        _find_statement_error(terms, members, item, signed.signer)
        for signed, item in zip(evidence, statements, strict=True)
    ]
    found += [_find_statement_error(terms, members, opening, opening.member) for opening in openings]
    statuses = [error for error in found if error is not None]
    if statuses:
        raise Refusal(min(statuses, key=PRECEDENCE.__getitem__))


def _find_statement_error(
    terms: JudgedTerms, members: frozenset[NodeId], item: Statement | Opening, signer: NodeId
) -> Status | None:
    """Return the status with which to refuse one statement or opening, or None if its agreement, round and `signer` are
    right and it names only the drawn `members`."""
    if item.agreement != terms.agreement_id or item.network != terms.agreement.network:
        return Status.WRONG_AGREEMENT
    if not 1 <= getattr(item, "round", 1) <= terms.agreement.rounds:
        return Status.ROUND_OUT_OF_RANGE
    named = item.members if isinstance(item, RoundClose) else (getattr(item, "member", None),)
    # A member signs only for itself, and only the requester's node assigns, closes and acknowledges. An opening has no
    # signature: it is checked against its commitment.
    if isinstance(item, OF_MEMBERS):
        if signer != item.member:
            return Status.WRONG_SIGNER
    elif not isinstance(item, Opening) and signer != terms.agreement.node:
        return Status.WRONG_SIGNER
    return None if all(member is None or member in members for member in named) else Status.NOT_DRAWN


class _Draft:
    """Ballots that are still being put together. Used only inside `gather_ballots`."""

    def __init__(self, terms: JudgedTerms) -> None:
        self._terms = terms
        self._place = {member: place for place, member in enumerate(terms.members)}
        self._round_of: dict[NodeId, int] = {}
        self._closes: dict[int, RoundClose] = {}
        self._ended: set[int] = set()
        self._assigned: dict[int, dict[tuple[NodeId, Digest], None]] = {}
        self._seats: dict[int, dict[NodeId, Seat]] = {}

    def seat_members(self, statements: Sequence[Statement]) -> None:
        """Record the round in which each member committed. Raise Refusal if one committed in two rounds (R7)."""
        for item in statements:
            if isinstance(item, Commit):
                self._bind_to_round(item.member, item.round)
            elif isinstance(item, RoundClose):
                for member in item.members:
                    self._bind_to_round(member, item.round)
        if check := self._terms.check:
            operators = set(map(check.operators.get, self._round_of))
            refuse_if(len(operators) < len(self._round_of), Status.FORMER_MEMBER, "two machines of one operator")

    def _bind_to_round(self, member: NodeId, number: int) -> None:
        """Record that `member` committed in round `number`. Raise Refusal if it did so in another round."""
        refuse_if(self._round_of.setdefault(member, number) != number, Status.FORMER_MEMBER, shorten_id(member))

    def close_rounds(self, statements: Sequence[Statement]) -> None:
        """Record which rounds were closed or aborted. Raise Refusal for a malformed or conflicting closing."""
        closes = [item for item in statements if isinstance(item, RoundClose)]
        for close in closes:
            check_close_shape(self._terms, self._place, close)
        for close in closes:
            check_audit_seed(self._terms, close)
        for close in closes:
            refuse_if(
                self._closes.setdefault(close.round, close) != close, Status.CLOSE_CONFLICT, f"round {close.round}"
            )
        aborted = {item.round for item in statements if isinstance(item, RoundAbort)}
        refuse_if(bool(aborted & self._closes.keys()), Status.CLOSE_CONFLICT, "closed and aborted")
        self._ended = aborted | self._closes.keys()

    def assign(self, evidence: Sequence[Signed], statements: Sequence[Statement]) -> None:
        """Record the assignments of each round. `statements` are the decoded `evidence`. Raise Refusal for a commitment
        that names none of its member's posted assignments."""
        for signed, item in zip(evidence, statements, strict=True):
            if isinstance(item, Assignment):
                given = self._assigned.setdefault(item.round, {})
                given[item.member, body_digest("assignment", signed.body)] = None
        for item in statements:
            if isinstance(item, Commit):
                given = self._assigned.get(item.round, {})
                known = {assignment for member, assignment in given if member == item.member}
                refuse_if(
                    bool(known) and item.assignment not in known, Status.ASSIGNMENT_MISMATCH, shorten_id(item.member)
                )

    def commit(self, statements: Sequence[Statement]) -> None:
        """Record each member's commitment. Raise Refusal if it differs from the one that the closing lists."""
        for close in self._closes.values():
            listed = zip(close.members, close.commits, strict=True)
            self._seats[close.round] = {member: Seat(member, commitment, b"") for member, commitment in listed}
        for item in statements:
            if isinstance(item, Commit):
                seats = self._seats.setdefault(item.round, {})
                seat = seats.get(item.member) or Seat(item.member, item.commit, item.assignment)
                same = seat.commitment == item.commit and seat.assignment in (b"", item.assignment)
                refuse_if(not same, Status.COMMIT_MISMATCH, shorten_id(item.member))
                seats[item.member] = msgspec.structs.replace(seat, assignment=item.assignment, signed=True)

    def open(self, openings: Sequence[Opening]) -> None:
        """Attach each opening to its member's commitment. Raise Refusal if there is none, or it does not match."""
        for opening in openings:
            listed = opening.member in self._seats.get(opening.round, {})
            refuse_if(not listed, Status.OPENING_UNLISTED, shorten_id(opening.member))
        for opening in openings:
            seats = self._seats[opening.round]
            seats[opening.member] = attach_opening(seats[opening.member], opening, self._terms.agreement)

    def finished(self, statements: Sequence[Statement]) -> Ballots:
        """Return the collected evidence, with the acknowledgements of deliveries and cancellations in `statements`."""
        numbers = sorted({*self._ended, *self._assigned, *self._seats})
        rounds = tuple(
            Ballot(
                number=number,
                close=self._closes.get(number),
                assigned=tuple(self._assigned.get(number, ())),
                seats=sort_by_draw(self._terms, self._seats.get(number, {}).values()),
            )
            for number in numbers
        )
        received = frozenset((item.round, item.result_digest) for item in statements if isinstance(item, DeliveryAck))
        has_started = {item.member: item.started for item in statements if isinstance(item, CancelAck)}
        assigned = {member for given in self._assigned.values() for member, _ in given}
        excused = frozenset(member for member, started in has_started.items() if not started)
        started = frozenset(member for member in assigned if has_started.get(member))
        return Ballots(rounds=rounds, received=received, excused=excused, started=started)


def shorten_id(member: NodeId) -> str:
    """Return the first 16 hex digits of a member's id, for the detail of a refusal."""
    return member.hex()[:16]


def sort_by_draw(terms: JudgedTerms, seats: Iterable[Seat]) -> tuple[Seat, ...]:
    """Return the providers' commitment records (`seats`) in the order in which the providers were drawn for the job."""
    return tuple(sorted(seats, key=lambda seat: terms.members.index(seat.member)))


def attach_opening(seat: Seat, opening: Opening, terms: Agreement) -> Seat:
    """Return the commitment record `seat` with its opening added. Raise Refusal if the opening does not match.

    This also rejects a copied vote, because a commitment covers the member and its assignment.
    """
    is_same_assignment = seat.assignment in (b"", opening.assignment)
    is_valid = is_same_assignment and is_valid_opening(opening, seat.commitment, terms)
    refuse_if(not is_valid, Status.OPENING_MISMATCH, shorten_id(seat.member))
    return msgspec.structs.replace(seat, opening=opening, assignment=opening.assignment)


def check_close_shape(terms: JudgedTerms, place: Mapping[NodeId, int], close: RoundClose) -> None:
    """Raise Refusal unless a round's closing lists an allowed number of members, each once, with its commitment and in
    draw order. `place` maps each member to its position in the draw."""
    members = close.members
    proof = terms.agreement.proof
    refuse_if(uses_check(proof), Status.CLOSE_MALFORMED, "a check has no closing")
    where = [place[member] for member in members]
    shaped = len(members) == len(close.commits) > 0 and all(low < high for low, high in pairwise(where))
    refuse_if(not shaped, Status.CLOSE_MALFORMED, "members and commitments, each once, in draw order")
    width = method_of(proof).width(close.round, close.audit_seed, close.commits[0])
    least = method_of(proof).needed(width)
    refuse_if(
        not least <= len(members) <= width, Status.CLOSE_MALFORMED, f"{len(members)} members of {least} to {width}"
    )


def check_audit_seed(terms: JudgedTerms, close: RoundClose) -> None:
    """Raise Refusal unless a round's closing reveals the random seed whose hash is in the agreement. The seed selects
    spot checks by re-execution, so this applies only to proof methods that have them (R13)."""
    if method_of(terms.agreement.proof).may_reexecute:
        opens = digest("audit-seed", close.audit_seed) == terms.agreement.audit_commitment
        refuse_if(not opens, Status.AUDIT_SEED_WRONG, f"round {close.round}")


def merge_ballots(terms: JudgedTerms, base: Ballots, own: Ballots) -> Ballots:
    """Combine the evidence about a job that is on the ledger (`base`) with what one party adds (`own`). Raise Refusal
    if a member has signed two different commitments (hashes of its result).

    A member's signed commitment counts more than a closing. A closing is void if it lists another commitment for the
    member, or if another closing of the round contradicts it. So the requester's node cannot exclude a member's
    commitment.
    """
    _refuse_second_commitment(base, own)
    numbers = sorted({ballot.number for ballot in (*base.rounds, *own.rounds)})
    signed = {
        seat.member: (ballot.number, seat)
        for ballot in (*base.rounds, *own.rounds)
        for seat in ballot.seats
        if seat.signed
    }
    rounds = tuple(_merge_round(terms, number, (base.round(number), own.round(number)), signed) for number in numbers)
    started = base.started | own.started
    return Ballots(
        rounds=rounds, received=base.received | own.received, excused=base.excused | own.excused, started=started
    )


def _refuse_second_commitment(base: Ballots, own: Ballots) -> None:
    """Raise Refusal if a member signed two different commitments for one job, or committed in two rounds.

    `base` is the evidence that is already on the ledger, and `own` the newly posted evidence.
    """
    known = {seat.member: (ballot.number, seat) for ballot in base.rounds for seat in ballot.seats if seat.signed}
    for ballot in own.rounds:
        for seat in ballot.seats:
            number, before = known.get(seat.member, (ballot.number, seat)) if seat.signed else (ballot.number, seat)
            refuse_if(number != ballot.number, Status.FORMER_MEMBER, shorten_id(seat.member))
            same = (before.commitment, before.assignment) == (seat.commitment, seat.assignment)
            refuse_if(not same, Status.COMMIT_MISMATCH, shorten_id(seat.member))


def _merge_round(
    terms: JudgedTerms, number: int, parts: tuple[Ballot | None, ...], signed: Mapping[NodeId, tuple[int, Seat]]
) -> Ballot:
    """Merge two parties' evidence (`parts`) for round `number`. A closing that is contradicted becomes void. `signed`
    maps each member to the round and the commitment that it signed itself."""
    views = [part for part in parts if part is not None]
    closes = [part.close for part in views if part.close]
    is_contradicted = any(_is_contradicted(close, signed) for close in closes) or any(
        close != closes[0] for close in closes
    )
    void = is_contradicted or any(part.void for part in views)
    seats: dict[NodeId, Seat] = {}
    for part in views:
        for seat in part.seats:
            known = seats.get(seat.member)
            seats[seat.member] = _merge_seats(known, seat) if known else seat
    # A commitment that only the requester's node has listed is dropped if the closing is void, or if the member has
    # signed a commitment itself.
    kept = (seat for seat in seats.values() if seat.signed or (seat.member not in signed and not void))
    assigned = tuple(dict.fromkeys(pair for part in views for pair in part.assigned))
    return Ballot(
        number=number,
        close=None if void or not closes else closes[0],
        assigned=assigned,
        seats=sort_by_draw(terms, kept),
        void=void,
    )


def _is_contradicted(close: RoundClose, signed: Mapping[NodeId, tuple[int, Seat]]) -> bool:
    """Return whether a closing lists a member with another round or commitment than its own in `signed`."""
    listed = zip(close.members, close.commits, strict=True)
    pairs = ((signed[member], commitment) for member, commitment in listed if member in signed)
    return any(number != close.round or seat.commitment != commitment for (number, seat), commitment in pairs)


def _merge_seats(first: Seat, second: Seat) -> Seat:
    """Merge two records of one member's commitment. Prefer the signed or opened one, and keep the other's flags."""
    best = second if (second.signed, second.opening is not None) > (first.signed, first.opening is not None) else first
    return msgspec.structs.replace(
        best,
        at_stake=first.at_stake or second.at_stake,
        sealed_opening=first.sealed_opening or second.sealed_opening,
        delivered=first.delivered or second.delivered,
        opening=best.opening or (first.opening if first.commitment == second.commitment else None),
    )
