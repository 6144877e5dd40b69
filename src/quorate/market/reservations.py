"""Prices preemptible ("stoppable") and reserved work, and computes free machines and payments due (docs/adr/market.md).

From the time of booking, the buyer keeps a reservation (a `Hold`) paid `AHEAD_MINUTES` in advance, whether it uses the
machines or not. If the reservation ends early, nothing is refunded and nothing more is due. The provider keeps the
machines for as long as they are paid. So neither side has to trust the other for more than these minutes. A parameter
named `standing` is the provider's listed offer, or its prices.
"""

from __future__ import annotations

from collections.abc import Iterable

from msgspec.structs import replace

from quorate.errors import AboveCapacity, InvalidField, ReservationInPast
from quorate.market.pricing import MEGA_FUEL, times
from quorate.model.buying import MACHINES_MAX, Hold
from quorate.model.claim import FUEL_PER_CPU_MS
from quorate.model.offer import Offer, Prices
from quorate.model.units import DAY_MS, MINUTE_MS

STOPPABLE_PER_MILLE = 400
"""The price of preemptible work, in thousandths of the listed prices."""
RESERVED_PER_MILLE = 700
"""The price of a reserved machine, in thousandths of what it would earn at the listed prices if it were never idle."""
NO_ROOM = "machines free in that time: "
"""The prefix of a refusal for lack of capacity. The number of free machines follows it."""
AHEAD_MINUTES = 10
LATE_MS_MAX = MINUTE_MS
"""How far in the past a reservation may start, because one "from now" is slightly old when it arrives."""
LENGTH_MS_MAX = DAY_MS
LEAD_MS_MAX = DAY_MS
"""How far ahead a reservation may start. This is limited because a booking blocks others at little cost."""


def require_bookable(hold: Hold, now_ms: int) -> None:
    """Raise ReservationInPast or InvalidField unless the reservation's times and number of machines are valid."""
    if hold.from_ms < now_ms - LATE_MS_MAX or hold.until_ms <= now_ms:
        field, then_ms = ("until", hold.until_ms) if hold.until_ms <= now_ms else ("from", hold.from_ms)
        message = f"the reservation's time passed {minutes_in(now_ms - then_ms):,} min ago"
        raise ReservationInPast(
            message, field=field, limit="now or later", fix="specify a time in the future, such as +10m"
        )
    length_ms = hold.until_ms - hold.from_ms
    if not MINUTE_MS <= length_ms <= LENGTH_MS_MAX:
        limit = f"1 to {minutes_in(LENGTH_MS_MAX):,} min after the start"
        raise InvalidField(
            f"the reservation would last {length_ms / MINUTE_MS:.1f} min, which is outside the allowed range",
            field="until",
            limit=limit,
            fix="specify another end time",
        )
    if hold.from_ms > now_ms + LEAD_MS_MAX:
        message = f"the reservation would start in {minutes_in(hold.from_ms - now_ms):,} min, which is too far ahead"
        limit = f"{minutes_in(LEAD_MS_MAX):,} min from now"
        raise InvalidField(message, field="from", limit=limit, fix="make the reservation closer to its start")
    if not 1 <= hold.machines <= MACHINES_MAX:
        raise InvalidField(
            f"a reservation cannot have {hold.machines} machines",
            field="machines",
            limit=f"1 to {MACHINES_MAX}",
            fix="reserve a number of machines in that range",
        )


def above_capacity(wanted: int, free: int) -> AboveCapacity:
    limit = f"{free}, the maximum that one provider has free in that period"
    return AboveCapacity(
        f"no provider can reserve {wanted} machine(s) for that period",
        field="machines",
        limit=limit,
        fix="reserve fewer machines, or choose another time",
    )


def count_peak_reserved(holds: Iterable[Hold], from_ms: int, until_ms: int) -> int:
    """Return the peak number of reserved machines from `from_ms` up to, but excluding, `until_ms`."""
    inside = [hold for hold in holds if hold.from_ms < until_ms and from_ms < hold.until_ms]
    moments = {max(hold.from_ms, from_ms) for hold in inside}
    return max((sum(h.machines for h in inside if h.from_ms <= at < h.until_ms) for at in moments), default=0)


def minutes_in(span_ms: int) -> int:
    """Return the span in minutes, rounded up."""
    return max(0, -(-span_ms // MINUTE_MS))


def total_micro(hold: Hold, minute_micro: int) -> int:
    """Return the price of a whole reservation. `minute_micro` is the price of one machine for a minute."""
    return minutes_in(hold.until_ms - hold.from_ms) * hold.machines * minute_micro


def due_minutes(hold: Hold, now_ms: int) -> int:
    """Return how many minutes of the reservation must have been paid by `now_ms`."""
    return min(minutes_in(hold.until_ms - hold.from_ms), max(0, now_ms - hold.from_ms) // MINUTE_MS + AHEAD_MINUTES)


def paid_until_ms(hold: Hold, paid_minutes: int) -> int:
    return min(hold.until_ms, hold.from_ms + paid_minutes * MINUTE_MS)


def stoppable(standing: Offer) -> Offer:
    return _at_share(standing, STOPPABLE_PER_MILLE)


def for_nothing(standing: Offer) -> Offer:
    return _at_share(standing, 0)


def _at_share(standing: Offer, per_mille: int) -> Offer:
    functions = tuple(replace(item, prices=times(item.prices, per_mille, 1000)) for item in standing.functions)
    return replace(standing, prices=times(standing.prices, per_mille, 1000), functions=functions)


def minute_micro(standing: Prices) -> int:
    """Return the price of a reserved machine for a minute: at least 1, since 0 marks jobs within a reservation."""
    busy_micro = standing.per_mega_fuel_micro * FUEL_PER_CPU_MS * MINUTE_MS // MEGA_FUEL
    return max(1, busy_micro * RESERVED_PER_MILLE // 1000)


def free_in(refusals: Iterable[str]) -> list[int]:
    """Return the numbers of free machines that providers reported in their refusals for lack of capacity."""
    counts = (refusal.removeprefix(NO_ROOM) for refusal in refusals if refusal.startswith(NO_ROOM))
    return [int(count) for count in counts if count.isascii() and count.isdigit()]
