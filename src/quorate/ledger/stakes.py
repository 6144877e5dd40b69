"""Unbonding: withdrawn stake waits before it returns to the free balance (docs/adr/networks.md).

    free ──DepositStake──▶ stake ──TakeStake, Remove──▶ leaving ──the delay──▶ free

The delay outlasts every agreement that the stake can have backed. Leaving stake is slashed like the rest, so the ledger
needs no list of open jobs. `expiry.release_due_stakes` frees it at a full hour.
"""

from __future__ import annotations

from quorate.ledger.state import RETAIN_MS, State, with_account
from quorate.model.network import Genesis
from quorate.model.payments.money import LeavingStake
from quorate.model.units import AMOUNT_MAX, HOUR_MS, MicroCredits, Millis, NodeId


def stake_due_ms(genesis: Genesis, now_ms: int) -> Millis:
    """Return when stake that is withdrawn at `now_ms` can be spent again. Both times are in Unix milliseconds.

    That is the first full hour after the longest agreement, the windows that may follow it, and the day in which a
    settled agreement can be disputed.
    """
    windows = genesis.windows
    last_ms = now_ms + genesis.term_ms_max + windows.cancel_ms + windows.commit_ms + windows.reveal_ms + RETAIN_MS
    return Millis((last_ms // HOUR_MS + 1) * HOUR_MS)


def list_hosted_services(state: State, key: NodeId) -> list[str]:
    """Return the names of the services that account `key` hosts as a voting replica, and backs with its bond."""
    return sorted(row.record.name for row in state.services.values() if row.is_live and row.record.seat_of(key))


def start_unbonding(state: State, key: NodeId, amount_micro: int) -> State:
    """Start withdrawing `amount_micro` micro-credits of the stake of account `key`. They wait as `leaving` stake, which
    penalties can still take, before they can be spent.
    """
    if not amount_micro:
        return state
    account = state.accounts[key]
    due_ms = stake_due_ms(state.genesis, state.time_ms)
    earlier = (part for part in account.leaving if part.due_ms != due_ms)
    together = amount_micro + sum(part.amount_micro for part in account.leaving if part.due_ms == due_ms)
    leaving = (*earlier, LeavingStake(MicroCredits(together), due_ms))
    return with_account(state, key, stake_micro=account.stake_micro - amount_micro, leaving=leaving)


def confiscate_stake(state: State, key: NodeId, most_micro: int) -> tuple[State, int]:
    """Take up to `most_micro` from the stake of `key`. Return the new state and the amount, for the caller to pay or
    burn.

    Unbonding stake is taken first, or an offender would keep its own money and lose the treasury's loan. Sureties
    (stake locked for particular jobs) stay unless everything is taken. Otherwise a cheater could pass them to an
    accomplice through penalties for small offences, before a jury judges its job.
    """
    account = state.accounts[key]
    if most_micro < AMOUNT_MAX and (bound := account.bound_micro(state.time_ms)):
        most_micro = min(most_micro, max(0, account.stake_micro + account.leaving_micro - bound))
    owed = most_micro
    leaving = []
    for part in account.leaving:
        lost = min(owed, part.amount_micro)
        owed -= lost
        if lost < part.amount_micro:
            leaving.append(LeavingStake(MicroCredits(part.amount_micro - lost), part.due_ms))
    lost = min(owed, account.stake_micro)
    state = with_account(state, key, stake_micro=account.stake_micro - lost, leaving=tuple(leaving))
    return state, most_micro - owed + lost
