"""Runs `market/asks/buyer.py` for jobs that send an *ask*, a request for offers, instead of paying list prices.

Such a job stays in the stage `matching` until its ask is answered. The ask goes to the providers whose published
(*standing*) offers fit the job. Only the auction of a public job is visible to anyone else.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Mapping

import msgspec

from quorate.crypto.digests import digest, value_digest
from quorate.crypto.wrapping import check_seal_public
from quorate.jobs.explain import build_removal_note
from quorate.jobs.requester.state import Matched, Note, Unmatched
from quorate.market.asks import buyer
from quorate.market.asks.award import at_any_price, award, highest_winning
from quorate.market.asks.buyer import (
    AskEvent,
    AskState,
    Bidder,
    Invited,
    JobJoined,
    OfferRejected,
    ProviderResponded,
    wanted_of,
)
from quorate.market.matching import OPENING_MARGIN_MS, Match, MatchRequest, NoMatch, Removal, Scores, match
from quorate.market.offer_book import Listing
from quorate.market.pricing import job_price_at_most, prices_for
from quorate.messaging.envelopes import Message
from quorate.model.buying import Buy
from quorate.model.effects import Send
from quorate.model.job import JobCore
from quorate.model.market.request_for_offers import Ask, AskReply, Bid
from quorate.model.offer import Offer
from quorate.model.serialization.codec import Value, decode
from quorate.model.transaction import Answer
from quorate.model.units import JobId, MicroCredits, Millis
from quorate.node.loop.loop_turn import Turn, in_turn
from quorate.node.loop.rows import pack
from quorate.node.node import Node
from quorate.node.role import MessageHandler
from quorate.node.state_machines import MachineKind, Machines, Needs, RetentionRule
from quorate.verify.methods import method_of

HOLDS_MS, BATCH_HOLDS_MS = 120_000, 600_000
"""How long offers stay valid after an ask closes. A batch gets longer, since its last jobs may be submitted late."""
ANSWER_ROWS = "answer"
"""The table of offers that answer an ask. It is separate from the standing offers, which are loaded at each start."""
KEPT_DAYS = 30  # how long the rows of `ANSWER_ROWS` are stored

ASKING: MachineKind[AskState, AskEvent, Send] = MachineKind(
    noun="asking",
    form=AskState,
    step=buyer.step,
    deadline=buyer.deadline,
    must_save=buyer.must_save,
    is_over=lambda state: state.stage == "done",
    tick=lambda: "tick",
    restarted="restarted",
    retention_rule=RetentionRule(
        days=1, needs=lambda state: Needs(statements=[one.offer for one in state.bidders if one.offer]), has_blobs=False
    ),
    abandoned="abandoned",
)


class Asks:
    """The open asks of a node. The callback `wake` retries the match of a job."""

    def __init__(self, node: Node, wake: Callable[[JobId, Turn], None]) -> None:
        self._node = node
        self._wake = wake
        self._of_job: dict[JobId, bytes] = {}
        self._awaited: dict[bytes, asyncio.Future[tuple[Bidder, ...]]] = {}
        self.won_per_mille = 1000
        """The highest winning bid of the last auction, in thousandths of the highest standing price."""
        self.machines = Machines(node, ASKING, self._carry_out, self._changed)

    def message_handlers(self) -> Mapping[type[Value], MessageHandler]:
        return {Bid: self._on_bid, AskReply: self._on_reply}

    def published(self) -> list[Ask]:
        """Return the public auctions that are still open."""
        return [one.ask for one in self.machines.live.values() if one.is_public and one.stage == "asking"]

    def match(
        self, request: MatchRequest, listings: tuple[Listing, ...], scores: Scores, turn: Turn
    ) -> Matched | Unmatched:
        """Advance the ask of a job with `buy`, and return the match result. `listings` are the standing offers."""
        core, now = request.job.core, request.now_ms
        assert core.buy is not None
        key = self._of_job.get(request.job_id) or self._join_batch(request.job_id, core, turn)
        state = self.machines.live[key] if key else None
        if state is not None and state.stage == "answered":
            found = award(request, state, scores)
            if isinstance(found, Match) and state.ask.is_sealed and state.ask.price_micro and not core.buy.price_micro:
                self.won_per_mille = 1000 * highest_winning(request, state, found) // state.ask.price_micro
            return self._record_award(found, state, now, turn)
        notes: tuple[Note, ...] = ()
        if state is None or (state.is_public and state.stage == "asking"):
            fit = match(at_any_price(request), listings, scores)
            notes = _notes(fit.removed, now)
            if isinstance(fit, Match):
                key = key or self._begin(request, core.buy, _find_highest_price(request, fit, listings), turn)
                self.machines.step(key, Invited(_bidders(fit, scores)), turn)
            elif state is None:
                return Unmatched(fit.error, fit.detail, notes)
        return Unmatched("", f"asking providers for offers (buy {core.buy.way})", notes)

    async def answers_to(self, ask: Ask, listings: Iterable[Listing]) -> tuple[Bidder, ...]:
        """Send an ask that belongs to no job, as for a reservation, and return the providers' responses."""
        others = (one for one in listings if one.offer.provider != self._node.node_id)
        bidders = tuple(Bidder(one.offer.provider, one.operator, one.neighbourhood, 0) for one in others)
        answers = self._awaited[value_digest(ask)] = asyncio.Future[tuple[Bidder, ...]]()
        try:
            await in_turn(
                self._node.put, lambda turn: self.machines.step(self._open(ask, turn), Invited(bidders), turn)
            )
            return await answers
        finally:
            del self._awaited[value_digest(ask)]

    def refused(self, job: JobId, answer: Answer, turn: Turn) -> None:
        """Drop a bidder whose standing offer the ledger reports as withdrawn, so that the next best replaces it."""
        key = self._of_job.get(job)
        for one in self.machines.live[key].bidders if key and answer.status == "offer_not_standing" else ():
            if key and one.provider.hex()[:16] == answer.detail:
                self.machines.step(
                    key, OfferRejected(one.provider, "has no standing offer on the ledger any more"), turn
                )

    def _join_batch(self, job: JobId, core: JobCore, turn: Turn) -> bytes:
        """Add the job to a batch auction of similar jobs, and return its key, or b"" if none has room."""
        if core.buy is None or core.buy.jobs == 1:
            return b""
        shape, soon = _shape(core), self._node.now() + OPENING_MARGIN_MS + core.timeouts.match_ms - core.buy.answer_ms
        for key, state in self.machines.live.items():
            has_room = len(state.jobs) < state.ask.jobs and (state.stage != "answered" or soon < state.due_ms)
            if state.shape == shape and has_room:
                self.machines.step(key, JobJoined(job), turn)
                return key
        return b""

    def _begin(self, request: MatchRequest, buy: Buy, highest_micro: int, turn: Turn) -> bytes:
        node, core = self._node, request.job.core
        closes_ms = request.now_ms + buy.answer_ms
        holds_ms = buyer.OPENING_MS + (HOLDS_MS if buy.jobs == 1 else BATCH_HOLDS_MS)
        ask = Ask(
            network=node.network,
            node=node.node_id,
            requester=core.requester,
            way=buy.way,
            hold=buy.hold,
            wanted=wanted_of(core),
            jobs=buy.jobs,
            places=method_of(core.proof).places,
            price_micro=buy.price_micro,
            closes_ms=Millis(closes_ms),
            holds_until_ms=Millis(closes_ms + holds_ms),
            nonce=node.ports.entropy.draw(32),
        )
        if ask.is_sealed:  # an auction, which must never cost more than the standing prices could
            limit = min(highest_micro, buy.price_micro or highest_micro)
            ask = msgspec.structs.replace(ask, price_micro=MicroCredits(limit))
        return self._open(ask, turn, request)

    def _open(self, ask: Ask, turn: Turn, request: MatchRequest | None = None) -> bytes:
        node = self._node
        state = AskState(
            ask=ask,
            shape=_shape(request.job.core) if request else b"",
            is_public=ask.is_sealed and request is not None and not request.job.private,
            secret=node.ports.entropy.draw(32),
            jobs=(request.job_id,) if request else (),
            due_ms=Millis(node.now() + ask.closes_ms - (request.now_ms if request else node.ports.clock.now_ms())),
            sent_ms=node.now(),
        )
        key = value_digest(ask)
        self.machines.begin(key, state, (), turn)
        return key

    def _record_award(self, found: Match | NoMatch, state: AskState, now: Millis, turn: Turn) -> Matched | Unmatched:
        notes = _notes(found.removed, now)
        if isinstance(found, NoMatch):
            return Unmatched(found.error, found.detail, notes, is_final=True)
        of_provider = {one.provider: one.offer for one in state.bidders if one.offer}
        offers = [of_provider[entry.provider] for entry in found.roster.entries]
        for entry, signed in zip(found.roster.entries, offers, strict=True):
            turn.save(ANSWER_ROWS, entry.offer, pack(signed))
            self._node.expiry_index.use([(ANSWER_ROWS, entry.offer), *self._node.evidence.things((signed,))], KEPT_DAYS)
        ask, asked = state.ask, len(state.bidders)
        seat = f", one of {ask.jobs} jobs" if ask.jobs > 1 else ""
        summary = (
            f"buy {ask.way} {value_digest(ask).hex()[:8]}{seat}: {len(of_provider)} of {asked} providers made an offer"
        )
        return Matched(found.agreement, found.roster, (*notes, Note(now, summary)), ask, tuple(offers))

    def _on_bid(self, message: Message, turn: Turn) -> None:
        bid = decode(message.body, Bid)
        if bid.ask in self.machines.live and (bid.provider, bid.network) == (message.sender, self._node.network):
            self.machines.step(bid.ask, ProviderResponded(message.sender, bid), turn)

    def _on_reply(self, message: Message, turn: Turn) -> None:
        reply = decode(message.body, AskReply)
        if reply.ask not in self.machines.live:
            return
        if reply.offer is not None:
            self._node.envelope_codec.verify(reply.offer)
            check_seal_public(decode(reply.offer.body, Offer).seal_key)
        self.machines.step(reply.ask, ProviderResponded(message.sender, reply), turn)
        state = self.machines.live.get(reply.ask)
        if reply.offer and state and any(one.offer is reply.offer for one in state.bidders):
            self._node.evidence.keep((reply.offer,))

    def _carry_out(self, key: bytes, effects: tuple[Send, ...], turn: Turn) -> None:
        for effect in effects:
            turn.send(effect.to, effect.value, after_save=True)

    def _changed(self, key: bytes, state: AskState, turn: Turn) -> None:
        for job in state.jobs:
            if state.stage == "done":
                turn.drop(self._of_job, job)
            else:
                turn.put(self._of_job, job, key)
        if state.stage == "answered":
            if (answers := self._awaited.get(key)) and not answers.done():
                answers.set_result(state.bidders)
            self._node.put(lambda later: self._wake_all(state.jobs, later))

    def _wake_all(self, jobs: tuple[JobId, ...], turn: Turn) -> None:
        for job in jobs:
            self._wake(job, turn)


def _notes(removed: tuple[Removal, ...], now: Millis) -> tuple[Note, ...]:
    return tuple(build_removal_note(one, now) for one in removed)


def _bidders(fit: Match, scores: Scores) -> tuple[Bidder, ...]:
    """Return the bidders by descending weight, so that the best remain if the list is cut."""
    entries = sorted(fit.roster.entries, key=lambda entry: -entry.weight)
    return tuple(
        Bidder(one.provider, one.operator, one.neighbourhood, scores.reputation[one.provider]) for one in entries
    )


def _find_highest_price(request: MatchRequest, fit: Match, listings: tuple[Listing, ...]) -> int:
    named = {entry.offer for entry in fit.roster.entries}
    each = (prices_for(request.job.core, one.offer) for one in listings if one.digest in named)
    return max(job_price_at_most(prices, request.job) for prices in each)


def _shape(core: JobCore) -> bytes:
    """Return a digest that is equal for jobs that fit the same offers at the same cost, whatever their inputs."""
    terms = (core.requester, core.buy, core.proof, core.limits, core.resources, core.regions, core.demands)
    return digest("ask-shape", msgspec.msgpack.encode((*terms, core.privacy_level, core.program.kind, wanted_of(core))))
