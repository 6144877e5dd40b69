"""The provider's state machine for one request for offers (`Ask`), without I/O (docs/adr/market.md).

    sealed ──BidsClosed lists its bid──▶ shown ──the offer expires──▶ done

In an auction the provider first sends only a hash of its offer; otherwise it starts in `shown`. It saves its offer and
salt before it sends the bid, so that it repeats the same bytes after a restart.
"""

from __future__ import annotations

from typing import Literal, TypeAlias

import msgspec

from quorate.crypto.digests import value_digest
from quorate.market.asks.buyer import commitment_to
from quorate.model.effects import Send
from quorate.model.market.request_for_offers import Ask, Bid, BidsClosed
from quorate.model.offer import Offer
from quorate.model.units import Digest, Millis

LIFE_MS_MIN = 120_000
"""The minimum lifetime of a bid. Open bids per buyer are limited, so this bounds how fast a buyer can fill the disk."""


class Bidding(msgspec.Struct, frozen=True):
    ask: Ask
    offer: Offer
    salt: bytes
    stage: Literal["sealed", "shown", "done"]

    @property
    def bid(self) -> Bid:
        commitment = commitment_to(value_digest(self.offer), self.salt)
        return Bid(self.ask.network, Digest(self.offer.answers), self.offer.provider, commitment)


class Show(msgspec.Struct, frozen=True):
    """The effect that signs the offer and sends it with its salt to the buyer's node."""


BidEvent: TypeAlias = BidsClosed | Literal["asked", "ended", "restarted"]
BidStep: TypeAlias = tuple[Bidding, tuple[Send | Show, ...]]


def begin(ask: Ask, offer: Offer, salt: bytes) -> BidStep:
    state = Bidding(ask, offer, salt, "sealed") if ask.is_sealed else Bidding(ask, offer, b"", "shown")
    return step(state, "asked", offer.issued_ms)


def step(state: Bidding, event: BidEvent, now: Millis) -> BidStep:
    """Return the next state and its effects. A restart needs none, because the buyer's node repeats its messages."""
    if state.stage == "done" or event == "restarted":
        return state, ()
    if event == "ended":
        return msgspec.structs.replace(state, stage="done"), ()
    if not isinstance(event, BidsClosed):
        return state, (Send(state.ask.node, state.bid) if state.ask.is_sealed else Show(),)
    if not state.ask.is_sealed or state.bid.commitment not in event.commitments:
        return state, ()
    return msgspec.structs.replace(state, stage="shown"), (Show(),)


def deadline(state: Bidding) -> Millis | None:
    return None if state.stage == "done" else Millis(max(state.offer.expires_ms, state.offer.issued_ms + LIFE_MS_MIN))
