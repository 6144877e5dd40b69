"""The published score of an account: an integer from 0 to 10,000. Anyone can recompute it from settlements and
slashings.

Everyone starts at 5,000. A claim that agreed adds 1/64 of the distance to 10,000, rounded up. A withheld opening halves
the score. Proven equivocation sets it to zero. Dissent and attempts without a quorum change nothing, because they prove
no fault (R7).
"""

from __future__ import annotations

from quorate.ledger.state import State, with_account, withdrawn
from quorate.model.settlement import ReputationEvent
from quorate.model.units import NodeId

SCORE_MAX = 10_000
AGREED_SHARE = 64


def moved(score: int, event: ReputationEvent) -> int:
    """The score after `event`."""
    if event.kind == "agreed":
        return score + -(-(SCORE_MAX - score) // AGREED_SHARE)
    if event.kind == "withheld":
        return score // 2
    if event.kind == "equivocated":
        return 0
    return score


def with_reputation(state: State, events: tuple[ReputationEvent, ...]) -> State:
    """Changes the scores by `events`. Offers of accounts that fall below the gate become invalid."""
    for event in events:
        account = state.accounts[event.account]
        score = moved(account.score, event)
        if score != account.score:
            state = with_account(state, event.account, score=score)
            state = withdraw_unbacked(state, event.account)
    return state


def withdraw_unbacked(state: State, key: NodeId) -> State:
    """Withdraws the offers of an account whose score or stake has become too low."""
    account, genesis = state.accounts[key], state.genesis
    backed = account.stake_micro >= genesis.bond_micro and account.score >= genesis.reputation_gate
    if backed or not account.offers:
        return state
    return withdrawn(state, key, max(state.offers[offer].issued_ms for offer in account.offers))
