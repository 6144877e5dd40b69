"""Penalises a provider that misses the uptime that its offer promises (docs/adr/market.md).

Only hours with a block count, so nobody is penalised while the ledger is idle or down. Posting an offer shows presence
for that hour and the next one. Every other hour counts as missed, until the provider withdraws its offers.

Each hour adds the permitted downtime to the provider's allowance: 10 thousandths of an hour for a promise of 990.
Missed hours use up the allowance. Each further hour costs 1/16 of the score and 1/24 of a bond, which is burnt. One
absence is charged for at most 24 hours. The ledger computes this when the provider returns, leaves, or takes stake.
"""

from __future__ import annotations

import msgspec

from quorate.ledger.account_history import build_movement, record_movement
from quorate.ledger.reputation import update_scores, withdraw_unbacked_offers
from quorate.ledger.rule import Done
from quorate.ledger.stakes import confiscate_stake
from quorate.ledger.state import NO_UPTIME, State, UptimeRecord, replace, with_account
from quorate.model.history.ledger_events import Absent
from quorate.model.payments.money import Uptime
from quorate.model.serialization.codec import Value
from quorate.model.settlement import ReputationEvent
from quorate.model.transaction import PostOffer, Remove, TakeStake, WithdrawOffer
from quorate.model.units import MicroCredits, Millis, NodeId

HOURS_COVERED = 2
HOURS_CHARGED_MAX = 24
ALLOWANCE_HOURS = 30 * 24
"""A provider can save up the allowance of at most this many hours."""


def update_uptime(done: Done, value: Value, signer: NodeId) -> Done:
    """Update a provider's uptime record after an accepted transaction `value` that changes its offers, stake or
    membership, and penalise hours offline beyond its promise. Return `done`, the transaction's result, with these
    added."""
    if not isinstance(value, (PostOffer, WithdrawOffer, TakeStake, Remove)):
        return done
    state = done.state
    key = value.account if isinstance(value, Remove) else signer
    account = state.accounts[key]
    record, hours = _account_for_hours(account.uptime, state.active_hours)
    if isinstance(value, PostOffer) and account.offers:
        promise = state.offers[account.offers[-1]].uptime_per_mille
        if promise:
            record = msgspec.structs.replace(
                record, per_mille=promise, counted=state.active_hours, covered=state.active_hours + HOURS_COVERED
            )
        else:
            record = NO_UPTIME
    elif not isinstance(value, TakeStake) and not account.offers:
        record = NO_UPTIME
    if record != account.uptime:
        state = with_account(state, key, uptime=record)
    if not hours:
        return Done(state, done.events)
    state, event = _charge_absence(state, key, hours)
    return Done(state, (*done.events, event))


def describe_uptime(record: UptimeRecord, active_hours: int) -> Uptime:
    """Return a provider's promised uptime, and its counted and missed hours up to now. `active_hours` is the ledger's
    clock: the number of hours that had a block.
    """
    now = _account_for_hours(record, active_hours)[0]
    return Uptime(promised_per_mille=now.per_mille, hours=now.hours, missed_hours=now.missed)


def _account_for_hours(record: UptimeRecord, active_hours: int) -> tuple[UptimeRecord, int]:
    """Bring a provider's uptime record up to date. Return it with the number of offline hours to penalise, at most 24.
    `active_hours` is the ledger's clock: the number of hours that had a block.
    """
    if not record.per_mille:
        return record, 0
    hours = active_hours - record.counted
    free = 1000 - record.per_mille
    missed = max(0, active_hours - max(record.covered, record.counted))
    left = min(record.allowance + hours * free, ALLOWANCE_HOURS * free) - 1000 * missed
    after = msgspec.structs.replace(
        record, counted=active_hours, allowance=max(0, left), hours=record.hours + hours, missed=record.missed + missed
    )
    return after, min(HOURS_CHARGED_MAX, max(0, -(left // 1000)))


def _charge_absence(state: State, key: NodeId, hours: int) -> tuple[State, Absent]:
    """Burn stake and lower the score of `key` for `hours` of absence. Return the new state and the event."""
    state, lost = confiscate_stake(state, key, most_micro=hours * state.genesis.bond_micro // HOURS_CHARGED_MAX)
    council = msgspec.structs.replace(state.council, burnt_micro=state.council.burnt_micro + lost)
    moved = msgspec.structs.replace(build_movement(state, -lost, "absent"), count=hours)
    reputation = (ReputationEvent(key, "absent"),) * hours
    state = update_scores(record_movement(replace(state, council=council), key, moved), reputation)
    event = Absent(
        network=state.network,
        account=key,
        burnt_micro=MicroCredits(lost),
        reputation=reputation,
        height=state.height,
        time_ms=Millis(state.time_ms),
    )
    return withdraw_unbacked_offers(state, key), event
