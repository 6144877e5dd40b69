"""Services on the ledger: who owns them, who hosts them, and who leads (docs/adr/services.md).

    OpenService ──▶ running ◀──ChangeService──▶ stopped ──ChangeService, or 30 days──▶ ended ──the last bill──▶ refund

In a service's record, `seats` are its voting replicas and `copies` its read replicas. Each change of a record logs one
`ServiceChanged`. `ledger.hosting.service_bills` pays the members, and `ledger.expiry` ends a service that has been
unpaid or stopped for too long. Each rule returns the new state with the events to log, or raises Refusal.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

import msgspec

from quorate.crypto.digests import digest
from quorate.hosting.head_chain import build_first_head, compute_milestone
from quorate.hosting.money import can_work, update_idle_time
from quorate.hosting.view_change import compute_takeover, is_valid_view_change_vote
from quorate.ledger.account_history import build_movement, record_movement
from quorate.ledger.accounts import check_expiry
from quorate.ledger.hosting.service_hosts import (
    RESERVE_MAX,
    draw_seats,
    list_newcomers,
    order_by_region,
    order_by_reserve,
)
from quorate.ledger.hosting.service_payouts import pay_service_members
from quorate.ledger.rate_limits import MOVES, TERMS, consume_quota
from quorate.ledger.reputation import update_scores, withdraw_unbacked_offers
from quorate.ledger.rule import BlockContext, Done, Incoming
from quorate.ledger.stakes import confiscate_stake
from quorate.ledger.state import ServiceRow, State, credit_account, replace, with_service
from quorate.ledger.status_codes import Refusal, Status, refuse_if
from quorate.model.history.ledger_events import Slashed
from quorate.model.serialization.codec import Value
from quorate.model.services.service import (
    NAME_RULE,
    NO_BILLS,
    SERVICES_MAX,
    AskServices,
    ChangeService,
    NameLeader,
    OpenService,
    ServiceChanged,
    ServiceRecord,
    ServiceTerms,
    is_service_name,
)
from quorate.model.services.service_slot import SEATS_MAX
from quorate.model.settlement import Payment, ReputationEvent
from quorate.model.units import DIGEST_BYTES, Digest, MicroCredits, Millis, NodeId


def service_id(owner: NodeId, transaction: Digest) -> Digest:
    """Return the id of the service that a transaction opens. The transaction expires before the ledger forgets it, so
    no id is opened twice."""
    return digest("service", owner, transaction)


def open_service(state: State, call: Incoming[OpenService]) -> Done:
    """Check a request for a new service, and create the service now or schedule its draw for the next block."""
    value = call.value
    key = call.signer + call.id
    refuse_if(value.members not in (1, SEATS_MAX), Status.MALFORMED, f"members: {SEATS_MAX} or 1")
    _check_terms(state, value.terms)
    refuse_if(not is_service_name(value.name), Status.NAME_INVALID, NAME_RULE)
    refuse_if(value.amount_micro == 0, Status.AMOUNT_ZERO)
    check_expiry(call.value.expires_ms, call.block)
    done = create_service(state, key, value, call.block)
    if not state.draws_in_next_block:
        return Done(consume_quota(done.state, MOVES, call.signer), done.events)
    # This block only checks that the service can be opened. The next block draws its members.
    return Done(
        replace(consume_quota(state, MOVES, call.signer), undrawn_services=state.undrawn_services.put(key, value))
    )


def create_service(state: State, key: bytes, value: OpenService, block: BlockContext) -> Done:
    """Draw the members of a new service with the entropy of `block`, and fund it from the owner's balance.

    `key` is the signer followed by the id of the transaction.
    """
    owner = NodeId(key[:DIGEST_BYTES])
    service = service_id(owner, Digest(key[DIGEST_BYTES:]))
    refuse_if(value.name in state.service_names, Status.NAME_TAKEN, value.name)
    seats = draw_seats(state, owner, value, digest("service draw", block.entropy32, service))
    owned = sum(row.is_live and row.record.owner == owner for row in state.services.values())
    refuse_if(owned >= SERVICES_MAX, Status.TOO_MANY_SERVICES, str(SERVICES_MAX))
    others = seats[value.members :]
    record = ServiceRecord(
        service=service,
        revision=0,
        name=value.name,
        owner=owner,
        owner_keys=state.accounts[owner].bundle,
        nonce=value.nonce,
        key_check=value.key_check,
        needs=value.needs,
        terms=value.terms,
        seats=tuple(seats[: value.members]),
        copies=tuple(order_by_region(state, seats[: value.members], others)[: value.terms.copies_min]),
        term=1,
        leader=seats[0].member,
        start=compute_milestone(build_first_head(service)),
        first=None,
        status="running",
        balance_micro=value.amount_micro,
        meter=msgspec.structs.replace(NO_BILLS, until_ms=Millis(block.time_ms)),
    )
    state = replace(
        _debit_owner(state, record, value.amount_micro), service_names=state.service_names.put(value.name, service)
    )
    return publish_service(state, ServiceRow(record, tuple(seat.operator for seat in others[:RESERVE_MAX])))


def change_service(state: State, call: Incoming[ChangeService]) -> Done:
    """Apply the owner's deposit, new terms or new status to a service."""
    value = call.value
    if value.terms:
        _check_terms(state, value.terms)
    row = require_live_service(state, value.service)
    record = row.record
    refuse_if(call.signer != record.owner, Status.NOT_AUTHORISED)
    check_expiry(call.value.expires_ms, call.block)
    state = consume_quota(_debit_owner(state, record, value.amount_micro), MOVES, call.signer)
    balance = record.balance_micro + value.amount_micro
    row = msgspec.structs.replace(row, former_day_micro=max(row.former_day_micro, record.terms.spend_day_micro))
    row = update_record(
        row, terms=value.terms or record.terms, status=value.status or record.status, balance_micro=balance
    )
    if not row.is_live:
        state = replace(state, service_names=state.service_names.without(record.name))
    elif state.rules.enforces_rent and record.meter.idle_ms:
        # If the countdown to the service's end runs (`idle_ms`), pay its debts now. Otherwise raising the daily limit,
        # and lowering it before the next bill, would restart the countdown for free.
        state, row = pay_service_members(state, row, {})
    return publish_service(state, adjust_read_replicas(state, row, len(record.copies), call.block))


