"""Checks what must be true in every state: no money appears or disappears, no amount is negative, and every index is
right.

`check` reads the whole state. Use it in tests, simulations and audits, not for every transaction.
"""

from __future__ import annotations

from collections import Counter

from quorate.errors import InvalidField
from quorate.ledger.reputation import SCORE_MAX
from quorate.ledger.state import Escrow, State
from quorate.model.contracts.contract import ID_BYTES


def held_micro(state: State) -> int:
    """Return the sum of all money on the ledger, in micro-credits. It must equal the initial supply. It includes
    withdrawn (`leaving`) stake, pledges for disputes, tickets not yet signed (`blinded`), and the `pot` of fees."""
    accounts = sum(item.balance_micro + item.stake_micro + item.leaving_micro for item in state.accounts.values())
    accounts += state.treasury_micro or 0
    contracts = sum(record.balance_micro + record.storage_micro for record in state.contracts.values())
    escrows = sum(escrow.balance_micro + escrow.deposit_micro for escrow in state.escrows.values())
    escrows += sum(deposit.held_micro for escrow in state.escrows.values() for deposit in escrow.deposits or ())
    undrawn = sum(undrawn.held_micro + undrawn.pledge_micro for undrawn in state.undrawn.values())
    escrows += sum(case.pledge_micro for case in state.cases.values())
    unsigned = sum(
        state.ticket_funds[purchase.key].key.amount_micro for purchase in state.purchases.values() if purchase.blinded
    )
    tickets = unsigned + sum(fund.left_micro for fund in state.ticket_funds.values())
    tickets += sum(tree.held_micro for tree in state.note_trees.values())
    channels = sum(channel.held_micro for channel in state.channels.values())
    channels += sum(row.record.balance_micro for row in state.services.values())
    return accounts + contracts + escrows + undrawn + tickets + channels + state.pot_micro + state.council.burnt_micro


def list_violations(state: State) -> list[str]:
    """Return one line for each broken invariant."""
    violations = []
    if held_micro(state) != state.supply_micro:
        violations.append(f"supply: {held_micro(state)} held of {state.supply_micro}")
    for key, account in state.accounts.items():
        if min(account.balance_micro, account.stake_micro, account.lent_micro) < 0:
            violations.append(f"account {key.hex()[:16]}: negative")
        if any(offer not in state.offers for offer in account.offers):
            violations.append(f"account {key.hex()[:16]}: an offer that does not stand")
    violations += (
        f"operator {name}: score {score}" for name, score in state.scores.items() if not 0 <= score <= SCORE_MAX
    )
    violations += (
        _list_member_violations(state)
        + _list_ticket_violations(state)
        + _list_channel_violations(state)
        + _list_service_violations(state)
    )
    violations += _list_note_violations(state)
    for contract, record in state.contracts.items():
        if record.balance_micro < 0:
            violations.append(f"contract {contract.hex()[:16]}: negative")
        if state.ids.get(contract[:ID_BYTES]) != contract:
            violations.append(f"contract {contract.hex()[:16]}: its id leads elsewhere")
    for agreement, escrow in state.escrows.items():
        violations += (
            f"escrow {agreement.hex()[:16]}: {problem}" for problem in _list_escrow_violations(state, escrow)
        )
    return violations


def _list_member_violations(state: State) -> list[str]:
    """Return the violations in members' names, governors, stakes and the treasury."""
    names = [account.name for account in state.accounts.values() if account.name and not account.removed]
    violations = ["members: two with one name"] if len(set(names)) < len(names) else []
    if (state.treasury_micro or 0) < 0:
        violations.append("treasury: negative")
    if (named := state.named_governors) and sum(not state.accounts[key].removed for key in named.accounts) < max(
        named.threshold, len(named.members)
    ):
        violations.append("governors: too few, or a removed one")
    for key, account in state.accounts.items():
        if account.removed and (account.offers or account.stake_micro):
            violations.append(f"account {key.hex()[:16]}: removed, with an offer or a stake")
        if any(part.amount_micro <= 0 or part.due_ms <= state.time_ms for part in account.leaving):
            violations.append(f"account {key.hex()[:16]}: leaving stake that is empty or overdue")
    return violations


