"""The last movements of an account, so that its owner can see where each credit came from and where it went.

A rule moves the money itself, and then calls `noted`. Money that is only held, as in an escrow, makes no movement.
"""

from __future__ import annotations

from quorate.ledger.state import State, with_account
from quorate.model.money import MOVEMENTS_MAX, Movement
from quorate.model.settlement import Settlement
from quorate.model.units import AMOUNT_MAX, Millis, NodeId

EARNINGS = ("price", "attempt", "channel", "hosting", "reward")
"""What an account gets for one of these reasons, it has earned."""


def movement(state: State, amount_micro: int, why: str, job: bytes = b"", other: bytes = b"") -> Movement:
    """A movement in the present block. `model.money.Movement` explains the fields."""
    return Movement(amount_micro, why, job, other, 0, Millis(state.time_ms))


def noted(state: State, key: NodeId, moved: Movement) -> State:
    """Adds a movement to an account, and forgets its oldest one. Contracts have none."""
    account = state.accounts.get(key)
    if account is None or not moved.amount_micro:
        return state
    earned = account.earned_micro + (max(0, moved.amount_micro) if moved.why in EARNINGS else 0)
    movements = (moved, *account.movements[: MOVEMENTS_MAX - 1])
    return with_account(state, key, movements=movements, earned_micro=min(earned, AMOUNT_MAX))


def noted_settlement(state: State, requester: NodeId, settlement: Settlement) -> State:
    """Notes what a settlement pays. The rules that take bonds note those themselves."""
    job = settlement.job
    state = noted(state, requester, movement(state, -settlement.paid_micro, "job", job))
    for paid in settlement.payments:
        if paid.reason == "deposit":
            state = noted(state, requester, movement(state, -paid.amount_micro, paid.reason, job, paid.account))
        elif paid.reason in ("price", "attempt", "transfer"):
            state = noted(state, paid.account, movement(state, paid.amount_micro, paid.reason, job, paid.source))
    return state
