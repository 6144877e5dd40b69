"""The costs and spending limits of a service (docs/adr/services.md). The ledger and the members use this same code.

A voting member (`seats`) is paid for each minute in which it handles a message, for fuel, and for storage (*rent*). A
read replica (`copies`) is paid for every minute, and for storage. Reads are unpaid, because only one member sees a read
and no other can confirm it. `record.meter` has the totals at the last bill, and its `idle_ms` is when the countdown to
the service's deletion began, or 0.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Literal, NamedTuple, TypeAlias

from msgspec.structs import replace

from quorate.model.offer import HostingOffer
from quorate.model.protocols import Rules
from quorate.model.services.service import ServiceRecord
from quorate.model.services.service_slot import ServiceHead
from quorate.model.units import AMOUNT_MAX, DAY_MS, MIB, MINUTE_MS, MicroCredits, Millis, NodeId

DAY_MINUTES = DAY_MS // MINUTE_MS
GIGA = 10**9
KEPT_DAYS = 30
"""The retention period: how long a service keeps its state after it was stopped or ran out of money."""
USUAL_DAY_FUEL = 2_000 * GIGA
USUAL_STORED_BYTES = 256 * MIB
"""The default daily limit pays for this fuel and storage, and for a message in every minute."""
NO_MONEY = "the money of this service is used up"
DAY_USED = "this service has reached its limit of spending for today; it goes on at 00:00 UTC"
RENT_UNPAID = "this service owes more rent than its limit for a day allows"
Halt: TypeAlias = Literal["stopped", "ended", "no_money", "day_used", "rent_unpaid"]
_HALT_MESSAGES: dict[Halt | None, str] = {
    "stopped": "the owner has stopped this service",
    "ended": "this service has ended",
    "no_money": NO_MONEY,
    "day_used": DAY_USED,
    "rent_unpaid": RENT_UNPAID,
    None: "",
}


class ServiceUse(NamedTuple):
    """The total fuel and active minutes of a service, and the bytes that its members store, at `until_ms`."""

    until_ms: int
    fuel: int
    minutes: int
    stored_bytes: int


def compute_costs(record: ServiceRecord, use: ServiceUse) -> dict[NodeId, int]:
    """Return what each host of a web service has earned since the last bill, in micro-credits. `use` has the service's
    running totals now.
    """
    meter = record.meter
    until = max(use.until_ms, meter.until_ms)
    stored = max(use.stored_bytes, MIB)
    costs: dict[NodeId, int] = {}
    for seat in (*record.seats, *record.copies):
        price = seat.hosting
        # Every member is paid for storage, of at least 1 MiB. Only voting members are paid for fuel.
        cost = _price_interval(
            start=meter.until_ms, end=until, price=stored * price.mebibyte_day_micro, unit=MIB * DAY_MS
        )
        if seat in record.seats:
            cost += _price_interval(start=meter.fuel, end=use.fuel, price=price.giga_fuel_micro, unit=GIGA)
            cost += _price_interval(start=meter.minutes, end=use.minutes, price=price.minute_micro, unit=1)
        else:
            cost += _price_interval(start=meter.until_ms, end=until, price=price.minute_micro, unit=MINUTE_MS)
        costs[seat.member] = cost
    return costs


def _price_interval(start: int, end: int, price: int, unit: int) -> int:
    """Return the price of a counter's increase from `start` to `end`, at `price` for each `unit`.

    It is the difference of two rounded totals, so many small bills pay the same as one large bill.
    """
    return max(0, end * price // unit - start * price // unit)


def compute_spent_today(record: ServiceRecord, now_ms: int) -> int:
    """Return the micro-credits that the ledger has paid for this service since 00:00 UTC.

    `now_ms` is in Unix milliseconds.
    """
    return record.meter.day_micro if now_ms // DAY_MS <= record.meter.day else 0


def compute_left_today(record: ServiceRecord, now_ms: int) -> int:
    """Return the micro-credits that remain of the web service's spending limit for the current UTC day.

    `now_ms` is in Unix milliseconds.
    """
    return max(0, record.terms.spend_day_micro - compute_spent_today(record, now_ms))


def describe_halt(record: ServiceRecord, head: ServiceHead, now_ms: int) -> str:
    """Return the sentence that tells visitors why a web service is not serving, such as having no money, or "" if it
    may run. `head` has its current usage.

    `now_ms` is in Unix milliseconds.
    """
    return _HALT_MESSAGES[find_halt_reason(record, head, now_ms)]


def find_halt_reason(record: ServiceRecord, head: ServiceHead, now_ms: int) -> Halt | None:
    """Return why a web service must not serve now (stopped, ended, out of money or over its limit), or None if it may.
    `head` has its current usage.

    A service halts unless the ledger would pay for all unbilled use, and for one more minute and an average message.
    Members can compute this even while they cannot reach the ledger.

    `now_ms` is in Unix milliseconds.
    """
    if record.status != "running":
        return record.status
    stored = max(record.meter.stored_bytes, head.state_bytes + head.history_bytes)
    # Include the average fuel of one more message, so that members do not start work that the ledger cannot pay for.
    fuel = head.fuel + head.fuel // max(1, head.count)
    use = ServiceUse(
        until_ms=now_ms + MINUTE_MS, fuel=fuel, minutes=max(head.minutes, record.meter.minutes) + 1, stored_bytes=stored
    )
    due_micro = record.meter.owed_micro + sum(compute_costs(record, use).values())
    if due_micro > record.balance_micro or not record.balance_micro:
        return "no_money"
    if owes_rent(record):
        return "rent_unpaid"
    return "day_used" if due_micro > compute_left_today(record, now_ms) else None


def can_work(record: ServiceRecord, now_ms: int) -> bool:
    """Return whether a web service is running and, by the use billed so far, its balance and daily limit would pay its
    voting hosts for another minute.

    `now_ms` is in Unix milliseconds.
    """
    return not _is_idle(record) and compute_left_today(record, now_ms) >= _compute_minimum_due(record)


def _compute_minimum_due(record: ServiceRecord) -> int:
    """Return the web service's debt plus the price of one more minute of its voting hosts, in micro-credits."""
    return record.meter.owed_micro + sum(seat.hosting.minute_micro for seat in record.seats)


