"""An account's recent payments (*movements*), which show its owner where each credit came from and went.

A ledger rule first moves the money, and then calls `record_movement`. Holding money, as in an escrow, is no movement.
"""

from __future__ import annotations

import msgspec

from quorate.ledger.state import State, with_account
from quorate.model.payments.money import MOVEMENTS_MAX, Movement
from quorate.model.settlement import Settlement
from quorate.model.units import AMOUNT_MAX, Millis, NodeId

EARNINGS = ("price", "attempt", "channel", "hosting", "reward")
"""The reasons for which incoming money counts as earnings."""


def build_movement(state: State, amount_micro: int, why: str, job: bytes = b"", other: bytes = b"") -> Movement:
    """Return an entry for an account's payment history, dated at the current block.

    `amount_micro` is in micro-credits, and negative for outgoing money. `why` is a short reason, such as "sent". `job`
    and `other` are the ids of the job and of the other party, if any.
    """
    return Movement(amount_micro=amount_micro, why=why, job=job, other=other, count=0, time_ms=Millis(state.time_ms))


def record_movement(state: State, key: NodeId, moved: Movement) -> State:
    """Add a movement to the bounded history of account `key`, and update its earnings. This moves no money.

    Contracts and amounts of zero are skipped. A `payout_order` counts the earnings that are due to be paid as notes.
    """
    account = state.accounts.get(key)
    if account is None or not moved.amount_micro:
        return state
    income = max(0, moved.amount_micro) if moved.why in EARNINGS else 0
    earned = account.earned_micro + income
    if order := account.payout_order:
        due_micro = order.due_micro + (moved.amount_micro if moved.why == "fee" else income)
        state = with_account(
            state, key, payout_order=msgspec.structs.replace(order, due_micro=min(due_micro, AMOUNT_MAX))
        )
    movements = (moved, *account.movements[: MOVEMENTS_MAX - 1])
    return with_account(state, key, movements=movements, earned_micro=min(earned, AMOUNT_MAX))


def record_settlement(state: State, requester: NodeId, settlement: Settlement) -> State:
    """Record a finished job's payments for its requester and its payees. Lost bonds are recorded elsewhere."""
    job = settlement.job
    state = record_movement(state, requester, build_movement(state, -settlement.paid_micro, "job", job=job))
    for paid in settlement.payments:
        if paid.reason == "deposit":
            state = record_movement(
                state, requester, build_movement(state, -paid.amount_micro, paid.reason, job=job, other=paid.account)
            )
        elif paid.reason in ("price", "attempt", "transfer"):
            state = record_movement(
                state, paid.account, build_movement(state, paid.amount_micro, paid.reason, job=job, other=paid.source)
            )
    return state