def _list_ticket_violations(state: State) -> list[str]:
    """Return a line for each fund of tickets whose counts differ from the recorded purchases and spent tickets."""
    sold = Counter(purchase.key for purchase in state.purchases.values() if not purchase.blinded)
    spent = Counter(key for (key, _), _ in state.spent_tickets.items())
    return [
        f"tickets of key {key.hex()[:16]}: {spent[key]} spent of {sold[key]}"
        for key, fund in state.ticket_funds.items()
        if not spent[key] == fund.redeemed <= fund.sales.sold == sold[key]
    ]


def _list_note_violations(state: State) -> list[str]:
    """Return a line for each Merkle tree of notes (anonymous, single-use claims to money or a result) whose counts
    differ from the notes that were added and spent.
    """
    added = Counter(key for (key, _), _ in state.notes.items())
    spent = Counter(key for (key, _), _ in state.spent_notes.items())
    return [
        f"notes of kind {key.hex()[:16]}: {spent[key]} spent of {added[key]}"
        for key, tree in state.note_trees.items()
        if not spent[key] == tree.spent <= tree.newest.size == added[key]
    ]


def _list_channel_violations(state: State) -> list[str]:
    """Return a line for each payment channel that is overdrawn or not listed with its payer."""
    listed = {(key, channel) for key, account in state.accounts.items() for channel in account.channels}
    held = {(channel.opened.payer, key) for key, channel in state.channels.items()}
    violations = [f"channel {key.hex()[:16]}: not listed with its payer" for _, key in listed ^ held]
    overdrawn = (
        key for key, record in state.channels.items() if not 0 <= record.drawn_micro <= record.opened.amount_micro
    )
    return violations + [f"channel {key.hex()[:16]}: overdrawn" for key in overdrawn]


def _list_service_violations(state: State) -> list[str]:
    """Return the violations in the names, balances, members and debts of services."""
    named = {row.record.name: key for key, row in state.services.items() if row.is_live}
    violations = [] if named == dict(state.service_names.items()) else ["services: a name leads elsewhere"]
    for row in state.services.values():
        record = row.record
        broken = {
            "negative": record.balance_micro < 0,
            "refunded, not empty": row.is_refunded and record.balance_micro,
            "its leader has no seat": record.seat_of(record.leader) is None,
            "two members of one operator": len({seat.operator for seat in record.seats + record.copies})
            < len(record.members),
            "owes another sum": record.meter.owed_micro != sum(amount for _, amount in row.debts),
        }
        violations += (f"service {record.name}: {problem}" for problem, is_broken in broken.items() if is_broken)
    return violations


def _list_escrow_violations(state: State, escrow: Escrow) -> list[str]:
    """Return a line for each impossible amount in an escrow, and if its job is recorded with another escrow."""
    violations = []
    if not 0 <= escrow.bond_micro <= escrow.balance_micro:
        violations.append("bond above its balance")
    if escrow.settlement is not None:
        if escrow.balance_micro or escrow.deposit_micro or escrow.deposits or escrow.pending:
            violations.append("settled, not empty")
        paid = sum(item.amount_micro for item in escrow.settlement.payments if item.reason not in ("slash", "transfer"))
        if paid > escrow.opened.escrow_micro + (escrow.added_micro or 0):
            violations.append("paid more than it held")
    else:
        taken = state.jobs.get(escrow.agreement.job)
        if taken is not None and taken.agreement != escrow.terms.agreement_id:
            violations.append("another escrow of its job")
    return violations


def check(state: State) -> None:
    """Raise InvalidField if money has appeared or vanished, an amount is negative, or an index is wrong."""
    violations = list_violations(state)
    if violations:
        raise InvalidField(
            "the ledger's state violates its invariants: " + "; ".join(violations[:4]), field="ledger state"
        )
