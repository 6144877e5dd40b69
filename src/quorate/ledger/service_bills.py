"""The rule that pays the members of a service for a bill (docs/adr/0138).

A bill states totals since the service began. The ledger pays only their growth since the previous bill, so members
cannot bill the same work twice. It pays at most the balance and the owner's daily limit. It records the rest as debts
for later bills: if it forgave them, the owner could lower the limit before each bill. An ended service has no later
day, so its members may claim up to the highest limit under which they worked unpaid.
"""

from __future__ import annotations

from collections import Counter

from msgspec.structs import replace

from quorate.hosting.head_chain import enough_signed
from quorate.hosting.money import ServiceUse, costs_of, left_today, spent_today
from quorate.ledger.account_history import movement, noted
from quorate.ledger.expiry import refunded
from quorate.ledger.rate_limits import BILLS, used
from quorate.ledger.rewards import with_fee
from quorate.ledger.rule import Done, Incoming
from quorate.ledger.services import changed, published, with_copies
from quorate.ledger.state import ServiceRow, State, credited
from quorate.ledger.status_codes import Refusal, Status, refuse_if
from quorate.model.service_bill import PostBill, ServiceBill
from quorate.model.units import AMOUNT_MAX, DAY_MS, MINUTE_MS, MicroCredits, Millis, NodeId

DEBTS_MAX = 32
"""The ledger remembers only so many debts of a service, the largest ones."""
LAST_BILL_EARLY_MS = MINUTE_MS
"""A bill is the last one only if it reaches to within this time of the service's end. Otherwise a seat that sides with
the owner could post an old bill as the last, and the ledger would refund money that the members have earned since."""


def post_bill(state: State, call: Incoming[PostBill]) -> Done:
    """Pays a bill that enough seats have signed. After the last bill, the ledger refunds the balance to the owner."""
    bill = call.value.bill
    row = state.services.get(bill.service)
    if row is None or row.is_refunded:
        raise Refusal(Status.UNKNOWN_SERVICE, "it has ended" if row else bill.service.hex()[:16])
    meter = row.record.meter
    refuse_if(bill.number != meter.bills + 1, Status.BILL_OLD, f"the next bill is number {meter.bills + 1}")
    is_behind = bill.count < meter.count or bill.fuel < meter.fuel or bill.minutes < meter.minutes
    refuse_if(is_behind, Status.BILL_OLD, f"{meter.count} messages are billed")
    refuse_if(not enough_signed(row.record, bill, call.value.signatures), Status.BAD_SIGNATURE, "bill")
    if not row.is_live and bill.until_ms >= row.ended_ms - LAST_BILL_EARLY_MS:
        return published(*refunded(*_paid(state, row, bill)))
    state, row = _paid(used(state, BILLS, bill.service), row, bill)
    # The ledger adds read replicas after it has paid, so that it pays none for the time before it joined.
    return published(state, with_copies(state, row, bill.copies, call.block, bill.missing), is_billed=True)


def _paid(state: State, row: ServiceRow, bill: ServiceBill) -> tuple[State, ServiceRow]:
    record, now = row.record, state.time_ms
    until = max(record.meter.until_ms, min(bill.until_ms, row.ended_ms or now))
    due = Counter(dict(row.debts))
    use = ServiceUse(until, bill.fuel, bill.minutes, bill.stored_bytes)
    for member, cost in costs_of(replace(record, seats=(*record.seats, *row.parted)), use).items():
        if member not in bill.missing and member not in row.joined:
            due[member] += cost
    former_micro = 0 if row.is_live else row.former_day_micro - spent_today(record, now)
    shares = _shares(due, min(record.balance_micro, max(left_today(record, now), former_micro)))
    for member, share in sorted(shares.items()):
        moved = movement(state, share, "hosting", other=record.service)
        state = with_fee(noted(credited(state, member, share), member, moved), member, share)
    unpaid = sorted(((min(left, AMOUNT_MAX // DEBTS_MAX), member) for member, left in (due - shares).items()))
    debts, paid = tuple((member, left) for left, member in unpaid[-DEBTS_MAX:]), shares.total()
    meter = replace(
        record.meter,
        bills=bill.number,
        until_ms=Millis(until),
        count=bill.count,
        fuel=bill.fuel,
        minutes=bill.minutes,
        stored_bytes=bill.stored_bytes,
        day=now // DAY_MS,
        day_micro=MicroCredits(spent_today(record, now) + paid),
        owed_micro=MicroCredits(sum(left for _, left in debts)),
    )
    row = changed(row, meter=meter, balance_micro=record.balance_micro - paid)
    # The ledger forgets a former, higher limit only when all work before the record's last change is paid.
    is_settled = not debts and until >= row.time_ms
    return state, replace(row, debts=debts, parted=(), former_day_micro=0 if is_settled else row.former_day_micro)


def _shares(due: Counter[NodeId], most_micro: int) -> Counter[NodeId]:
    """If there is not enough for all, each member gets the same fraction of what it is due."""
    total = due.total()
    return due if total <= most_micro else Counter({member: own * most_micro // total for member, own in due.items()})