def name_leader(state: State, call: Incoming[NameLeader]) -> Done:
    """Start the next leadership term of a service, if enough of its hosts have voted to end the current one.

    A leader that is `caught` signing conflicting blocks loses its bond, and one of the `heirs` leads next. Anybody may
    post the view-change votes (`vows`). Usually several members do, and all but the first get the status `TERM_OVER`.
    """
    votes = call.value.vows
    refuse_if(len({vote.by.member for vote in votes}) < len(votes), Status.MALFORMED, "vows: two of one member")
    row = require_live_service(state, call.value.service)
    record = row.record
    refuse_if(any(vote.vow.term != record.term for vote in votes), Status.TERM_OVER, f"it is term {record.term}")
    refuse_if(not all(is_valid_view_change_vote(record, vote) for vote in votes), Status.BAD_SIGNATURE, "vows")
    takeover = compute_takeover(record, votes)
    if takeover is None:
        raise Refusal(Status.UNDECIDED, f"{record.needed} vows must count")
    state = consume_quota(state, TERMS, record.service)
    willing = {vote.by.member for vote in votes if vote.vow.without == vote.by.member and not takeover.caught}
    row = _substitute_member(state, row, takeover.leaving, willing, call.block)
    heirs = [member for member in takeover.heirs if row.record.seat_of(member)]
    leader = min(heirs, key=lambda member: member == takeover.leaving or state.accounts[member].removed)
    done = publish_service(
        state, update_record(row, term=record.term + 1, leader=leader, start=takeover.start, first=takeover.first)
    )
    return _slash_leader(done, record) if takeover.caught else done


