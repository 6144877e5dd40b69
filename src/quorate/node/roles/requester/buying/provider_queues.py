"""Asks providers how long jobs wait for their slots, whenever a user looks at a waiting job or requests a quote.

The responses are unverified, so they are kept apart from the jobs' states and the market, and reach only views.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from cachetools import LRUCache
from msgspec.structs import replace

from quorate.jobs.requester.absences import is_waiting_for_absent
from quorate.jobs.requester.state import JobState, Slot
from quorate.jobs.requester.timeouts import phase_deadline
from quorate.market.slot_forecast import FREE, estimate_for_draw, select_estimate
from quorate.messaging.envelopes import Message
from quorate.model.job import JobCore
from quorate.model.market.slot_queue import AskQueue, QueueNews, SlotEstimate
from quorate.model.responses.views import Quote
from quorate.model.responses.waits import Wait
from quorate.model.serialization.codec import decode
from quorate.model.units import NodeId
from quorate.node.loop.loop_turn import Turn
from quorate.node.node import Node
from quorate.privacy.tiers import tier_of
from quorate.verify.methods import method_of

ASK_AGAIN_MS = 2_000
"""A provider gets the same question at most this often."""
RESPONSE_MS = 1_000
STRAGGLERS_MS = 50
"""Once three quarters of the providers have responded, the others are awaited only for this long."""
VALID_MS = 15_000
"""An older response is not shown."""
QUOTED_PROVIDERS_MAX = 16
EXCHANGES_MAX = 1_024
WAITING_JOBS = AskQueue(kind="", user=None)
NEW_JOB = b""


class _Question(NamedTuple):
    provider: NodeId
    request: AskQueue


@dataclass
class _Exchange:
    """The last request to a provider, and its last response: estimates by agreement, or under `NEW_JOB`."""

    asked_ms: int
    answered: asyncio.Future[None]
    received_ms: int = 0
    estimates: Mapping[bytes, SlotEstimate] = field(default_factory=dict)


class ProviderQueues:
    """The providers' reports on their queues. `jobs` are this node's open jobs."""

    def __init__(self, node: Node, jobs: Mapping[bytes, JobState]) -> None:
        self._node = node
        self._jobs = jobs
        self._exchanges = LRUCache[_Question, _Exchange](EXCHANGES_MAX)

    def take(self, message: Message, turn: Turn) -> None:
        """Keep a provider's response, if this node has asked for it."""
        news = decode(message.body, QueueNews)
        exchange = self._exchanges.get(_Question(message.sender, news.question))
        if exchange is None or exchange.answered.done():
            return
        exchange.received_ms = self._node.now()
        if news.new_job:
            exchange.estimates = {NEW_JOB: news.new_job}
        else:
            exchange.estimates = {job.agreement: job.estimate for job in news.jobs}
        exchange.answered.set_result(None)

    async def _ask(self, questions: Iterable[_Question]) -> None:
        """Send the questions that were not sent just before, and wait briefly for the responses."""
        now_ms = self._node.now()
        exchanges = [self._send(question, now_ms) for question in questions]
        awaited = [one.answered for one in exchanges if one.answered.done() or now_ms < one.asked_ms + RESPONSE_MS]
        end_ms = now_ms + RESPONSE_MS
        while (pending := [one for one in awaited if not one.done()]) and self._node.now() < end_ms:
            if 4 * len(pending) <= len(awaited):
                end_ms = min(end_ms, self._node.now() + STRAGGLERS_MS)
            left_s = (end_ms - self._node.now()) / 1000
            await asyncio.wait(pending, timeout=left_s, return_when=asyncio.FIRST_COMPLETED)

    def _send(self, question: _Question, now_ms: int) -> _Exchange:
        exchange = self._exchanges.get(question)
        if exchange and now_ms < exchange.asked_ms + ASK_AGAIN_MS:
            return exchange
        answered = asyncio.get_running_loop().create_future()
        if exchange is None:
            exchange = self._exchanges[question] = _Exchange(now_ms, answered)
        exchange.asked_ms = now_ms
        exchange.answered = answered
        self._node.send(question.provider, question.request)
        return exchange

    def _get_estimate(self, question: _Question, key: bytes) -> SlotEstimate | None:
        exchange = self._exchanges.get(question)
        if exchange is None or self._node.now() > exchange.received_ms + VALID_MS:
            return None
        return exchange.estimates.get(key)

    # Jobs

    def may_be_queued(self, state: JobState) -> bool:
        """Return whether a member may report a wait for this job, now or once it has accepted the job."""
        return bool(_list_unstarted(state))

    async def refresh(self, states: Iterable[JobState]) -> None:
        """Ask the providers that have accepted one of these jobs and have not started it."""
        # A state from the feed of changes lacks the latest acknowledgements.
        latest = (self._jobs.get(state.job_id, state) for state in states)
        members = sorted({slot.member for state in latest for slot in _list_unstarted(state) if slot.ack})
        await self._ask(_Question(member, WAITING_JOBS) for member in members)

    def describe_wait(self, state: JobState) -> Wait | None:
        """Return what the job waits for, by the latest responses. Return None if no member is queued or missed."""
        if state.stage != "round":
            return None
        reports = (
            self._get_estimate(_Question(slot.member, WAITING_JOBS), state.agreement_id)
            for slot in _list_unstarted(state)
        )
        queued = [report for report in reports if report and report.wait_ms != 0]
        present = sum(not slot.away_ms for slot in state.current.live)
        lacks_members = is_waiting_for_absent(state)
        if not queued and not lacks_members:
            return None
        limit_ms = max(0, phase_deadline(state) - self._node.now())
        wait = Wait(
            cause="",
            busy=len(queued),
            providers=len(state.current.live) if state.check else state.current.width,
            limit_ms=limit_ms,
        )
        if lacks_members:
            return replace(wait, cause="offline")
        needed = present if state.check else min(present, method_of(state.terms.proof).needed(state.current.width))
        return _add_estimate(wait, select_estimate([FREE] * (present - len(queued)) + queued, needed))

    # Quotes

    async def quote_wait(self, core: JobCore, quote: Quote) -> Wait | None:
        """Return how long the quoted job would wait for slots, or None if too few of its providers have said so."""
        if quote.error or tier_of(core).enclave:  # an enclave has a queue of its own
            return None
        step = math.ceil(len(quote.offers) / QUOTED_PROVIDERS_MAX) or 1
        providers = [NodeId(bytes.fromhex(offer.provider)) for offer in quote.offers[::step]]
        # Only a provider that already works for the user learns who wants the quote.
        own = (state for state in self._jobs.values() if state.stage == "round")
        working = {
            slot.member for state in own if state.value.core.requester == core.requester for slot in state.current.live
        }
        questions = [
            _Question(provider, AskQueue(kind=core.program.kind, user=core.requester if provider in working else None))
            for provider in providers
        ]
        await self._ask(questions)
        estimates = [estimate for question in questions if (estimate := self._get_estimate(question, NEW_JOB))]
        if not estimates or 2 * len(estimates) <= len(questions):
            return None
        busy = sum(estimate.wait_ms != 0 for estimate in estimates)
        wait = Wait(cause="", busy=busy, providers=len(estimates), limit_ms=core.timeouts.until_start_ms)
        return _add_estimate(wait, estimate_for_draw(estimates, quote.needed, max(quote.needed, quote.replicas)))


def _list_unstarted(state: JobState) -> list[Slot]:
    """Return the members that are online, and have not started the job."""
    live = state.current.live if state.stage == "round" else ()
    return [slot for slot in live if not (slot.started_ms or slot.commit or slot.away_ms)]


def _add_estimate(wait: Wait, estimate: SlotEstimate) -> Wait:
    if estimate.wait_ms == 0:
        return wait
    return replace(wait, cause="slot", estimate_ms=estimate.wait_ms, is_by_limits=estimate.is_by_limits)
