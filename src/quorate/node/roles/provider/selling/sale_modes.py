"""Handles the modes of sale that need more than a price: stoppable jobs, reserved machines, and work for friends."""

from __future__ import annotations

from collections.abc import Callable, Mapping

from quorate.jobs.member.lease import LeaseState
from quorate.market.asks.answers import Seller
from quorate.market.pricing import in_tiers, price_at_most
from quorate.market.reservations import for_nothing, stoppable
from quorate.model.market.request_for_offers import Ask
from quorate.model.offer import Offer
from quorate.node.channels import ChannelSide
from quorate.node.loop.loop_turn import Turn
from quorate.node.node import Node
from quorate.node.roles.provider.selling.bids import Answers
from quorate.node.roles.provider.selling.friends import FriendSales
from quorate.node.roles.provider.selling.reservations import Bookings
from quorate.node.roles.provider.selling.slot_scheduler import SlotScheduler


class SaleModes:
    """A provider's modes of sale. `standing` returns its public offer. Call `open` once its slots are ready."""

    _holds: SlotScheduler

    def __init__(
        self,
        node: Node,
        leases: Mapping[bytes, LeaseState],
        channels: ChannelSide,
        answers: Answers,
        standing: Callable[[], Offer],
    ) -> None:
        self.friend_sales = FriendSales(node, leases, standing)
        self.bookings = Bookings(node, channels, answers.given, lambda hold: self._holds.free_for(hold))
        answers.rules |= {"stoppable": self._stoppable, "reserved": self._reserved, "friend": self._friend}

    def open(self, holds: SlotScheduler) -> None:
        self._holds = holds
        holds.kept, holds.reservation_of = self.bookings.kept, self.bookings.of_job

    def refusal(self, state: LeaseState) -> str:
        """Return why a validated assignment is refused, or "" if it is accepted."""
        return self.bookings.refusal(state) or self.friend_sales.take(state)

    def _stoppable(self, ask: Ask, seller: Seller, turn: Turn) -> Offer | str:
        return stoppable(seller.offer) if self._holds.takes_stoppable() else "it has no machine to spare"

    def _reserved(self, ask: Ask, seller: Seller, turn: Turn) -> Offer | str:
        return self.bookings.answer(ask, seller.offer)

    def _friend(self, ask: Ask, seller: Seller, turn: Turn) -> Offer | str:
        """Price a friend's request at zero if it is within the credit. A function call is checked at its assignment."""
        offer = seller.offer
        max_micro = price_at_most(in_tiers(offer.prices, offer, ask.wanted.privacy), ask.wanted.fuel)
        calls = any(f"function:{one.name}" in ask.wanted.capabilities for one in offer.functions)
        return self.friend_sales.refusal(ask.node, 0 if calls else max_micro) or for_nothing(offer)
