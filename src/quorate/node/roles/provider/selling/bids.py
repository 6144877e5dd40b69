"""Responds to a buyer's *ask* (a request for offers) with a bid, and stores the bid (`market/asks/bidder.py`)."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TypeAlias

import msgspec

from quorate.crypto.digests import body_digest, value_digest
from quorate.market.asks import answers, bidder
from quorate.market.asks.answers import Seller
from quorate.market.asks.bidder import Bidding, BidEvent, Show
from quorate.messaging.envelopes import Message
from quorate.model.agreement import Roster
from quorate.model.buying import Way
from quorate.model.effects import Send
from quorate.model.market.request_for_offers import Ask, AskReply, BidsClosed
from quorate.model.offer import Offer
from quorate.model.serialization.codec import Value, decode
from quorate.model.units import DAY_MS, Digest
from quorate.node.loop.loop_turn import Turn
from quorate.node.loop.rows import pack, unpack
from quorate.node.node import Node
from quorate.node.role import MessageHandler
from quorate.node.state_machines import MachineKind, Machines, RetentionRule

OPEN_MAX, OPEN_OF_ONE_MAX = 4096, 512
"""How many bids may be valid at a time: in total, and for one buyer's node."""
OPEN_OF_FEW = 4
"""A node with fewer open bids than this may exceed the total limit, so that a few nodes cannot shut out all others."""
ANSWER_DAYS = 2
"""For this many days after a bid expires, the provider still accepts an assignment under it."""
ROWS = "own_answer"  # the table of this provider's bids, by digest

AnswerRule: TypeAlias = Callable[[Ask, Seller, Turn], Offer | str]
"""Prices an ask. It returns the standing offer with the prices for this ask, or the text of a refusal."""

BIDDING: MachineKind[Bidding, BidEvent, Send | Show] = MachineKind(
    noun="bidding",
    form=Bidding,
    step=bidder.step,
    deadline=bidder.deadline,
    must_save=lambda before, after: before.stage != after.stage,
    is_over=lambda state: state.stage == "done",
    tick=lambda: "ended",
    restarted="restarted",
    retention_rule=RetentionRule(days=1, has_blobs=False),
    abandoned="ended",
)


class _Kept(msgspec.Struct, frozen=True):
    """A stored bid, with the digest of the provider's standing offer at that time. The bid is honoured only while that
    offer is, so restoring a backup invalidates both."""

    offer: Offer
    standing: Digest


class Answers:
    """A provider's bids. `rules` has a pricing rule for each mode of sale (`Way`). `seller` returns None while there is
    no *standing* (public) offer, and `has_made` returns whether a standing offer is recorded in this store."""

    def __init__(self, node: Node, seller: Callable[[], Seller | None], has_made: Callable[[Digest], bool]) -> None:
        self._node = node
        self._seller = seller
        self._has_made = has_made
        self.machines = Machines(node, BIDDING, self._carry_out)
        self.rules: dict[Way, AnswerRule] = {
            "negotiate": lambda ask, seller, turn: answers.negotiated(ask, seller),
            "auction": lambda ask, seller, turn: answers.bid(ask, seller),
        }

    def message_handlers(self) -> Mapping[type[Value], MessageHandler]:
        return {Ask: self._on_ask, BidsClosed: self._on_bids_closed}

    def given(self, offer: Digest) -> Offer | None:
        """Return the bid with this digest, if this provider still honours it."""
        row = self._node.ports.store.load(ROWS, offer)
        found = unpack(row, _Kept) if row else None
        return found.offer if found and self._has_made(found.standing) else None

    def is_in(self, roster: Roster) -> bool:
        return any(self.given(entry.offer) for entry in roster.entries if entry.provider == self._node.node_id)

    def _on_ask(self, message: Message, turn: Turn) -> None:
        node = self._node
        ask = decode(message.body, Ask)
        key = body_digest("ask", message.body)
        if (ask.node, ask.network) != (message.sender, node.network):
            return
        if self.machines.get(key) is not None:
            self.machines.step(key, "asked", turn)
            return
        seller = self._seller()
        if seller is None:
            return  # the provider may have just started; the buyer's node retries
        terms = self._terms(ask, seller, turn)
        if isinstance(terms, str):
            turn.send(ask.node, AskReply(node.network, key, None, b"", terms[:128]), after_save=False)
            return
        offer = answers.answer_to(ask, key, terms, node.ports.clock.now_ms())
        row = (ROWS, value_digest(offer))
        turn.save(*row, pack(_Kept(offer, value_digest(seller.offer))))
        node.expiry_index.use([row], ANSWER_DAYS + (offer.expires_ms - offer.issued_ms) // DAY_MS)
        self.machines.begin(key, *bidder.begin(ask, offer, node.ports.entropy.draw(32)), turn)

    def _terms(self, ask: Ask, seller: Seller, turn: Turn) -> Offer | str:
        live = self.machines.live
        of_node = sum(one.ask.node == ask.node for one in live.values())
        if of_node >= OPEN_OF_ONE_MAX or len(live) >= OPEN_MAX * (2 if of_node < OPEN_OF_FEW else 1):
            return "it has too many open offers"
        if why := answers.unanswerable(ask, seller.offer, self._node.ports.clock.now_ms()):
            return why
        rule = self.rules.get(ask.way)
        return rule(ask, seller, turn) if rule else f"it does not sell by buy {ask.way}"

    def _on_bids_closed(self, message: Message, turn: Turn) -> None:
        closing = decode(message.body, BidsClosed)
        state = self.machines.live.get(closing.ask)
        if state is not None and state.ask.node == message.sender:
            self.machines.step(closing.ask, closing, turn)

    def _carry_out(self, key: bytes, effects: tuple[Send | Show, ...], turn: Turn) -> None:
        for effect in effects:
            if isinstance(effect, Send):
                turn.send(effect.to, effect.value, after_save=True)
            else:
                state = self.machines.live[key]
                (signed,) = self._node.envelope_codec.sign([state.offer])
                turn.send(
                    state.ask.node, AskReply(state.ask.network, Digest(key), signed, state.salt, ""), after_save=True
                )
