"""Pays a provider's earnings into anonymous notes, in the transaction that pays the provider (docs/spec/notes.md).

Only the free balance is used. Penalties are taken from the stake, so notes do not help to evade them.
"""

from __future__ import annotations

import msgspec

from quorate.crypto.digests import value_digest
from quorate.ledger.account_history import build_movement, record_movement
from quorate.ledger.accounts import check_expiry
from quorate.ledger.anonymity.notes import append_note
from quorate.ledger.rate_limits import MOVES, consume_quota
from quorate.ledger.rule import Done, Incoming
from quorate.ledger.state import PayoutOrder, State, credit_account, with_account
from quorate.ledger.status_codes import Status, refuse_if
from quorate.model.payments.channel import ChannelDrawn
from quorate.model.payments.note import NOTE_FEE_MICRO, NoteKind, ShieldPayouts
from quorate.model.payments.ticket import AMOUNTS_MICRO, ANONYMOUS
from quorate.model.serialization.codec import Value
from quorate.model.services.service import ServiceChanged
from quorate.model.services.service_bill import PostBill
from quorate.model.settlement import Settlement
from quorate.model.units import NodeId
from quorate.verify.stark import notes

NOTES_PER_PAYOUT_MAX = 16
"""Limits the hashing that one payee adds to a transaction. The rest stays due until its next payout."""
TREE_LEAVES_MAX = 2**32 - 1


def set_payout_order(state: State, call: Incoming[ShieldPayouts]) -> Done:
    """Start, change or end the payment of the signer's future earnings into notes. This moves no money."""
    value = call.value
    account = state.accounts[call.signer]
    # Refuse people: their keys can be replaced, and the order would go on paying whoever has the former ones.
    refuse_if(account.role in ("requester", ANONYMOUS), Status.NOT_AUTHORISED, "only a machine has payouts")
    refuse_if(value.amount_micro not in (0, *AMOUNTS_MICRO), Status.MALFORMED, "amount")
    refuse_if(not notes.is_note_digest(value.leaf), Status.MALFORMED, "leaf")
    refuse_if(state.genesis.verifier is None, Status.MALFORMED, "this network has no proof system")
    check_expiry(value.expires_ms, call.block)
    state = consume_quota(state, MOVES, call.signer)
    if not value.amount_micro:
        return Done(with_account(state, call.signer, payout_order=msgspec.UNSET))
    notes.system_of(state.genesis)  # a missing proof system must fail this order, and not a later settlement
    due_micro = account.payout_order.due_micro if account.payout_order else 0
    order = PayoutOrder(amount_micro=value.amount_micro, leaf=value.leaf, due_micro=due_micro)
    return Done(with_account(state, call.signer, payout_order=order))


def shield_payouts(done: Done, value: Value) -> Done:
    """Add the notes that are due to the accounts that the accepted transaction `value` has paid.

    This extends `done`, the transaction's state and events so far. It never refuses, because one provider's order must
    not hold up the payment of others.
    """
    for payee in sorted({payee for event in done.events for payee in _list_payees(event, value)}):
        account = done.state.accounts.get(payee)
        if account and account.payout_order:
            done = _add_due_notes(done, payee, account.payout_order)
    return done


def _list_payees(event: Value, value: Value) -> tuple[NodeId, ...]:
    """Return the accounts that have earned something by `event` of the transaction `value`."""
    match event:
        case Settlement():
            return tuple(paid.account for paid in event.payments if paid.reason in ("price", "attempt"))
        case ChannelDrawn() if event.amount_micro:
            return (event.payee,)
        case ServiceChanged() if isinstance(value, PostBill):
            return event.record.members
    return ()


def _add_due_notes(done: Done, payee: NodeId, order: PayoutOrder) -> Done:
    """Turn the due earnings of `payee` into whole notes, and leave the remainder in its balance."""
    state = done.state
    kind = NoteKind(amount_micro=order.amount_micro, program=None)
    tree = state.note_trees.get(value_digest(kind))
    price = order.amount_micro + NOTE_FEE_MICRO
    # The owner may have sent or staked the remainder since the last payout.
    due_micro = max(0, min(order.due_micro, state.accounts[payee].balance_micro))
    count = min(due_micro // price, NOTES_PER_PAYOUT_MAX, TREE_LEAVES_MAX - (tree.newest.size if tree else 0))
    total = count * price
    state = with_account(state, payee, payout_order=msgspec.structs.replace(order, due_micro=due_micro - total))
    moved = msgspec.structs.replace(build_movement(state, -total, "shielded"), count=count)
    done = Done(record_movement(credit_account(state, payee, -total), payee, moved), done.events)
    for _ in range(count):
        done = append_note(done, kind, order.leaf, payee)
    return done
