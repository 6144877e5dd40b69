"""Charges for the results and proofs that a job puts on the ledger (docs/adr/ledger.md).

    balance, then stake ──a result or a proof is posted──▶ deposit ──it was needed──▶ back; the requester pays the fee
                                                              └──it was not──▶ burnt

Fees are burnt, because the treasury may be the account of an accomplice. They are no part of the settlement, so a
receipt does not show them. Loads are counted in KiB.
"""

from __future__ import annotations

from msgspec.structs import replace as changed

from quorate.ledger.account_history import build_movement, record_movement
from quorate.ledger.rate_limits import WAIVED_KIB, consume_quota, count_remaining
from quorate.ledger.reputation import withdraw_unbacked_offers
from quorate.ledger.stakes import confiscate_stake, start_unbonding
from quorate.ledger.state import Deposit, Escrow, State, replace, with_account, with_escrow
from quorate.ledger.status_codes import Status, refuse_if
from quorate.model.settlement import Settlement
from quorate.model.transaction import PostResultPart
from quorate.model.units import KIB, Digest, NodeId

KIB_PER_PRICE = 1_024
"""A MiB of results costs as much as a KiB of a contract, because blocks are deleted after weeks and contracts never."""
FLAT_KIB = 1_024
"""The check of a proof, or a round that was forced too early, counts as this many KiB."""
PATIENCE_MS = 30_000
"""No honest member forces a round sooner after the draw, unless the agreement would otherwise expire first."""
CLOCK_MARGIN_MS = 15_000
"""The time of a block can lag behind the clock of a member."""


def count_kib(size_bytes: int) -> int:
    """Return the size in KiB, rounded down. Less than a KiB is small beside the signatures of its transaction."""
    return size_bytes // KIB


