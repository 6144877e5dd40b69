"""Rewards from the network fee, if the genesis sets one (docs/adr/market.md).

A provider pays `fee_per_mille` of its earnings, rounded down, into a pot. So prices and settlements do not change for
the buyer. The first block of the next hour divides the pot among the earners, in proportion to earnings times score.
The rounding remainder stays in the pot. Each share depends only on the totals, so their order does not matter.
"""

from __future__ import annotations

from quorate.ledger.account_history import build_movement, record_movement
from quorate.ledger.immutable_map import Table
from quorate.ledger.reputation import get_score
from quorate.ledger.state import State, credit_account, replace
from quorate.model.units import AMOUNT_MAX, NodeId


def collect_fee(state: State, key: NodeId, earned_micro: int, job: bytes = b"") -> State:
    """Move the network fee on `earned_micro` micro-credits, which account `key` has just been paid, into the pot for
    hourly rewards. `job` labels the entry in its history. `swept_hour` is the ledger's current hour."""
    if not state.genesis.fee_per_mille or not earned_micro:
        return state
    fee = earned_micro * state.genesis.fee_per_mille // 1000
    state = record_movement(credit_account(state, key, -fee), key, build_movement(state, -fee, "fee", job=job))
    earners = state.earners.put(key, min(AMOUNT_MAX, (state.earners.get(key) or 0) + earned_micro))
    return replace(state, pot_micro=state.pot_micro + fee, earners=earners, pot_hour=state.swept_hour)


def distribute_rewards(state: State) -> State:
    """Divide the fees of a finished hour among its earners, in proportion to earnings times reputation score."""
    if state.pot_hour == state.swept_hour or not state.earners:
        return state
    weights = {key: earned * get_score(state, key) for key, earned in state.earners.items()}
    pot = state.pot_micro
    total = sum(weights.values()) or 1
    left = state.pot_micro
    for key, weight in weights.items():
        share = pot * weight // total
        state = record_movement(credit_account(state, key, share), key, build_movement(state, share, "reward"))
        left = left - share
    return replace(state, pot_micro=left, earners=Table())
