"""Sureties: stake that is locked for a job that demands an additional bond (docs/adr/evidence.md).

    free stake ──the draw, for a fee──▶ bound ──the member has not agreed, or disputes are over──▶ free stake
                                          └──a jury refutes it──▶ burnt ──an appeal clears it──▶ balance

A lost surety is burnt, so a false accusation wins nothing, and a cheater cannot pass it to an accomplice. Only a jury
takes it: a requester that keeps a member from responding wins at most the network's ordinary bond.

The bond that depends on a job's price (`burn_price_bond`) is burnt and restored in the same way, but nothing is locked
for it in advance. So it costs no fee, and excludes no provider.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

import msgspec

from quorate.ledger.account_history import build_movement, record_movement
from quorate.ledger.stakes import confiscate_stake
from quorate.ledger.state import Escrow, State, Surety, Undrawn, credit_account, replace, with_account
from quorate.market.bonds import BOND_PER_PAY
from quorate.model.settlement import Settlement
from quorate.model.units import JobId, NodeId


def free_stake_micro(state: State, key: NodeId, now_ms: int) -> int:
    """Return how much of the stake of account `key` could back another surety at the Unix time `now_ms`.

    One bond stays for ordinary jobs. The treasury's loan does not count, because losing it costs a cheater nothing.
    """
    if not state.rules.has_named_bonds:
        return 0
    account = state.accounts[key]
    return max(0, account.stake_micro - max(account.lent_micro, state.genesis.bond_micro) - account.bound_micro(now_ms))


def find_uncovered_provider(state: State, undrawn: Undrawn) -> NodeId | None:
    """Return a candidate provider of the waiting job `undrawn` whose free stake is below the additional bond that the
    job demands, or None.

    All candidates count, so that the result does not depend on the draw.
    """
    if undrawn.surety is msgspec.UNSET:
        return None
    wanted = undrawn.surety.amount_micro
    return next((key for key in undrawn.record.prices if free_stake_micro(state, key, state.time_ms) < wanted), None)


def bind_sureties(state: State, undrawn: Undrawn, members: tuple[NodeId, ...]) -> State:
    """Lock the additional bond that the job `undrawn` demands in the stake of each drawn provider (`members`), and pay
    each an equal share of the requester's fees for it.
    """
    if undrawn.surety is msgspec.UNSET:
        return state
    job = undrawn.agreement.job
    requester = undrawn.agreement.requester
    fee, rest = divmod(undrawn.pledge_micro, len(members))
    for member in members:
        state = credit_account(_adjust_sureties(state, member, undrawn.surety, sign=1), member, fee)
        state = record_movement(state, member, build_movement(state, fee, "bond fee", job=job))
    return record_movement(
        credit_account(state, requester, rest),
        requester,
        build_movement(state, -fee * len(members), "bond fee", job=job),
    )


def release_sureties(state: State, escrow: Escrow, settlement: Settlement) -> State:
    """Unlock a settled job's surety for the providers that did not agree on its result, as no dispute concerns them."""
    if escrow.surety is msgspec.UNSET:
        return state
    liable = {event.account for event in settlement.reputation if event.kind == "agreed"}
    for member in escrow.terms.members:
        if member not in liable:
            state = _adjust_sureties(state, member, escrow.surety, sign=-1)
    return state


def burn_surety(state: State, member: NodeId, surety: Surety) -> tuple[State, int]:
    """Burn the surety of a provider whose result a jury overturned. Return the new state and the amount."""
    state, lost = confiscate_stake(
        _adjust_sureties(state, member, surety, sign=-1), member, most_micro=surety.amount_micro
    )
    return _add_burnt(state, lost), lost


def burn_price_bond(state: State, member: NodeId, settlement: Settlement, lost_micro: int) -> tuple[State, int]:
    """Destroy stake of a refuted provider, until it has lost `BOND_PER_PAY` times its pay in the `settlement` of the
    refuted job. It has already lost `lost_micro` for that job. Return the new state and the micro-credits destroyed.

    Stake that is being withdrawn counts, or a liar would withdraw at once. Stake that the treasury has lent stays, and
    so does what backs other jobs: their sureties, and one bond of the network.
    """
    pay = sum(paid.amount_micro for paid in settlement.payments if paid.account == member and paid.reason == "price")
    account = state.accounts[member]
    kept = max(account.lent_micro, state.genesis.bond_micro) + account.bound_micro(state.time_ms)
    owed = min(BOND_PER_PAY * pay - lost_micro, account.stake_micro + account.leaving_micro - kept)
    state, lost = confiscate_stake(state, member, most_micro=max(0, owed))
    return _add_burnt(state, lost), lost


def refund_sureties(state: State, lost: Iterable[tuple[NodeId, int]], job: JobId) -> State:
    """Repay the sureties in `lost`, as (provider, amount), after an appeal has cleared those providers for `job`."""
    for member, amount in lost:
        state = credit_account(_add_burnt(state, -amount), member, amount)
        state = record_movement(state, member, build_movement(state, amount, "cleared", job=job))
    return state


def _add_burnt(state: State, amount_micro: int) -> State:
    """Add `amount_micro`, which may be negative, to the total of burnt money."""
    council = msgspec.structs.replace(state.council, burnt_micro=state.council.burnt_micro + amount_micro)
    return replace(state, council=council)


def _adjust_sureties(state: State, key: NodeId, surety: Surety, sign: int) -> State:
    """Lock (`sign` 1) or unlock (`sign` -1) a job's additional bond in the stake of account `key`. An account has one
    sum for each hour of expiry, so many small jobs do not make its row long.
    """
    sums = Counter({entry.until_ms: entry.amount_micro for entry in state.accounts[key].sureties or ()})
    sums[surety.until_ms] += sign * surety.amount_micro
    left = tuple(
        Surety(amount_micro=amount, until_ms=until)
        for until, amount in sorted(sums.items())
        if amount and until > state.time_ms
    )
    return with_account(state, key, sureties=left or msgspec.UNSET)
