"""Expiry: as ledger time passes, old rows are removed, and money whose waiting period is over is paid out."""

from __future__ import annotations

from collections.abc import Callable
from functools import reduce

import msgspec

from quorate.errors import InvalidField
from quorate.hosting.money import KEPT_DAYS, compute_end_ms, has_lapsed
from quorate.ledger.account_history import build_movement, record_movement
from quorate.ledger.immutable_map import K, Table, V
from quorate.ledger.state import RETAIN_MS, ServiceRow, State, credit_account, replace, with_account, with_service
from quorate.ledger.treasury import credit_treasury
from quorate.model.offer import Offer
from quorate.model.payments.ticket import valid_until_ms
from quorate.model.units import DAY_MS, HOUR_MS, Digest, MicroCredits

LAST_BILL_MS = HOUR_MS
"""The minimum time for which an ended service keeps its balance, so that its members can post their last bill."""


def advance_state(state: State, height: int, time_ms: int) -> State:
    """Move the ledger to the height and time of a new block, removing what has expired once an hour. Raise InvalidField
    if the height or time is lower than the state's.

    `time_ms` is in Unix milliseconds. `state.past` is the archive of the rows that were moved to disk.
    """
    if height < state.height or time_ms < state.time_ms:
        raise InvalidField(
            f"the block at height {height} and time {time_ms} ms is older than the ledger's state",
            field="block",
            limit=f"height {state.height} or more, {state.time_ms} ms or later",
        )
    if (height, time_ms) == (state.height, state.time_ms):
        return state
    state = replace(state, height=height, time_ms=time_ms)
    hour = time_ms // HOUR_MS
    state = _sweep_expired_rows(state, hour) if hour > state.swept_hour else state
    return state.past.over(state, height) if state.past else state


def _sweep_expired_rows(state: State, hour: int) -> State:
    """Remove every ledger row that expired before `hour` (hours since 1970), and release the money that is due.

    The scan runs once an hour. An index of the rows by hour would cost more time and memory.
    """
    now = hour * HOUR_MS
    for key, offer in [*state.offers.items()]:
        if offer.expires_ms < now:
            state = _remove_offer(state, key, offer)
    # A dispute's pledge (deposit) is returned only if the jury overturns the result. Any left at expiry is burnt.
    burnt = state.council.burnt_micro + sum(case.pledge_micro for case in state.cases.values() if case.until_ms < now)
    lost_scores = _drop_expired(state.lost_scores, now, until_ms=lambda lost: lost[-1].until_ms)
    for name, lost in [*lost_scores.items()]:
        lost_scores = lost_scores.put(name, tuple(entry for entry in lost if entry.until_ms >= now))
    return replace(
        release_due_funds(state, now),
        council=msgspec.structs.replace(state.council, burnt_micro=burnt),
        lost_scores=lost_scores,
        rosters=Table(),
        escrows=_drop_expired(state.escrows, now, until_ms=lambda escrow: escrow.until_ms),
        jobs=_drop_expired(state.jobs, now, until_ms=lambda taken: taken.until_ms),
        asks=_drop_expired(state.asks, now, until_ms=lambda use: use.until_ms),
        answered=_drop_expired(state.answered, now, until_ms=lambda answered: answered.until_ms),
        cases=_drop_expired(state.cases, now, until_ms=lambda case: case.until_ms),
        used=Table(),
        active_hours=state.active_hours + 1,
        swept_hour=hour,
    )


def release_due_funds(state: State, now_ms: int) -> State:
    """Return the state after paying back what is due at `now_ms`: withdrawn stakes, the money of expired anonymous
    payment tickets, and the balances of ended web services.

    `now_ms` is in Unix milliseconds.
    """
    ended = [key for key, fund in state.ticket_funds.items() if valid_until_ms(fund.key.epoch) <= now_ms]
    return _sweep_services(reduce(_refund_ticket_fund, ended, release_due_stakes(state, now_ms)), now_ms)