def _is_idle(record: ServiceRecord) -> bool:
    """Return whether the service is not running, or its balance cannot pay its debt and another minute."""
    return record.status != "running" or record.balance_micro < max(1, _compute_minimum_due(record))


def owes_rent(record: ServiceRecord) -> bool:
    """Return whether a running, funded service is due for deletion because its daily limit left rent unpaid."""
    return bool(record.meter.idle_ms) and not _is_idle(record)


def has_lapsed(record: ServiceRecord, now_ms: int) -> bool:
    """Return whether a web service has ended, and had by `now_ms` been stopped or unpaid for the whole 30 days for
    which its state is kept.

    `now_ms` is in Unix milliseconds.
    """
    return record.status == "ended" and (due_ms := compute_end_ms(record)) is not None and due_ms <= now_ms


def update_idle_time(record: ServiceRecord, now_ms: Millis, rules: Rules) -> ServiceRecord:
    """Return the web service's record with the 30-day countdown to its end started if it is stopped, out of money or
    behind on storage charges, and cancelled otherwise. A running countdown keeps its start.

    `now_ms` is in Unix milliseconds.
    """
    is_behind = rules.enforces_rent and _is_behind_on_rent(record)
    idle_ms = (record.meter.idle_ms or now_ms) if is_behind or _is_idle(record) else Millis(0)
    return replace(record, meter=replace(record.meter, idle_ms=idle_ms))


def _is_behind_on_rent(record: ServiceRecord) -> bool:
    """Return whether the service owes more than its daily limit, and that limit cannot be relied on to repay the debt.

    Otherwise an owner could set a limit below the cost of storage and stay in debt for ever. Once the countdown to
    deletion has started, raising the limit does not cancel it, because the owner could lower the limit again.
    """
    meter = record.meter
    limit = record.terms.spend_day_micro
    quiet_day = ServiceUse(
        until_ms=meter.until_ms + DAY_MS, fuel=meter.fuel, minutes=meter.minutes, stored_bytes=meter.stored_bytes
    )
    # The rent is what the voting members charge for storage on a day without messages.
    rent = sum(compute_costs(replace(record, copies=()), quiet_day).values())
    return meter.owed_micro > limit and (bool(meter.idle_ms) or limit <= rent)


def compute_end_ms(record: ServiceRecord) -> Millis | None:
    """Return when a stopped or unpaid web service ends unless its owner pays or restarts it, in Unix milliseconds, or
    None if it is neither.
    """
    return Millis(record.meter.idle_ms + KEPT_DAYS * DAY_MS) if record.meter.idle_ms else None


def estimate_daily_limit(offers: Iterable[HostingOffer], members: int, copies: int = 0) -> MicroCredits:
    """Return a default for a web service's daily spending limit: the cost of a busy day if the most expensive hosting
    `offers` are drawn.

    `members` is the number of voting members, and `copies` that of read replicas.
    """
    days = sorted((_price_busy_day(offer) for offer in offers), reverse=True)
    return MicroCredits(min(AMOUNT_MAX, max(1, sum(days[: members + copies]))))


def _price_busy_day(price: HostingOffer) -> int:
    """Return the micro-credits that one host of a web service charges for a day with a request in every minute, and the
    usual fuel and storage.
    """
    work = DAY_MINUTES * price.minute_micro + USUAL_DAY_FUEL * price.giga_fuel_micro // GIGA
    return work + USUAL_STORED_BYTES * price.mebibyte_day_micro // MIB