def _substitute_member(
    state: State, row: ServiceRow, unwanted: NodeId | None, willing: set[NodeId], block: BlockContext
) -> ServiceRow:
    """Return the service's row with the `unwanted` host, or else one that was removed from the network, replaced if a
    substitute is available. `block` supplies randomness.

    At most one voting replica changes per term, so that the others can pass on the state. A sole replica never changes.
    A member in `willing` leaves by its own choice, and is still paid by the next bill.
    """
    record = row.record
    removed = (seat.member for seat in record.seats if state.accounts[seat.member].removed)
    leaving = unwanted or next(removed, None)
    if leaving is None or len(record.seats) == 1:
        return row
    copies = (seat for seat in record.copies if _has_valid_offer(state, seat.member))
    newcomers = list_newcomers(state, row, block, for_substitute=True)
    # A read replica already has the state. But if an unverified region may have won it that place, it gets no priority
    # for a voting seat.
    candidates = order_by_reserve(row, [*newcomers, *copies]) if state.rules.spreads_replicas else [*copies, *newcomers]
    if not candidates:
        return row
    new = candidates[0]
    seats = tuple(new if seat.member == leaving else seat for seat in record.seats)
    row = update_record(row, seats=seats, copies=tuple(seat for seat in record.copies if seat != new))
    parted = (seat for seat in record.seats if seat.member == leaving and leaving in willing - set(row.joined))
    return msgspec.structs.replace(
        row,
        reserve=tuple(operator for operator in row.reserve if operator != new.operator),
        joined=(*row.joined, new.member),
        parted=(*row.parted, *parted),
    )


def _has_valid_offer(state: State, member: NodeId) -> bool:
    """Return whether the member has an offer that has not expired."""
    return any(state.offers[key].expires_ms > state.time_ms for key in state.accounts[member].offers)


def _slash_leader(done: Done, record: ServiceRecord) -> Done:
    """Punish a service's leader for signing two conflicting blocks: pay its bond to the owner, and reset its score.

    This extends the state and events in `done`. The leader's term is over, so the evidence cannot be used again.
    """
    offender = record.leader
    owner = record.owner
    state, lost = confiscate_stake(done.state, offender, most_micro=done.state.genesis.bond_micro)
    state = record_movement(
        credit_account(state, owner, lost), owner, build_movement(state, lost, "bond", other=offender)
    )
    state = record_movement(state, offender, build_movement(state, -lost, "equivocated"))
    reputation = (ReputationEvent(offender, "equivocated"),)
    payments = (
        (Payment(source=offender, account=owner, amount_micro=MicroCredits(lost), reason="slash"),) if lost else ()
    )
    event = Slashed(
        network=state.network,
        agreement=record.service,
        offender=offender,
        payments=payments,
        reputation=reputation,
        height=state.height,
        time_ms=Millis(state.time_ms),
    )
    return Done(withdraw_unbacked_offers(update_scores(state, reputation), offender), (*done.events, event))


def adjust_read_replicas(
    state: State, row: ServiceRow, wanted: int, block: BlockContext, missing: Iterable[NodeId] = ()
) -> ServiceRow:
    """Return the service with `wanted` read replicas, within its terms and as far as providers are available.

    The newest are dropped first. A replica that was `missing` or no longer has an offer is replaced. A service that
    cannot work has none.
    """
    record = row.record
    gone = set(missing)
    if not row.is_live:
        return row  # keep the replicas, so that the last bill pays them
    count = min(max(wanted, record.terms.copies_min), record.terms.copies_max) if can_work(record, state.time_ms) else 0
    copies = [seat for seat in record.copies if seat.member not in gone and _has_valid_offer(state, seat.member)]
    if len(copies) < count:
        copies += order_by_region(state, [*record.seats, *copies], list_newcomers(state, row, block))
    return update_record(row, copies=tuple(copies[:count]))