def _sweep_services(state: State, now_ms: int) -> State:
    """End services that were idle for too long, refund ended ones, and finally remove them.

    An ended service stays visible for a day, so that its members notice. One that lapsed, because it was stopped or
    unpaid for too long, stays longer: its owner may not know yet.
    """
    for key, before in sorted(state.services.items(), key=lambda item: item[0]):
        row = before
        due_ms = compute_end_ms(before.record)
        if row.is_live and due_ms and due_ms <= now_ms:
            state = replace(state, service_names=state.service_names.without(row.record.name))
            row = msgspec.structs.replace(
                row, record=msgspec.structs.replace(row.record, status="ended"), ended_ms=now_ms
            )
        if not row.is_live and not row.is_refunded and row.ended_ms + LAST_BILL_MS <= now_ms:
            state, row = refund_service(state, row)
        is_lapsed = state.rules.enforces_rent and has_lapsed(row.record, row.ended_ms)
        if row.is_refunded and row.ended_ms + (KEPT_DAYS * DAY_MS if is_lapsed else RETAIN_MS) <= now_ms:
            state = replace(state, services=state.services.without(key))
        elif row is not before:
            record = msgspec.structs.replace(row.record, revision=row.record.revision + 1)
            state = with_service(state, msgspec.structs.replace(row, record=record, place=None))
    return state


def refund_service(state: State, row: ServiceRow) -> tuple[State, ServiceRow]:
    """Pay the remaining balance of an ended web service to its owner. Return the new state and the service's row, which
    the caller stores.
    """
    record = row.record
    moved = build_movement(state, record.balance_micro, "service back", other=record.service)
    state = record_movement(credit_account(state, record.owner, record.balance_micro), record.owner, moved)
    record = msgspec.structs.replace(record, balance_micro=MicroCredits(0))
    return state, msgspec.structs.replace(row, record=record, is_refunded=True)


def _refund_ticket_fund(state: State, key: Digest) -> State:
    """Refund the buyers of anonymous payment tickets whose issuing key, with the digest `key`, has expired, and remove
    its rows.

    A purchase that still awaits its signature (`blinded`) is refunded in full. Nobody knows whose tickets were left
    unspent, so all signed purchases share the fund.
    """
    fund = state.ticket_funds[key]
    share, rest = divmod(fund.left_micro, fund.sales.sold or 1)
    for name, purchase in sorted(item for item in state.purchases.items() if item[1].key == key):
        if purchase.blinded:
            amount: int = fund.key.amount_micro
        else:
            amount = share + rest
            rest = 0
        state = replace(
            credit_account(state, purchase.buyer, amount),
            purchases=state.purchases.without(name),
            ticket_buyers=state.ticket_buyers.without((key, purchase.buyer)),
        )
    spent = reduce(
        Table.without, [name for name, _ in state.spent_tickets.items() if name[0] == key], state.spent_tickets
    )
    return replace(state, ticket_funds=state.ticket_funds.without(key), spent_tickets=spent)


def release_due_stakes(state: State, now_ms: int) -> State:
    """Move withdrawn stake whose waiting period is over to the free balance. A removed account first repays what the
    treasury has lent it.

    `now_ms` is in Unix milliseconds.
    """
    for key in [key for key, item in state.accounts.items() if item.leaving and item.leaving[0].due_ms <= now_ms]:
        account = state.accounts[key]
        later = tuple(part for part in account.leaving if part.due_ms > now_ms)
        later_micro = sum(part.amount_micro for part in later)
        freed = account.leaving_micro - later_micro
        repaid = min(freed, max(0, account.lent_micro - later_micro)) if account.removed else 0
        state = with_account(state, key, leaving=later, lent_micro=account.lent_micro - repaid)
        state = credit_account(state, key, freed - repaid)
        if repaid:
            state = credit_treasury(state, repaid)
    return state


def _drop_expired(table: Table[K, V], now: int, until_ms: Callable[[V], int]) -> Table[K, V]:
    """Return the table without the rows whose expiry, given by `until_ms`, is before the Unix time `now`."""
    for key in [key for key, value in table.items() if until_ms(value) < now]:
        table = table.without(key)
    return table


def _remove_offer(state: State, key: Digest, offer: Offer) -> State:
    """Remove an offer from the table of offers and from its provider's account."""
    left = tuple(other for other in state.accounts[offer.provider].offers if other != key)
    return replace(with_account(state, offer.provider, offers=left), offers=state.offers.without(key))
