"""The rules of tickets: blindly signed amounts that pay for a job without revealing the payer (docs/adr/privacy.md).

    balance ──BuyTicket──▶ held ──SignTicket──▶ the key's fund ──RedeemTicket──▶ balance of a fresh identity

Each issuing key has its own fund, so an issuer that signs unpaid tickets can take no more than was bought from it. The
remainder goes back to the buyers when the key expires (`ledger.expiry`).

Each rule takes a transaction in `call`, and returns the new state with the events to log, or raises Refusal.
"""

from __future__ import annotations

import msgspec

from quorate.crypto import blind_rsa
from quorate.crypto.digests import digest
from quorate.ledger.account_history import build_movement, record_movement
from quorate.ledger.accounts import check_expiry
from quorate.ledger.rate_limits import MOVES, consume_quota
from quorate.ledger.rule import Done, Incoming
from quorate.ledger.state import Purchase, State, TicketFund, credit_account, replace, with_account
from quorate.ledger.status_codes import Refusal, Status, refuse_if
from quorate.model.payments.ticket import (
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
    """Return the message that an issuer signs blindly to create an anonymous payment ticket.

    `key` is the digest of the issuing key, which covers the network, period and amount. `prefix` is the buyer's random
    bytes for the blind signature. `holder` is the only account that can redeem the ticket.
    """
    return prefix + digest("ticket", key, holder)


def list_valid_funds(state: State, issuer: NodeId, now_ms: int) -> list[TicketFund]:
    """Return the funds of the issuer's keys that are valid at the Unix time `now_ms`, the oldest first."""
    own = (fund for fund in state.ticket_funds.values() if fund.key.issuer == issuer)
    valid = (fund for fund in own if fund.key.epoch <= now_ms // EPOCH_MS < fund.key.epoch + 2)
    return sorted(valid, key=lambda fund: (fund.key.epoch, fund.key.amount_micro))


def post_ticket_key(state: State, call: Incoming[TicketKey]) -> Done:
    """Register an issuer's key for tickets of one amount and period, with an empty fund."""
    key = call.value
    account = state.accounts[call.signer]
    now_ms = call.block.time_ms
    refuse_if(key.amount_micro not in AMOUNTS_MICRO, Status.MALFORMED, "amount")
    refuse_if(not blind_rsa.is_modulus(key.modulus), Status.WEAK_KEY, "modulus")
    refuse_if(key.issuer != call.signer or account.role != "node" or not account.name, Status.NOT_AUTHORISED)
    refuse_if(key.epoch != now_ms // EPOCH_MS, Status.TICKET_EXPIRED)
    # An issuer has one key per epoch and amount. With more, it could recognise buyers by the key that it gave them.
    taken = {(fund.key.epoch, fund.key.amount_micro) for fund in list_valid_funds(state, key.issuer, now_ms)}
    refuse_if((key.epoch, key.amount_micro) in taken, Status.TICKET_KEY_TAKEN)
    return _publish_fund(state, call.id, TicketFund(TicketsSold(key, sold=0, buyers=0), place=0))


def buy_ticket(state: State, call: Incoming[BuyTicket]) -> Done:
    """Take the price of a ticket from the signer's balance, and hold it until the issuer signs the ticket.

    Repeating a purchase changes nothing for as long as its key is valid, so a client can always finish it.
    """
    value = call.value
    if call.signer + call.id in state.purchases:
        return Done(state)
    check_expiry(call.value.expires_ms, call.block)
    refuse_if(value.epoch < call.block.time_ms // EPOCH_MS, Status.TICKET_EXPIRED)
    key = _require_fund(state, value).key
    refuse_if(value.blinded >= key.modulus, Status.TICKET_FORGED, "blinded")
    refuse_if(state.accounts[call.signer].balance_micro < key.amount_micro, Status.BALANCE_TOO_LOW)
    state = credit_account(consume_quota(state, MOVES, call.signer), call.signer, -key.amount_micro)
    state = record_movement(state, call.signer, build_movement(state, -key.amount_micro, "ticket"))
    purchase = Purchase(key=value.key, buyer=call.signer, blinded=value.blinded)
    return Done(replace(state, purchases=state.purchases.put(call.signer + call.id, purchase)))


def sign_ticket(state: State, call: Incoming[SignTicket]) -> Done:
    """Verify the issuer's blind signature for a purchased ticket, and move the price into the key's fund.

    Anybody may post the signature, because only the issuer can have created it.
    """
    name = call.value.buyer + call.value.purchase
    if (purchase := state.purchases.get(name)) is None:
        raise Refusal(Status.TICKET_KEY_UNKNOWN, "no such purchase")
    if not purchase.blinded:
        return Done(consume_quota(state, MOVES, call.signer))
    fund = state.ticket_funds[purchase.key]
    buyer = (purchase.key, purchase.buyer)
    refuse_if(
        not blind_rsa.answers(fund.key.modulus, purchase.blinded, call.value.blind_signature), Status.TICKET_FORGED
    )
    is_new = buyer not in state.ticket_buyers and state.accounts[purchase.buyer].role != ANONYMOUS
    state = replace(
        state,
        purchases=state.purchases.put(name, msgspec.structs.replace(purchase, blinded=b"")),
        ticket_buyers=state.ticket_buyers.put(buyer, True),
    )
    sales = TicketsSold(fund.key, sold=fund.sales.sold + 1, buyers=fund.sales.buyers + is_new)
    return _publish_fund(state, purchase.key, msgspec.structs.replace(fund, sales=sales))


def redeem_ticket(state: State, call: Incoming[RedeemTicket]) -> Done:
    """Verify a ticket, mark it as spent, and pay its amount from the issuing key's fund to the signer."""
    value = call.value
    refuse_if(call.block.time_ms >= valid_until_ms(value.epoch), Status.TICKET_EXPIRED)
    fund = _require_fund(state, value)
    message = ticket_message(value.key, value.prefix, call.signer)
    refuse_if(not blind_rsa.verifies(fund.key.modulus, message, value.signature), Status.TICKET_FORGED)
    refuse_if((value.key, message) in state.spent_tickets, Status.TICKET_SPENT)
    # An issuer can sign tickets that nobody bought, so a fund never pays for more than were sold.
    refuse_if(fund.redeemed >= fund.sales.sold, Status.TICKET_FUND_EMPTY)
    state = replace(
        credit_account(state, call.signer, fund.key.amount_micro),
        ticket_funds=state.ticket_funds.put(value.key, msgspec.structs.replace(fund, redeemed=fund.redeemed + 1)),
        spent_tickets=state.spent_tickets.put((value.key, message), True),
    )
    return Done(state if state.accounts[call.signer].name else with_account(state, call.signer, role=ANONYMOUS))


def _require_fund(state: State, value: BuyTicket | RedeemTicket) -> TicketFund:
    """Return the fund of the ticket's issuing key. Raise Refusal if that key is unknown for the period."""
    fund = state.ticket_funds.get(value.key)
    if fund is None or fund.key.epoch != value.epoch:
        raise Refusal(Status.TICKET_KEY_UNKNOWN)
    return fund


def _publish_fund(state: State, key: Digest, fund: TicketFund) -> Done:
    """Store the fund of the issuing key with the digest `key`, and log an event with its sales so far."""
    fund = msgspec.structs.replace(fund, place=state.events)
    return Done(replace(state, ticket_funds=state.ticket_funds.put(key, fund)), (fund.sales,))
