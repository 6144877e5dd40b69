"""Holds a provider to the uptime that its offer promises (docs/adr/0119).

Only hours with a block count, so nobody pays for a ledger that stood still. Posting an offer covers that hour and the
next one. Every other hour is missed, until the provider withdraws its offers.

Each hour adds what the promise leaves free to the provider's allowance: 10 thousandths of an hour for a promise of 990.
Missed hours use up the allowance. Each further hour costs 1/16 of the score and 1/24 of a bond, which is burnt. One
absence costs 24 hours at most. The ledger works this out when the provider comes back, leaves, or takes stake.
"""

from __future__ import annotations

import msgspec

from quorate.ledger.account_history import movement, noted
from quorate.ledger.reputation import with_reputation, withdraw_unbacked
from quorate.ledger.rule import Done
from quorate.ledger.stakes import forfeited
from quorate.ledger.state import NO_UPTIME, State, UptimeRecord, replace, with_account
from quorate.model.codec import Value
from quorate.model.ledger_events import Absent
from quorate.model.money import Uptime
from quorate.model.settlement import ReputationEvent
from quorate.model.transaction import PostOffer, Remove, TakeStake, WithdrawOffer
from quorate.model.units import MicroCredits, Millis, NodeId

HOURS_COVERED = 2
HOURS_CHARGED_MAX = 24
ALLOWANCE_HOURS = 30 * 24
"""The allowance of so many hours can be saved up."""


def reckoned(done: Done, value: Value, signer: NodeId) -> Done:
    """What an accepted transaction does to the uptime of the account that it is about."""
    if not isinstance(value, (PostOffer, WithdrawOffer, TakeStake, Remove)):
        return done
    state, key = done.state, value.account if isinstance(value, Remove) else signer
    account = state.accounts[key]
    record, hours = _until_now(account.uptime, state.active_hours)
    if isinstance(value, PostOffer) and account.offers:
        promise = state.offers[account.offers[-1]].uptime_per_mille
        hour = {"counted": state.active_hours, "covered": state.active_hours + HOURS_COVERED}
        record = msgspec.structs.replace(record, per_mille=promise, **hour) if promise else NO_UPTIME
    elif not isinstance(value, TakeStake) and not account.offers:
        record = NO_UPTIME
    if record != account.uptime:
        state = with_account(state, key, uptime=record)
    if not hours:
        return Done(state, done.events)
    state, event = _charged(state, key, hours)
    return Done(state, (*done.events, event))


def observed(record: UptimeRecord, active_hours: int) -> Uptime:
    """The promise and how it was kept, including the hours that the ledger has not worked out yet."""
    now = _until_now(record, active_hours)[0]
    return Uptime(promised_per_mille=now.per_mille, hours=now.hours, missed_hours=now.missed)


def _until_now(record: UptimeRecord, active_hours: int) -> tuple[UptimeRecord, int]:
    """The record with all hours before the present one, and how many of them break the promise."""
    if not record.per_mille:
        return record, 0
    hours, free = active_hours - record.counted, 1000 - record.per_mille
    missed = max(0, active_hours - max(record.covered, record.counted))
    left = min(record.allowance + hours * free, ALLOWANCE_HOURS * free) - 1000 * missed
    after = msgspec.structs.replace(
        record, counted=active_hours, allowance=max(0, left), hours=record.hours + hours, missed=record.missed + missed
    )
    return after, min(HOURS_CHARGED_MAX, max(0, -(left // 1000)))


def _charged(state: State, key: NodeId, hours: int) -> tuple[State, Absent]:
    state, lost = forfeited(state, key, hours * state.genesis.bond_micro // HOURS_CHARGED_MAX)
    council = msgspec.structs.replace(state.council, burnt_micro=state.council.burnt_micro + lost)
    moved = msgspec.structs.replace(movement(state, -lost, "absent"), count=hours)
    reputation = (ReputationEvent(key, "absent"),) * hours
    state = with_reputation(noted(replace(state, council=council), key, moved), reputation)
    event = Absent(state.network, key, MicroCredits(lost), reputation, state.height, Millis(state.time_ms))
    return withdraw_unbacked(state, key), event
