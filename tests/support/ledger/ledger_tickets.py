"""Tickets in the `World` of the ledger: a node with a key, and the transactions of buyers and holders."""

from __future__ import annotations

import os
from functools import cache

from tests.support.ledger.ledger_members import admission
from tests.support.ledger.ledger_world import World, seeded

from quorate.crypto import blind_rsa
from quorate.crypto.digests import value_digest
from quorate.crypto.signing import Identity
from quorate.ledger.anonymity.tickets import ticket_message
from quorate.messaging.signed_transactions import nameless_account
from quorate.model.payments.ticket import (
    AMOUNTS_MICRO,
    EPOCH_MS,
    MODULUS_BYTES,
    BuyTicket,
    RedeemTicket,
    SignTicket,
    TicketKey,
)
from quorate.model.units import HOUR_MS

AMOUNT = AMOUNTS_MICRO[0]
rsa_key = cache(lambda name: blind_rsa.new_key(MODULUS_BYTES))


class Booth:
    def __init__(self, world: World, name: str = "issuer") -> None:
        self.world, self.issuer = world, seeded(name)
        self.modulus, self._prime = rsa_key(name)
        assert world.status(world.node, admission(world, self.issuer, role="node")) == "ok"
        self.key = TicketKey(world.network, self.issuer.node_id, world.now // EPOCH_MS, AMOUNT, self.modulus, b"")
        self.id = value_digest(self.key)
        assert world.status(self.issuer, self.key) == "ok"

    def purchase(self) -> BuyTicket:
        blinded = b"\0" + os.urandom(MODULUS_BYTES - 1)
        return BuyTicket(self.world.network, self.id, self.key.epoch, blinded, self.world.now + HOUR_MS)

    def signed(self, buyer: Identity, purchase: BuyTicket) -> SignTicket:
        return SignTicket(self.world.network, buyer.node_id, value_digest(purchase), self._sign(purchase.blinded))

    def _sign(self, blinded: bytes) -> bytes:
        return blind_rsa.sign_blindly(self.modulus, self._prime, blinded, os.urandom)

    def sell(self, buyer: Identity) -> None:
        purchase = self.purchase()
        assert (
            self.world.status(buyer, purchase) == self.world.status(self.issuer, self.signed(buyer, purchase)) == "ok"
        )

    def ticket(self, name: str) -> tuple[Identity, RedeemTicket]:
        """A fresh account with a signed ticket. The ledger cannot tell whether anybody has paid for this one."""
        holder, prefix = seeded(name), os.urandom(32)
        self.world.post(holder, nameless_account(holder, self.world.network))
        message = ticket_message(self.id, prefix, holder.node_id)
        blinded = blind_rsa.blinded(self.modulus, message, os.urandom)
        signature = blind_rsa.unblinded(self.modulus, message, self._sign(blinded.message), blinded.inverse)
        return holder, RedeemTicket(self.world.network, self.id, self.key.epoch, prefix, signature, bytes(32))