def publish_owner_keys(state: State, owner: NodeId) -> Done:
    """Publish the current keys of `owner` to the members of all its services."""
    keys = state.accounts[owner].bundle
    events = list[Value]()
    for service in sorted(key for key, row in state.services.items() if row.is_live and row.record.owner == owner):
        state, new_events = publish_service(state, update_record(state.services[service], owner_keys=keys))
        events += new_events
    return Done(state, tuple(events))


def require_live_service(state: State, service: Digest) -> ServiceRow:
    """Return the row of a service. Raise Refusal if it is unknown or has ended."""
    row = state.services.get(service)
    if row is None or not row.is_live:
        raise Refusal(Status.UNKNOWN_SERVICE, "it has ended" if row else service.hex()[:16])
    return row


def update_record(row: ServiceRow, **changes: Any) -> ServiceRow:
    """Return the row with the given fields of its record replaced."""
    return msgspec.structs.replace(row, record=msgspec.structs.replace(row.record, **changes))


def publish_service(state: State, row: ServiceRow, *, is_billed: bool = False) -> Done:
    """Store a service's changed row as its next revision, and announce it with an event. `is_billed` means that a bill
    was just paid, which clears the list of hosts that joined since the last one."""
    before = state.services.get(row.record.service)
    now = Millis(state.time_ms)
    record = msgspec.structs.replace(update_idle_time(row.record, now, state.rules), revision=row.record.revision + 1)
    known = set(before.record.members if before else record.members) - set(row.joined)
    joined = () if is_billed else tuple(member for member in record.members if member not in known)
    ended_ms = 0 if row.is_live else row.ended_ms or now
    row = msgspec.structs.replace(
        row, record=record, joined=joined, ended_ms=ended_ms, height=state.height, time_ms=now
    )
    return Done(with_service(state, row), (build_service_event(state, row),))


def build_service_event(state: State, row: ServiceRow) -> ServiceChanged:
    """Return the ledger event that announces the current record of a web service."""
    return ServiceChanged(network=state.network, record=row.record, height=row.height, time_ms=Millis(row.time_ms))


def record_event_positions(state: State, events: Iterable[Value], first: int) -> State:
    """Record the log index of each event that changes a web service, so that the ledger can prove it again. `first` is
    the log index of the first of `events`.
    """
    for place, event in enumerate(events, first):
        if isinstance(event, ServiceChanged):
            state = with_service(state, msgspec.structs.replace(state.services[event.record.service], place=place))
    return state


def find_services(state: State, request: AskServices) -> list[ServiceRow]:
    """Return the services that a request selects by id, name or account. Ended services come last."""
    if request.service or request.name:
        key = request.service or state.service_names.get(request.name)
        return [row] if key and (row := state.services.get(key)) else []
    rows = (row for row in state.services.values() if request.account in (row.record.owner, *row.record.members))
    return sorted(rows, key=lambda row: (not row.is_live, row.record.name, row.record.service))[:SERVICES_MAX]


def _check_terms(state: State, terms: ServiceTerms) -> None:
    """Raise Refusal for an unknown gateway, an invalid domain, or a minimum of read replicas above the maximum."""
    are_members = all((account := state.accounts.get(gateway)) and account.name for gateway in terms.gateways)
    refuse_if(not are_members, Status.MALFORMED, "gateways: one was never a member of this network")
    refuse_if(terms.copies_min > terms.copies_max, Status.MALFORMED, "copies_min is above copies_max")
    is_host = (all(map(is_service_name, domain.split("."))) for domain in terms.domains)
    refuse_if(not all(is_host), Status.MALFORMED, "domains: host names in lower case, such as shop.example")


def _debit_owner(state: State, record: ServiceRecord, amount_micro: int) -> State:
    """Take `amount_micro` from the owner's balance, or raise Refusal. The caller adds it to the service."""
    balance = state.accounts[record.owner].balance_micro
    refuse_if(balance < amount_micro, Status.BALANCE_TOO_LOW, f"{balance} micro-credits of {amount_micro}")
    moved = build_movement(state, -amount_micro, "service", other=record.service)
    return record_movement(credit_account(state, record.owner, -amount_micro), record.owner, moved)
