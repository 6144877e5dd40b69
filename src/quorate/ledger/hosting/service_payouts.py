"""Pays the members of a service as far as its balance and its limit allow, and records the rest as debts."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping

from msgspec.structs import replace

from quorate.hosting.money import compute_left_today, compute_spent_today
from quorate.ledger.account_history import build_movement, record_movement
from quorate.ledger.rewards import collect_fee
from quorate.ledger.state import ServiceRow, State, credit_account
from quorate.model.units import AMOUNT_MAX, DAY_MS, MicroCredits, NodeId

DEBTS_MAX = 32
"""The maximum number of debts that the ledger remembers for a service. It keeps the largest."""


def pay_service_members(state: State, row: ServiceRow, earned: Mapping[NodeId, int]) -> tuple[State, ServiceRow]:
    """Pay the hosts of a web service its old debts and what they have newly `earned` (micro-credits), as far as its
    balance and daily limit allow.

    The rest stays as debt, but only the largest `DEBTS_MAX` debts are kept, and each is capped. Return the new state
    and the service's row, which the caller stores.
    """
    record = row.record
    now = state.time_ms
    due = Counter(dict(row.debts))
    due.update(earned)
    # An ended service has no later day to pay its debts, so the highest daily limit under which they arose applies.
    former_micro = 0 if row.is_live else row.former_day_micro - compute_spent_today(record, now)
    shares = _prorate_dues(due, min(record.balance_micro, max(compute_left_today(record, now), former_micro)))
    for member, share in sorted(shares.items()):
        moved = build_movement(state, share, "hosting", other=record.service)
        state = credit_account(state, member, share)
        state = record_movement(state, member, moved)
        state = collect_fee(state, member, share)
    unpaid = sorted(((min(left, AMOUNT_MAX // DEBTS_MAX), member) for member, left in (due - shares).items()))
    debts = tuple((member, left) for left, member in unpaid[-DEBTS_MAX:])
    paid = shares.total()
    meter = replace(
        record.meter,
        day=now // DAY_MS,
        day_micro=MicroCredits(compute_spent_today(record, now) + paid),
        owed_micro=MicroCredits(sum(left for _, left in debts)),
    )
    record = replace(record, meter=meter, balance_micro=MicroCredits(record.balance_micro - paid))
    return state, replace(row, record=record, debts=debts)


def _prorate_dues(due: Counter[NodeId], most_micro: int) -> Counter[NodeId]:
    """Divide at most `most_micro` among the hosts. If that does not cover `due`, each gets the same fraction."""
    total = due.total()
    return due if total <= most_micro else Counter({member: own * most_micro // total for member, own in due.items()})
