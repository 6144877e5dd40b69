"""Remembers the providers that belong to the pool of checks although they have no valid offer (docs/adr/check.md)."""

from __future__ import annotations

from quorate.ledger.contract_panels import is_absent
from quorate.ledger.reputation import get_score
from quorate.ledger.state import PoolRecord, State, with_account
from quorate.model.checks import SLEEP_MS_MAX
from quorate.model.offer import Offer
from quorate.model.units import HOUR_MS, NodeId

SLEEP_PER_OFFERED_MS = SLEEP_MS_MAX // (8 * HOUR_MS)
"""Eight hours of offers earn a whole week. So one offer a week cannot keep a silent name in the pool."""


def note_offer(state: State, offer: Offer) -> State:
    """Extend the time for which the provider counts in the pool, in proportion to the time that its offer adds."""
    if not state.rules.remembers_sleepers:
        return state
    now = state.time_ms
    before = state.accounts[offer.provider].pool or PoolRecord(now, now)
    added_ms = max(0, offer.expires_ms - max(before.offered_ms, now))
    counted_ms = min(max(before.counted_ms, now) + SLEEP_PER_OFFERED_MS * added_ms, now + SLEEP_MS_MAX)
    return with_account(state, offer.provider, pool=PoolRecord(max(before.offered_ms, offer.expires_ms), counted_ms))


def is_asleep(state: State, provider: NodeId, now_ms: int) -> bool:
    """Return whether the provider still counts in the pool, but has no offer that can be used."""
    account = state.accounts.get(provider)
    if account is None or not account.pool or account.removed or account.pool.counted_ms <= now_ms:
        return False
    has_offer = not is_absent(account, now_ms) and any(state.offers[key].expires_ms > now_ms for key in account.offers)
    return not has_offer and get_score(state, provider) >= state.genesis.reputation_gate
