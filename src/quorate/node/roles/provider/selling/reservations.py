"""A provider's reservations of machines. Payments are tracked in each booking's channel (docs/adr/market.md)."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

import msgspec

from quorate.errors import UserError
from quorate.jobs.member.lease import LeaseState
from quorate.market import reservations
from quorate.market.reservations import NO_ROOM
from quorate.messaging.envelopes import Message
from quorate.model.buying import Hold
from quorate.model.market.preemption import KeepMachines, MachinesKept
from quorate.model.market.request_for_offers import Ask
from quorate.model.offer import Offer, prices_of
from quorate.model.serialization.codec import decode
from quorate.model.units import Digest, MicroCredits, NodeId
from quorate.node.channels import ChannelSide
from quorate.node.loop.loop_turn import Turn
from quorate.node.loop.rows import pack, unpack
from quorate.node.node import Node

ROWS = "booking"
UNPAID_MS = 30_000
"""How long machines are held before the first payment."""
LAPSES_MAX, LAPSE_COUNTS_MS = 3, 3_600_000
"""A node that has left `LAPSES_MAX` bookings unpaid within this time cannot book, or it could keep machines idle
forever. The limit is above one, so that a single lost message does not bar an honest node."""
BOOKINGS_MAX = 256


class Booked(msgspec.Struct, frozen=True):
    node: NodeId
    requester: NodeId
    hold: Hold  # the number of machines, and their time
    minute_micro: int  # the price of one machine for one minute
    channel: Digest
    booked_ms: int
    has_lapsed: bool = False  # it ended without its first payment, and counts towards `LAPSES_MAX`


class Bookings:
    """A provider's bookings. `given` looks up one of its bids by digest, and `free_for` counts the free machines."""

    def __init__(
        self,
        node: Node,
        channels: ChannelSide,
        given: Callable[[Digest], Offer | None],
        free_for: Callable[[Hold], int],
    ) -> None:
        self._node = node
        self._channels = channels
        self._given = given
        self._free_for = free_for
        saved = {key: unpack(row, Booked) for key, row in node.ports.store.scan(ROWS)}
        self._bookings = {key: one for key, one in saved.items() if not one.has_lapsed}
        self._lapsed = {key: one for key, one in saved.items() if one.has_lapsed}
        self._started_ms = node.ports.clock.now_ms()
        node.read(KeepMachines, self._on_booking_request)

    def kept(self) -> dict[bytes, Hold]:
        """Return the active bookings. Expired ones are dropped for good, because their machines may be sold again."""
        now_ms = self._node.ports.clock.now_ms()
        for key, booking in list(self._bookings.items()):
            if now_ms >= self._paid_until_ms(booking):
                # Count no lapse if the provider has restarted since, as it may have missed the payment.
                if not self._has_paid(booking) and booking.booked_ms >= self._started_ms:
                    self._lapsed[key] = msgspec.structs.replace(booking, has_lapsed=True)
                del self._bookings[key]
                self._node.put(partial(self._save, key))
        return {key: booking.hold for key, booking in self._bookings.items()}

    def _save(self, key: bytes, turn: Turn) -> None:
        booking = self._bookings.get(key) or self._lapsed.get(key)
        turn.save(ROWS, key, pack(booking) if booking else None)

    def _lapses_of(self, node: NodeId) -> int:
        """Count the recent bookings that `node` has left unpaid. A late payment cancels a lapse."""
        for key, booking in list(self._lapsed.items()):
            if self._node.ports.clock.now_ms() >= booking.booked_ms + LAPSE_COUNTS_MS:
                del self._lapsed[key]
                self._node.put(partial(self._save, key))
        return sum(one.node == node and not self._has_paid(one) for one in self._lapsed.values())

    def _has_paid(self, booking: Booked) -> bool:
        """Return whether the booking's first minutes have been paid."""
        channel, hold = self._channels.machines.get(booking.channel), booking.hold
        due_micro = reservations.due_minutes(hold, 0) * hold.machines * booking.minute_micro
        return channel is not None and channel.paid_micro >= due_micro

    def _paid_until_ms(self, booking: Booked) -> int:
        channel, hold = self._channels.machines.live.get(booking.channel), booking.hold
        if channel is None or channel.stage != "open":
            return 0
        minutes = channel.paid_micro // (hold.machines * booking.minute_micro)
        if not self._has_paid(booking):
            return booking.booked_ms + UNPAID_MS
        return reservations.paid_until_ms(hold, minutes)

    def of(self, node: NodeId, requester: NodeId, hold: Hold) -> bytes:
        """Return the key of the paid booking on which such a job may run, or b"" if there is none."""
        self.kept()
        fitting = (
            key for key, one in self._bookings.items() if (node, requester, hold) == (one.node, one.requester, one.hold)
        )
        return next((key for key in fitting if self._paid_micro(self._bookings[key])), b"")

    def _paid_micro(self, booking: Booked) -> int:
        return self._channels.machines.live[booking.channel].paid_micro

    def refusal(self, state: LeaseState) -> str:
        """Return why a validated assignment cannot run here, or "" if it can."""
        core = state.job.core
        if any(booking.channel == state.terms.channel for booking in self._bookings.values()):
            return "the channel pays for a reservation"
        is_reserved = core.buy is not None and core.buy.hold.kind == "reserved"
        return "no such reservation" if is_reserved and not self.of_job(state) else ""

    def of_job(self, state: LeaseState) -> bytes:
        core = state.job.core
        return self.of(core.node, core.requester, core.buy.hold) if core.buy else b""

    def answer(self, ask: Ask, standing: Offer) -> Offer | str:
        """Price a request for offers: a new booking if it names no job, or a free job on machines already booked."""
        if ask.wanted.run_ms:
            is_booked = self.of(ask.node, ask.requester, ask.hold)
            return reservations.for_nothing(standing) if is_booked else "it keeps no such machines for you"
        prices = prices_of(minute=reservations.minute_micro(standing.prices))
        return self._booking_refusal(ask.node, ask.hold) or msgspec.structs.replace(standing, prices=prices)

    def _booking_refusal(self, node: NodeId, hold: Hold) -> str:
        self.kept()
        if self._lapses_of(node) >= LAPSES_MAX:
            return f"your node has not paid for {LAPSES_MAX} bookings; try again in an hour"
        try:
            reservations.require_bookable(hold, self._node.ports.clock.now_ms())
        except UserError as error:
            return f"{error.field}: {error.message}"[:120]
        free = self._free_for(hold) if len(self._bookings) < BOOKINGS_MAX else 0
        return f"{NO_ROOM}{free}" if free < hold.machines else ""

    def _on_booking_request(self, message: Message, turn: Turn) -> None:
        request = decode(message.body, KeepMachines)
        if not self._channels.machines.knows(request.channel):
            self._channels.ask_for(request.channel, turn)
            return
        refusal = "" if request.offer in self.kept() else self._book(message.sender, request, turn)
        booking = self._bookings.get(request.offer)
        if booking and (booking.node, booking.channel) != (message.sender, request.channel):
            refusal = "the offer is taken"
        elif not self._node.drain.takes_work:
            refusal = "it is out of service"
        paid_micro = MicroCredits(self._paid_micro(booking) if booking and not refusal else 0)
        turn.send(message.sender, MachinesKept(request.offer, refusal, paid_micro), after_save=True)

    def _book(self, node: NodeId, request: KeepMachines, turn: Turn) -> str:
        offer, channel = self._given(request.offer), self._channels.machines.live.get(request.channel)
        now_ms = self._node.ports.clock.now_ms()
        if offer is None or offer.hold.kind != "reserved" or not offer.prices.per_minute_micro:
            return "it has made no such offer"
        if now_ms >= offer.expires_ms or request.offer in self._lapsed:
            return "it keeps the machines no more"
        if channel is None or channel.stage != "open" or channel.opened.node != node:
            return "the channel is closed"
        is_used = channel.paid_micro or channel.earned_micro or request.channel in self._channels.jobs
        if is_used or any(booking.channel == request.channel for booking in self._bookings.values()):
            return "the channel has paid for something else"
        if channel.opened.amount_micro < reservations.total_micro(offer.hold, offer.prices.per_minute_micro):
            return "the channel holds less than the price"
        if refusal := self._booking_refusal(node, offer.hold):
            return refusal
        booking = Booked(node, channel.opened.payer, offer.hold, offer.prices.per_minute_micro, request.channel, now_ms)
        turn.put(self._bookings, request.offer, booking)
        turn.save(ROWS, request.offer, pack(booking))
        return ""
