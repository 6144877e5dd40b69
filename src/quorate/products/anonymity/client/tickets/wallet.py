"""The files in a ticket's directory, client/tickets/<name>/, besides those in `../one_time_identities.py`.

order.key     the purchase, which is saved before it is sent and deleted once the ticket is signed
ticket.key    the signed ticket, with the seed of the only identity that can redeem it
"""

from __future__ import annotations

import contextlib
from typing import Literal

import msgspec

from quorate.client.keys.keyring import Keyring
from quorate.crypto.digests import digest, value_digest
from quorate.crypto.signing import Identity
from quorate.errors import MissingKey
from quorate.files.keys import write_secret
from quorate.ledger.anonymity.tickets import ticket_message
from quorate.model.payments.ticket import BuyTicket, TicketKey, valid_until_ms
from quorate.model.signing.identity import Suite
from quorate.products.anonymity.client.one_time_identities import Holder, HolderFolder

FOLDER = "tickets"
TicketState = Literal["unsigned", "ready", "redeemed", "used", "expired", "closed"]


class Ticket(msgspec.Struct, frozen=True):
    """A stored ticket. `signature` is empty until the issuer has signed it."""

    key: TicketKey
    suite: Suite
    seed: bytes
    prefix: bytes  # random bytes that are part of the blindly signed message
    bought_ms: int
    signature: bytes = b""

    def __repr__(self) -> str:
        return f"Ticket({self.key.amount_micro})"

    @property
    def identity(self) -> Identity:
        return Identity.generate(self.suite, lambda size: digest("ticket identity", self.seed))

    @property
    def message(self) -> bytes:
        return ticket_message(value_digest(self.key), self.prefix, self.identity.node_id)


class TicketOrder(msgspec.Struct, frozen=True):
    """A pending purchase. `payer` is the used ticket whose change pays for it, or "" for the user's account."""

    ticket: Ticket
    purchase: BuyTicket
    inverse: bytes  # the inverse of the blinding factor, which unblinds the issuer's signature
    payer: str


class TicketFolder(HolderFolder):
    paper = "ticket"

    @property
    def ticket(self) -> Ticket:
        try:
            return self._read("ticket.key", Ticket)
        except MissingKey:
            return self.order.ticket

    @property
    def order(self) -> TicketOrder:
        return self._read("order.key", TicketOrder)

    @property
    def holder(self) -> Holder:
        ticket = self.ticket
        return Holder(ticket.identity, ticket.key.issuer, ticket.key.amount_micro, ticket.bought_ms)

    def save_order(self, order: TicketOrder) -> None:
        write_secret(self._path / "order.key", msgspec.msgpack.encode(order))

    def save_ticket(self, ticket: Ticket) -> None:
        self._write_once("ticket.key", msgspec.msgpack.encode(ticket))
        self.drop_order()  # the order could prove whose ticket this is

    def drop_order(self) -> None:
        (self._path / "order.key").unlink(missing_ok=True)
        with contextlib.suppress(OSError):
            self._path.rmdir()

    def state(self, now_ms: int) -> TicketState:
        if self.has("closed"):
            return "closed"
        if self.has("redeemed"):
            return "used" if self.is_used else "redeemed"
        if valid_until_ms(self.ticket.key.epoch) <= now_ms:
            return "expired"
        return "ready" if self.has("ticket.key") else "unsigned"


class Wallet:
    def __init__(self, keyring: Keyring) -> None:
        self._user = keyring.folder

    def folder(self, name: str) -> TicketFolder:
        return TicketFolder(self._user / FOLDER / name)

    def all(self) -> list[TicketFolder]:
        """Return the directories of all tickets, oldest first."""
        found = map(TicketFolder, sorted((self._user / FOLDER).glob("*")))
        whole = (one for one in found if one.has("ticket.key") or one.has("order.key"))
        return sorted(whole, key=lambda one: one.ticket.bought_ms)
