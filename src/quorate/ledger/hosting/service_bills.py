"""The rule that pays the members of a service for a bill (docs/adr/services.md).

A bill states totals since the service began. The ledger pays only their growth since the previous bill, so members
cannot bill the same work twice. It pays at most the balance and the owner's daily limit. It records the rest as debts
for later bills: if it forgave them, the owner could lower the limit before each bill. An ended service has no later
day, so its members may claim up to the highest limit under which they worked unpaid.
"""

from __future__ import annotations

from msgspec.structs import replace

from quorate.hosting.head_chain import has_signature_quorum
from quorate.hosting.money import ServiceUse, compute_costs
from quorate.ledger.expiry import refund_service
from quorate.ledger.hosting.service_payouts import pay_service_members
from quorate.ledger.hosting.services import adjust_read_replicas, publish_service, update_record
from quorate.ledger.rate_limits import BILLS, consume_quota
from quorate.ledger.rule import Done, Incoming
from quorate.ledger.state import ServiceRow, State
from quorate.ledger.status_codes import Refusal, Status, refuse_if
from quorate.model.services.service_bill import PostBill, ServiceBill
from quorate.model.units import MINUTE_MS, Millis, NodeId

LAST_BILL_EARLY_MS = MINUTE_MS
"""A bill counts as the last only if its period ends at most this long before the service did. Otherwise a member that
colludes with the owner could post an old bill as the last, and the ledger would refund money earned since then."""


def post_bill(state: State, call: Incoming[PostBill]) -> Done:
    """Pay the hosts of a service for a usage bill that enough of them have signed. After the last bill of an ended
    service, refund its balance to the owner. Raises Refusal."""
    bill = call.value.bill
    row = state.services.get(bill.service)
    if row is None or row.is_refunded:
        raise Refusal(Status.UNKNOWN_SERVICE, "it has ended" if row else bill.service.hex()[:16])
    meter = row.record.meter
    refuse_if(bill.number != meter.bills + 1, Status.BILL_OLD, f"the next bill is number {meter.bills + 1}")
    is_behind = bill.count < meter.count or bill.fuel < meter.fuel or bill.minutes < meter.minutes
    refuse_if(is_behind, Status.BILL_OLD, f"{meter.count} messages are billed")
    refuse_if(not has_signature_quorum(row.record, bill, call.value.signatures), Status.BAD_SIGNATURE, "bill")
    if not row.is_live and bill.until_ms >= row.ended_ms - LAST_BILL_EARLY_MS:
        state, row = _pay_bill(state, row, bill)
        state, row = refund_service(state, row)
        return publish_service(state, row)
    state, row = _pay_bill(consume_quota(state, BILLS, bill.service), row, bill)
    # Read replicas (`copies`) are added after the payment, so that none is paid for the time before it joined.
    return publish_service(
        state, adjust_read_replicas(state, row, bill.copies, call.block, bill.missing), is_billed=True
    )


def _pay_bill(state: State, row: ServiceRow, bill: ServiceBill) -> tuple[State, ServiceRow]:
    """Pay the hosts for the usage since the previous bill. Return the state and the row, which the caller stores.

    Hosts that have `joined` since that bill get nothing, and those that left by choice (`parted`) get their part.
    """
    record = row.record
    now = state.time_ms
    # Members cannot bill for the future, or for the time after the service ended.
    until = max(record.meter.until_ms, min(bill.until_ms, row.ended_ms or now))
    earned: dict[NodeId, int] = {}
    use = ServiceUse(until_ms=until, fuel=bill.fuel, minutes=bill.minutes, stored_bytes=bill.stored_bytes)
    for member, cost in compute_costs(replace(record, seats=(*record.seats, *row.parted)), use).items():
        if member not in bill.missing and member not in row.joined:
            earned[member] = cost
    state, row = pay_service_members(state, row, earned)
    meter = replace(
        row.record.meter,
        bills=bill.number,
        until_ms=Millis(until),
        count=bill.count,
        fuel=bill.fuel,
        minutes=bill.minutes,
        stored_bytes=bill.stored_bytes,
    )
    row = update_record(row, meter=meter)
    # The ledger forgets a former, higher limit only when all work before the record's last change is paid.
    is_settled = not row.debts and until >= row.time_ms
    return state, replace(row, parted=(), former_day_micro=0 if is_settled else row.former_day_micro)
