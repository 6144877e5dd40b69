"""The endpoints for tickets. A holder calls the public ones without a session, so the buyer stays anonymous."""

from __future__ import annotations

from typing import TYPE_CHECKING

from quorate.api.endpoints.registry import ApiRole, Caller, Scope
from quorate.model.payments.money import MoneyOrder
from quorate.model.payments.ticket import Redemption, SignTicket, TicketAmount, TicketSales, TicketTerms

if TYPE_CHECKING:
    from quorate.products.anonymity.node.ticket_issuer import Issuer

ISSUER: ApiRole[Issuer] = ApiRole("issuer")


@ISSUER.endpoint("GET", "/v1/tickets", Scope.PUBLIC, weight=50)
async def ticket_sales(handler: Issuer, caller: Caller, request: None) -> TicketSales:
    """List the node's ticket keys, and how many accounts have bought tickets under each. Verify the proofs first."""
    return await handler.sales()


@ISSUER.endpoint("POST", "/v1/ticket-keys", Scope.JOBS_SUBMIT, weight=50)
async def open_ticket_sale(handler: Issuer, caller: Caller, request: TicketAmount) -> TicketSales:
    """Register the node's ticket key for this epoch and amount on the ledger, unless it is already there."""
    return await handler.open_sale(request.amount_micro)


@ISSUER.endpoint("POST", "/v1/tickets", Scope.JOBS_SUBMIT, weight=50)
async def buy_ticket(handler: Issuer, caller: Caller, request: MoneyOrder) -> SignTicket:
    """Pay for a ticket with a `buy_ticket` transaction, and return its blind signature. Repeating the request costs
    nothing, and returns the same signature.
    """
    return await handler.sell(request)


@ISSUER.endpoint("POST", "/v1/redemptions", Scope.PUBLIC, status=204, weight=50)
async def redeem_ticket(handler: Issuer, caller: Caller, request: Redemption) -> None:
    """Redeem a ticket: create an account with its amount for a new key. That key can then sign in, and sees only its
    own jobs.
    """
    await handler.redeem(request)


@ISSUER.endpoint("POST", "/v1/ticket-returns", Scope.JOBS_SUBMIT, status=204, weight=50)
async def return_ticket(handler: Issuer, caller: Caller, request: Redemption) -> None:
    """Redeem a ticket of another node, so that its owner can take the money back. No puzzle is needed, and the ticket's
    key cannot sign in here.
    """
    await handler.relay(request)


@ISSUER.endpoint("GET", "/v1/ticket-terms", Scope.SIGNED_IN)
async def ticket_terms(handler: Issuer, caller: Caller, request: None) -> TicketTerms:
    """Return whether the node sells tickets and accepts notes, and the difficulty of its proof-of-work puzzle."""
    return handler.holders.terms


@ISSUER.endpoint("POST", "/v1/ticket-terms", Scope.OWNER)
async def set_ticket_terms(handler: Issuer, caller: Caller, request: TicketTerms) -> TicketTerms:
    """Set whether the node sells tickets and accepts notes, and the difficulty of its proof-of-work puzzle."""
    return await handler.holders.set_terms(request)
