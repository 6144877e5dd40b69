"""Relays a client's nonce to a job's providers, and their attestation evidence back to the client. Nothing is saved:
after a restart, the client asks again with a new nonce."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Mapping
from functools import partial
from typing import NamedTuple

from quorate.jobs.requester.enclave_challenges import build_challenge
from quorate.jobs.requester.receipt import list_drawn_members
from quorate.jobs.requester.state import JobState
from quorate.model.enclave import EvidenceOrder, GatheredEvidence, MemberEvidence
from quorate.model.units import Digest, NodeId
from quorate.node.loop.loop_turn import Turn
from quorate.node.loop.timers import wait_for_event
from quorate.node.node import Node
from quorate.verify.methods import method_of

RETRY_MS = 1_000
STRAGGLERS_MS = 10_000
"""Once enough providers respond, the rest are awaited until the request is this old, as an enclave may be starting."""


class _Gathering(NamedTuple):
    """A client's pending request. `answers` has an entry per agreement and provider. Each response sets `news`."""

    nonce: bytes
    answers: dict[tuple[Digest, NodeId], MemberEvidence | None]
    news: asyncio.Event


class EvidenceHandler:
    def __init__(self, node: Node, jobs: Mapping[bytes, JobState]) -> None:
        self._node = node
        self._jobs = jobs
        self._open: dict[object, _Gathering] = {}

    def take(self, sender: NodeId, found: MemberEvidence) -> None:
        for pending in self._open.values():
            if pending.nonce == found.nonce and found.member == sender and (found.agreement, sender) in pending.answers:
                pending.answers[found.agreement, sender] = found
                pending.news.set()

    async def gather(self, order: EvidenceOrder) -> GatheredEvidence:
        states = self._waiting(dict.fromkeys(order.jobs))
        places = [(state.agreement_id, member) for state in states for member in list_drawn_members(state)]
        pending = self._open[ticket := object()] = _Gathering(order.nonce, dict.fromkeys(places), asyncio.Event())
        began = again = int(self._node.now())
        try:
            while True:
                now, states = self._node.now(), self._waiting(state.job_id for state in states)
                lacking = [state for state in states if self._lacks(state, pending, now - began)]
                if not lacking or now >= began + order.wait_ms:
                    found = tuple(filter(None, pending.answers.values()))
                    return GatheredEvidence(tuple(state.job_id for state in states), found)
                if now >= again:
                    again = now + RETRY_MS
                    self._node.put(partial(self._send_challenges, lacking, pending))
                pending.news.clear()
                await wait_for_event(pending.news, again - now)
        finally:
            del self._open[ticket]

    def _waiting(self, jobs: Iterable[bytes]) -> list[JobState]:
        states = filter(None, map(self._jobs.get, jobs))
        return [state for state in states if state.stage == "wraps" and state.terms.attested]

    def _lacks(self, state: JobState, pending: _Gathering, waited_ms: int) -> bool:
        silent = _list_silent(state, pending)
        if len(list_drawn_members(state)) - len(silent) < method_of(state.terms.proof).least:
            return True
        return waited_ms < STRAGGLERS_MS and not self._node.peers().isdisjoint(silent)

    def _send_challenges(self, states: list[JobState], pending: _Gathering, turn: Turn) -> None:
        for state in states:
            for member in _list_silent(state, pending):
                turn.send(member, build_challenge(state, pending.nonce), after_save=False)


def _list_silent(state: JobState, pending: _Gathering) -> list[NodeId]:
    return [member for member in list_drawn_members(state) if pending.answers[state.agreement_id, member] is None]
