"""The buyer's state machine for one request for offers (`Ask`), without I/O (docs/adr/market.md).

    asking ──bidding closes──▶ opening ──all bids revealed, or timeout──▶ answered ──the offers expire──▶ done

In an auction, providers first send a hash of their offer, and reveal the offer in `opening`. Otherwise they send offers
directly, and `opening` is skipped. This module only collects offers; `award.py` selects among them. The state is saved
before any message is sent, so a restarted node repeats the same messages.
"""

from __future__ import annotations

from typing import Any, Literal, TypeAlias

import msgspec

from quorate.crypto.digests import body_digest, digest, value_digest
from quorate.model.effects import Send
from quorate.model.job import JobCore
from quorate.model.market.request_for_offers import BIDS_MAX, Ask, AskedWork, AskReply, Bid, BidsClosed
from quorate.model.offer import Offer
from quorate.model.serialization.codec import decode
from quorate.model.signing.signed_statements import Signed
from quorate.model.units import Digest, JobId, Millis, NodeId

AGAIN_MS = 1_000
"""The interval at which an unanswered message is resent."""
PATIENCE_MS = 1_500
"""Outside an auction, how long the buyer waits for the remaining providers once it has enough offers."""
OPENING_MS = 10_000
"""How long bidders have to reveal their bids. This is long enough for a crashed provider to restart."""
DECLINED = "declined: "

Loss = Literal["", "declined", "silent", "late bid", "unlisted bid", "unopened bid", "changed bid", "offer", "ledger"]
"""Why an invited provider has no valid offer. `quorate explain` prints this as the rule that removed it."""


class Bidder(msgspec.Struct, frozen=True):
    """An invited provider, with its ledger data at that time. `why` explains `loss`, completing "the provider ..."."""

    provider: NodeId
    operator: str
    neighbourhood: str  # its group of related operators
    reputation: int
    commitment: bytes = b""
    offer: Signed | None = None
    loss: Loss = ""
    why: str = ""


class AskState(msgspec.Struct, frozen=True, kw_only=True):
    """The state of one request for offers, shared by `jobs` with equal requirements (`shape`).

    An auction that `is_public` stays open for its full time, because further providers may join. `secret` breaks ties.
    `due_ms` is the deadline of the current stage.
    """

    ask: Ask
    shape: bytes
    is_public: bool
    secret: bytes
    jobs: tuple[JobId, ...]
    bidders: tuple[Bidder, ...] = ()
    stage: Literal["asking", "opening", "answered", "done"] = "asking"
    due_ms: Millis
    sent_ms: Millis

    @property
    def closing(self) -> BidsClosed:
        listed = sorted(Digest(one.commitment) for one in self.bidders if one.commitment)
        return BidsClosed(network=self.ask.network, ask=value_digest(self.ask), commitments=tuple(listed))

    @property
    def awaited(self) -> list[NodeId]:
        """The providers whose response is still outstanding in this stage."""
        is_bidding = self.stage == "asking"
        return [one.provider for one in self.bidders if not (one.offer or one.loss or (is_bidding and one.commitment))]


class Invited(msgspec.Struct, frozen=True):
    bidders: tuple[Bidder, ...]


class JobJoined(msgspec.Struct, frozen=True):
    """Another job has joined this request for offers."""

    job: JobId


class ProviderResponded(msgspec.Struct, frozen=True):
    """A provider's message has arrived. If it contains an offer, the offer's signature is already verified."""

    sender: NodeId
    value: Bid | AskReply


class OfferRejected(msgspec.Struct, frozen=True):
    """The ledger has rejected this provider's offer."""

    provider: NodeId
    why: str


AskEvent: TypeAlias = (
    Invited | JobJoined | ProviderResponded | OfferRejected | Literal["tick", "restarted", "abandoned"]
)
AskStep: TypeAlias = tuple[AskState, tuple[Send, ...]]


def wanted_of(core: JobCore) -> AskedWork:
    return AskedWork(
        core.program.capabilities, core.privacy, core.limits.memory_bytes, core.fuel_most, core.run_ms_most
    )


def commitment_to(offer: Digest, salt: bytes) -> Digest:
    """Return the hash that seals a bid. It needs a salt, because prices are easy to guess."""
    return digest("bid-commitment", offer, salt)


def step(state: AskState, event: AskEvent, now: Millis) -> AskStep:
    if state.stage == "done":
        return state, ()
    if isinstance(event, Invited):
        return _on_invited(state, event.bidders)
    if isinstance(event, JobJoined):
        return _with(state, jobs=(*state.jobs, event.job)), ()
    if isinstance(event, OfferRejected):
        return _update_bidder(state, event.provider, loss="ledger", why=event.why), ()
    if isinstance(event, ProviderResponded):
        state, closing = _advance_stage(state, now)
        state, messages = _advance_stage(_on_response(state, event, now), now)
        return state, (*closing, *messages)
    if event == "abandoned" or (event == "restarted" and _has_missed_its_bids(state, now)):
        return _with(state, stage="done"), ()
    if event == "restarted" and state.stage == "opening":
        state = _with(state, due_ms=now + OPENING_MS)  # the buyer's downtime must not count against the bidders
    state, messages = _advance_stage(state, now)
    if state.stage in ("asking", "opening") and not messages and now >= state.sent_ms + AGAIN_MS:
        return _with(state, sent_ms=now), _build_messages(state)
    return state, messages


