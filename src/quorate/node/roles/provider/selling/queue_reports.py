"""Tells requesters' nodes how long jobs wait for this provider's slots (docs/adr/jobs.md)."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from itertools import islice

from cachetools import TTLCache

from quorate.jobs.member.lease import LeaseState, is_at_work
from quorate.messaging.envelopes import Message
from quorate.model.market.slot_queue import QUEUED_JOBS_MAX, AskQueue, QueuedJob, QueueNews
from quorate.model.serialization.codec import decode
from quorate.model.units import Digest, NodeId
from quorate.node.loop.loop_turn import Turn
from quorate.node.node import Node
from quorate.node.roles.provider.selling.slot_scheduler import SlotScheduler

RESPONSES_A_SECOND_MAX = 8
"""The limit for each node. A response costs more than its request."""
ASKERS_MAX = 4_096


class QueueReports:
    """Responds to `AskQueue`. A node learns times only, and the ids of its own jobs."""

    def __init__(self, node: Node, leases: Mapping[bytes, LeaseState], scheduler: Callable[[], SlotScheduler]) -> None:
        self._node = node
        self._leases = leases
        self._scheduler = scheduler
        self._responses = TTLCache[tuple[NodeId, int], int](ASKERS_MAX, 1_000, node.now)

    def respond(self, message: Message, turn: Turn) -> None:
        question = decode(message.body, AskQueue)
        second = (message.sender, self._node.now() // 1000)
        count = self._responses[second] = self._responses.get(second, 0) + 1
        if count <= RESPONSES_A_SECOND_MAX:
            turn.send(message.sender, self._build_news(message.sender, question), after_save=False)

    def _build_news(self, asker: NodeId, question: AskQueue) -> QueueNews:
        own = {key: state for key, state in self._leases.items() if is_at_work(state) and state.node == asker}
        if question.kind:
            # Otherwise any node could find out whether a user of another node has jobs here.
            is_own_user = any(state.job.core.requester == question.user for state in own.values())
            estimate = self._scheduler().estimate_new_job(question.kind, question.user if is_own_user else None)
            return QueueNews(question=question, new_job=estimate, jobs=())
        waits = self._scheduler().estimate_waits() if own else {}
        jobs = (QueuedJob(agreement=Digest(key), estimate=wait) for key, wait in waits.items() if key in own)
        return QueueNews(question=question, new_job=None, jobs=tuple(islice(jobs, QUEUED_JOBS_MAX)))