def compute_fee_micro(state: State, load_kib: int) -> int:
    """Return the fee for a load, rounded up. A deposit has the same amount."""
    return -(-state.genesis.kibibyte_micro * load_kib // KIB_PER_PRICE)


def require_funds(state: State, key: NodeId, load_kib: int) -> None:
    """Raise Refusal unless the balance and the stake of account `key` cover the fee for a load."""
    fee = compute_fee_micro(state, load_kib)
    is_lacking = state.rules.holds_deposits and sum(_split_debit(state, key, fee)) < fee
    refuse_if(is_lacking, Status.BALANCE_TOO_LOW, str(fee))


def charge_fee(state: State, escrow: Escrow, key: NodeId, load_kib: int, why: str) -> State:
    """Burn the fee for a load from the balance and the stake of account `key`, as far as they reach."""
    if not state.rules.holds_deposits:
        return state
    return _collect(state, escrow, key, compute_fee_micro(state, load_kib), why)[0]


def hold_early_force_deposit(state: State, escrow: Escrow, member: NodeId) -> State:
    """Hold a deposit that `member` will lose, if it forces a round before the requester could be considered stalled.

    `escrow` is the state before the member's transaction.
    """
    patient_ms = min(escrow.opened.time_ms + PATIENCE_MS, escrow.agreement.settle_by_ms - PATIENCE_MS)
    is_asked_to_end = escrow.pending is not None
    if not state.rules.holds_deposits or is_asked_to_end or state.time_ms >= patient_ms - CLOCK_MARGIN_MS:
        return state
    key = escrow.terms.agreement_id
    return _hold(state, key, changed(_get_deposit(state, key, member), is_early=True), FLAT_KIB)


def hold_deposit(state: State, agreement: Digest, member: NodeId, load_kib: int) -> State:
    """Hold the deposit for a small result or a proof of `member`.

    A member that lacks the money is not refused, because it would lose its bond for a missing reveal.
    """
    if not state.rules.holds_deposits or not load_kib:
        return state
    deposit = _get_deposit(state, agreement, member)
    return _hold(state, agreement, changed(deposit, needed_kib=deposit.needed_kib + load_kib), load_kib)


def hold_part_deposit(state: State, part: PostResultPart, member: NodeId) -> State:
    """Hold the deposit for a part of a large result. Raise Refusal unless `member` can afford all remaining parts."""
    if not state.rules.holds_deposits:
        return state
    require_funds(state, member, count_kib(len(part.data) + part.left_bytes))
    deposit = _get_deposit(state, part.agreement, member)
    load_kib = count_kib(len(part.data))
    # An upload that begins again leaves its earlier parts in the deposit, but they never count as needed.
    upload_kib = load_kib + (deposit.unfinished_kib if part.offset else 0)
    if part.left_bytes:
        deposit = changed(deposit, unfinished_kib=upload_kib)
    else:
        deposit = changed(deposit, unfinished_kib=0, needed_kib=deposit.needed_kib + upload_kib)
    return _hold(state, part.agreement, deposit, load_kib)


def bill_false_report(state: State, escrow: Escrow, load_kib: int) -> State:
    """Charge the requester for the check of a valid proof that its side has reported as false.

    An open escrow pays when it closes, so a report needs no free money. A node usually has none of its own.
    """
    if not state.rules.holds_deposits:
        return state
    if escrow.settlement is not None:
        return charge_fee(state, escrow, escrow.agreement.requester, load_kib, "false report")
    key = escrow.terms.agreement_id
    deposit = _get_deposit(state, key, escrow.agreement.requester)
    return _hold(state, key, changed(deposit, needed_kib=deposit.needed_kib + load_kib), load_kib=0)


def settle_deposits(state: State, escrow: Escrow, settlement: Settlement) -> State:
    """Refund the deposits of a job that ends, and burn each fee from the party that has caused the load.

    `escrow` is the state before the settlement, whose payments have already been made.
    """
    deposits = escrow.deposits or ()
    for deposit in deposits:
        state = _release(state, deposit)
    earned = sum(paid.amount_micro for paid in settlement.payments if paid.reason in ("price", "attempt"))
    # The requester has authorised only its escrow, so the fees never exceed what came back from there.
    spare_micro = escrow.balance_micro - earned
    early = next((deposit.account for deposit in deposits if deposit.is_early), None)
    for deposit in deposits:
        owed = compute_fee_micro(state, _count_needed_kib(escrow, settlement, deposit))
        posted_micro = compute_fee_micro(state, deposit.posted_kib)  # the deposit may have fallen short of it
        lost = max(0, posted_micro - owed)
        if early is not None:  # its early forcing made the others post
            state, taken = _collect(state, escrow, early, owed, "lost deposit")
            owed -= taken
        state, taken = _collect(state, escrow, escrow.agreement.requester, min(owed, spare_micro), "ledger fee")
        spare_micro -= taken
        state, unpaid = _waive(state, escrow, deposit.account, owed - taken)
        state, _ = _collect(state, escrow, deposit.account, min(posted_micro, lost + unpaid), "lost deposit")
    return state


def _count_needed_kib(escrow: Escrow, settlement: Settlement, deposit: Deposit) -> int:
    """Return how much of a member's load an honest member would have posted too."""
    member = deposit.account
    outcomes = {event.kind for event in settlement.reputation if event.account == member}
    if deposit.is_early or member in escrow.terms.refuted or "dissented" in outcomes:
        return 0
    # If a result was accepted, the requester or a faster member cut the upload short. Otherwise the member abandoned
    # it.
    return deposit.needed_kib + (deposit.unfinished_kib if settlement.accepted else 0)


def _waive(state: State, escrow: Escrow, member: NodeId, unpaid_micro: int) -> tuple[State, int]:
    """Waive a fee that the escrow could not pay, within the hourly quota of `member`. Return the new state and the
    rest, which the member pays.

    Without the quota, two accomplices could load the ledger for the price of a nearly empty escrow.
    """
    if not unpaid_micro:
        return state, 0
    # A requester that equivocates passes its bond to the members. That must not save two accomplices the fee.
    kept = min(unpaid_micro, escrow.agreement.bond_micro - escrow.bond_micro)
    wanted_kib = -(-(unpaid_micro - kept) * KIB_PER_PRICE // state.genesis.kibibyte_micro)
    waived_kib = min(wanted_kib, count_remaining(state, WAIVED_KIB, member))
    if waived_kib:
        state = consume_quota(state, WAIVED_KIB, member, uses=waived_kib)
    return state, max(kept, unpaid_micro - compute_fee_micro(state, waived_kib))


def _get_deposit(state: State, agreement: Digest, key: NodeId) -> Deposit:
    deposits = state.escrows[agreement].deposits or ()
    return next((deposit for deposit in deposits if deposit.account == key), Deposit(account=key))


def _hold(state: State, agreement: Digest, deposit: Deposit, load_kib: int) -> State:
    """Store `deposit` in its escrow, and add to it the fee for `load_kib`, as far as its account can pay."""
    posted_kib = deposit.posted_kib + load_kib
    # The fee is rounded once for the whole load, so that many parts cost no more than the requester is charged.
    fee = compute_fee_micro(state, posted_kib) - compute_fee_micro(state, deposit.posted_kib)
    from_balance, from_stake = _split_debit(state, deposit.account, fee)
    state = _add_funds(state, deposit.account, -from_balance, -from_stake)
    deposit = changed(
        deposit,
        posted_kib=posted_kib,
        balance_micro=deposit.balance_micro + from_balance,
        stake_micro=deposit.stake_micro + from_stake,
    )
    escrow = state.escrows[agreement]
    others = (other for other in escrow.deposits or () if other.account != deposit.account)
    return with_escrow(state, changed(escrow, deposits=(*others, deposit)))


def _release(state: State, deposit: Deposit) -> State:
    """Return a deposit to the balance and stake that it came from, so that lent stake never becomes spendable."""
    state = _add_funds(state, deposit.account, deposit.balance_micro, deposit.stake_micro)
    if state.accounts[deposit.account].removed:
        return start_unbonding(state, deposit.account, deposit.stake_micro)
    return state


def _collect(state: State, escrow: Escrow, key: NodeId, most_micro: int, why: str) -> tuple[State, int]:
    """Burn up to `most_micro` of the balance and then the stake of account `key`, also if that is being withdrawn.
    Return the new state and the amount."""
    from_balance = min(most_micro, state.accounts[key].balance_micro)
    state, from_stake = confiscate_stake(_add_funds(state, key, -from_balance, 0), key, most_micro - from_balance)
    taken = from_balance + from_stake
    state = replace(state, council=changed(state.council, burnt_micro=state.council.burnt_micro + taken))
    state = record_movement(state, key, build_movement(state, -taken, why, job=escrow.agreement.job))
    return withdraw_unbacked_offers(state, key) if from_stake else state, taken


def _split_debit(state: State, key: NodeId, most_micro: int) -> tuple[int, int]:
    """Return how much of `most_micro` the balance of account `key` can pay, and how much of the rest its stake can.

    The balance comes first, because the stake may be lent by the treasury. Stake that is pledged as a surety is exempt.
    """
    account = state.accounts[key]
    from_balance = min(most_micro, account.balance_micro)
    unbound = max(0, account.stake_micro - account.bound_micro(state.time_ms))
    return from_balance, min(most_micro - from_balance, unbound)


def _add_funds(state: State, key: NodeId, balance_micro: int, stake_micro: int) -> State:
    account = state.accounts[key]
    return with_account(
        state, key, balance_micro=account.balance_micro + balance_micro, stake_micro=account.stake_micro + stake_micro
    )
