"""The rules of tickets (docs/adr/0105).

    balance ──BuyTicket──▶ held ──SignTicket──▶ the key's fund ──RedeemTicket──▶ balance of a fresh identity

Each key has its own fund, so an issuer that signs without being paid can take no more than was bought from it. What is
left when a key ends goes back to its buyers (`state.tickets_ended`).
"""

from __future__ import annotations

import msgspec

from quorate.crypto import blind_rsa
from quorate.crypto.digests import digest
from quorate.ledger.account_history import movement, noted
from quorate.ledger.accounts import refuse_out_of_term
from quorate.ledger.rate_limits import MOVES, used
from quorate.ledger.rule import Done, Incoming
from quorate.ledger.state import Purchase, State, TicketFund, credited, replace, with_account
from quorate.ledger.status_codes import Refusal, Status, refuse_if
from quorate.model.ticket import (
    AMOUNTS_MICRO,
    ANONYMOUS,
    EPOCH_MS,
    BuyTicket,
    RedeemTicket,
    SignTicket,
    TicketKey,
    TicketsSold,
    valid_until_ms,
)
from quorate.model.units import Digest, NodeId


def ticket_message(key: Digest, prefix: bytes, holder: NodeId) -> bytes:
    """What the issuer signs without seeing it. The name of the key covers network, epoch and amount."""
    return prefix + digest("ticket", key, holder)


def funds_of(state: State, issuer: NodeId, now_ms: int) -> list[TicketFund]:
    """The funds of the issuer's valid keys, the oldest first."""
    own = (fund for fund in state.ticket_funds.values() if fund.key.issuer == issuer)
    valid = (fund for fund in own if fund.key.epoch <= now_ms // EPOCH_MS < fund.key.epoch + 2)
    return sorted(valid, key=lambda fund: (fund.key.epoch, fund.key.amount_micro))


def post_key(state: State, call: Incoming[TicketKey]) -> Done:
    key, account, now_ms = call.value, state.accounts[call.signer], call.block.time_ms
    refuse_if(key.amount_micro not in AMOUNTS_MICRO, Status.MALFORMED, "amount")
    refuse_if(not blind_rsa.is_modulus(key.modulus), Status.WEAK_KEY, "modulus")
    refuse_if(key.issuer != call.signer or account.role != "node" or not account.name, Status.NOT_AUTHORISED)
    refuse_if(key.epoch != now_ms // EPOCH_MS, Status.TICKET_EXPIRED)
    taken = {(fund.key.epoch, fund.key.amount_micro) for fund in funds_of(state, key.issuer, now_ms)}
    refuse_if((key.epoch, key.amount_micro) in taken, Status.TICKET_KEY_TAKEN)
    return _told(state, call.id, TicketFund(TicketsSold(key, sold=0, buyers=0), place=0))


def buy(state: State, call: Incoming[BuyTicket]) -> Done:
    """The same purchase again changes nothing for as long as its key is valid, so a client can always finish it."""
    value = call.value
    if call.signer + call.id in state.purchases:
        return Done(state)
    refuse_out_of_term(call.value.expires_ms, call.block)
    refuse_if(value.epoch < call.block.time_ms // EPOCH_MS, Status.TICKET_EXPIRED)
    key = _fund(state, value).key
    refuse_if(value.blinded >= key.modulus, Status.TICKET_FORGED, "blinded")
    refuse_if(state.accounts[call.signer].balance_micro < key.amount_micro, Status.BALANCE_TOO_LOW)
    state = credited(used(state, MOVES, call.signer), call.signer, -key.amount_micro)
    state = noted(state, call.signer, movement(state, -key.amount_micro, "ticket"))
    purchase = Purchase(value.key, call.signer, value.blinded)
    return Done(replace(state, purchases=state.purchases.put(call.signer + call.id, purchase)))


def sign(state: State, call: Incoming[SignTicket]) -> Done:
    """Anybody may bring the signature: only the issuer can have made it."""
    name = call.value.buyer + call.value.purchase
    if (purchase := state.purchases.get(name)) is None:
        raise Refusal(Status.TICKET_KEY_UNKNOWN, "no such purchase")
    if not purchase.blinded:
        return Done(used(state, MOVES, call.signer))
    fund, buyer = state.ticket_funds[purchase.key], (purchase.key, purchase.buyer)
    refuse_if(
        not blind_rsa.answers(fund.key.modulus, purchase.blinded, call.value.blind_signature), Status.TICKET_FORGED
    )
    is_new = buyer not in state.ticket_buyers and state.accounts[purchase.buyer].role != ANONYMOUS
    state = replace(
        state,
        purchases=state.purchases.put(name, msgspec.structs.replace(purchase, blinded=b"")),
        ticket_buyers=state.ticket_buyers.put(buyer, True),
    )
    sales = TicketsSold(fund.key, fund.sales.sold + 1, fund.sales.buyers + is_new)
    return _told(state, purchase.key, msgspec.structs.replace(fund, sales=sales))


def redeem(state: State, call: Incoming[RedeemTicket]) -> Done:
    value = call.value
    refuse_if(call.block.time_ms >= valid_until_ms(value.epoch), Status.TICKET_EXPIRED)
    fund, message = _fund(state, value), ticket_message(value.key, value.prefix, call.signer)
    refuse_if(not blind_rsa.verifies(fund.key.modulus, message, value.signature), Status.TICKET_FORGED)
    refuse_if((value.key, message) in state.spent_tickets, Status.TICKET_SPENT)
    refuse_if(fund.redeemed >= fund.sales.sold, Status.TICKET_FUND_EMPTY)
    state = replace(
        credited(state, call.signer, fund.key.amount_micro),
        ticket_funds=state.ticket_funds.put(value.key, msgspec.structs.replace(fund, redeemed=fund.redeemed + 1)),
        spent_tickets=state.spent_tickets.put((value.key, message), True),
    )
    return Done(state if state.accounts[call.signer].name else with_account(state, call.signer, role=ANONYMOUS))


def _fund(state: State, value: BuyTicket | RedeemTicket) -> TicketFund:
    fund = state.ticket_funds.get(value.key)
    if fund is None or fund.key.epoch != value.epoch:
        raise Refusal(Status.TICKET_KEY_UNKNOWN)
    return fund


def _told(state: State, key: Digest, fund: TicketFund) -> Done:
    fund = msgspec.structs.replace(fund, place=state.events)
    return Done(replace(state, ticket_funds=state.ticket_funds.put(key, fund)), (fund.sales,))