def deadline(state: AskState) -> Millis | None:
    if state.stage == "done":
        return None
    return state.due_ms if state.stage == "answered" else Millis(min(state.due_ms, state.sent_ms + AGAIN_MS))


def must_save(before: AskState, after: AskState) -> bool:
    return (before.stage, before.jobs, before.bidders) != (after.stage, after.jobs, after.bidders)


def _with(state: AskState, **changes: Any) -> AskState:
    return msgspec.structs.replace(state, **changes)


def _update_bidder(state: AskState, provider: NodeId, **changes: Any) -> AskState:
    each = (msgspec.structs.replace(one, **changes) if one.provider == provider else one for one in state.bidders)
    return _with(state, bidders=tuple(each))


def _build_messages(state: AskState) -> tuple[Send, ...]:
    value = state.ask if state.stage == "asking" else state.closing
    return tuple(Send(provider, value) for provider in state.awaited)


def _has_missed_its_bids(state: AskState, now: Millis) -> bool:
    """Return whether bidding ended while this node was down. Its jobs must then send a new request."""
    return state.stage == "asking" and now >= state.due_ms and bool(state.awaited)


def _on_invited(state: AskState, bidders: tuple[Bidder, ...]) -> AskStep:
    known = {one.provider for one in state.bidders}
    new = [one for one in bidders if one.provider not in known][: BIDS_MAX - len(known)]
    if state.stage != "asking" or not new:
        return state, ()
    return _with(state, bidders=(*state.bidders, *new)), tuple(Send(one.provider, state.ask) for one in new)


def _on_response(state: AskState, event: ProviderResponded, now: Millis) -> AskState:
    """Record a provider's bid, offer or refusal. Only its first message of each kind counts."""
    bidder, value = next((one for one in state.bidders if one.provider == event.sender), None), event.value
    if bidder is None or bidder.offer or state.stage == "answered":
        return state
    if isinstance(value, Bid):
        counts = state.stage == "asking" and state.ask.is_sealed and not (bidder.commitment or bidder.loss)
        return _update_bidder(state, event.sender, commitment=value.commitment) if counts else state
    is_listed = state.stage == "opening" and bidder.commitment
    if value.offer and state.ask.is_sealed and not is_listed and bidder.loss in ("", "late bid"):
        return _update_bidder(
            state,
            event.sender,
            loss="unlisted bid",
            why="revealed an offer that was not among the bids when bidding closed",
        )
    if bidder.loss:
        return state
    if value.offer is None:
        words = "".join(letter for letter in value.refusal if letter.isprintable())
        return _update_bidder(state, event.sender, loss="declined", why=DECLINED + words)
    loss, why = _check_offer(state.ask, bidder, value.offer, value.salt)
    return (
        _update_bidder(state, event.sender, loss=loss, why=why)
        if loss
        else _record_offer(state, bidder, value.offer, now)
    )


def _check_offer(ask: Ask, bidder: Bidder, signed: Signed, salt: bytes) -> tuple[Loss, str]:
    if ask.is_sealed and commitment_to(body_digest("offer", signed.body), salt) != bidder.commitment:
        return "changed bid", "revealed a different offer from the one that it had sealed"
    offer = decode(signed.body, Offer)
    named = (signed.noun, signed.signer, offer.provider, offer.network, offer.answers, offer.hold, offer.expires_ms)
    expected = ("offer", bidder.provider, bidder.provider, ask.network, value_digest(ask), ask.hold, ask.holds_until_ms)
    return (
        ("", "")
        if named == expected and offer.slots
        else ("offer", "made an offer that does not match this request for offers")
    )


def _record_offer(state: AskState, bidder: Bidder, offer: Signed, now: Millis) -> AskState:
    state = _update_bidder(state, bidder.provider, offer=offer)
    operators = {one.operator for one in state.bidders if one.offer}
    if state.ask.is_sealed or len(operators) < max(state.ask.places, state.ask.hold.machines):
        return state
    return _with(state, due_ms=min(state.due_ms, now + PATIENCE_MS))


def _advance_stage(state: AskState, now: Millis) -> AskStep:
    """End the current stage if it has timed out, or if no response is outstanding and the stage may end early."""
    is_timed = state.stage == "answered" or (state.stage == "asking" and state.is_public)
    if state.stage == "done" or (now < state.due_ms and (is_timed or state.awaited)):
        return state, ()
    if state.stage == "answered":
        return _with(state, stage="done"), ()
    loss, why = _describe_timeout(state)
    for provider in state.awaited:
        state = _update_bidder(state, provider, loss=loss, why=why)
    if state.stage == "asking" and any(one.commitment and not one.loss for one in state.bidders):
        state = _with(state, stage="opening", due_ms=now + OPENING_MS, sent_ms=now)
        return state, _build_messages(state)
    return _with(state, stage="answered", due_ms=state.ask.holds_until_ms), ()


def _describe_timeout(state: AskState) -> tuple[Loss, str]:
    if state.stage == "opening":
        return "unopened bid", f"did not reveal its bid within {OPENING_MS // 1000} s after bidding closed"
    return (
        ("late bid", "had not bid when bidding closed")
        if state.ask.is_sealed
        else ("silent", "did not respond in time")
    )
