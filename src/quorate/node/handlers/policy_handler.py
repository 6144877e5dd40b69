"""Handles API requests for policies, and enforces the policies on who may read which result through the API."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from itertools import islice
from typing import Any

from quorate.access.caller import Caller, Scope
from quorate.errors import NotAllowed
from quorate.model.responses.policy_views import PolicyList, PolicyView
from quorate.model.submission import Await
from quorate.model.units import JobId
from quorate.node.access.log import AccessLog
from quorate.node.loop.loop_turn import in_turn
from quorate.node.node import Node
from quorate.node.policies import ROW, reader_facts
from quorate.node.roles.requester.job_handler import JobHandler
from quorate.policy.facts import Question, job_facts
from quorate.policy.rulebook import Rulebook, view_of
from quorate.texts.signed import read_signed


class PolicyHandler:
    """Lists, adopts and enforces a node's policies. `jobs` is None unless the node is a requester."""

    def __init__(self, node: Node, log: AccessLog, jobs: JobHandler | None) -> None:
        self._node = node
        self._jobs = jobs
        self._one_at_a_time = asyncio.Lock()
        node.policies.write = log.write

    @property
    def book(self) -> Rulebook:
        return self._node.policies.book

    def listing(self) -> PolicyList:
        in_force = self.book.in_force(self._node.ports.clock.now_ms())
        return PolicyList(tuple(view_of(self.book, digest) for digest in in_force))

    async def adopt(self, envelope: bytes) -> PolicyView:
        """Adopt a signed policy, and return once it is saved. Adopting the same policy again changes nothing."""
        policy, policies = read_signed(envelope, None), self._node.policies
        async with self._one_at_a_time:
            now_ms = self._node.ports.clock.now_ms()
            self.book.checked(policy, now_ms, policies.resolver(now_ms))
            # Update memory before the save, so that a cancelled request cannot leave disk and memory different.
            policies.book = self.book.taking(policy)
            await in_turn(self._node.put, lambda turn: turn.save(*ROW, self.book.to_bytes()))
            return view_of(self.book, policy.digest)

    async def reading(self, scope: Scope, caller: Caller, run: Callable[[Any], Awaitable[Any]], request: Any) -> Any:
        """Call the endpoint `run`, or raise NotAllowed if the caller may not read a result that the request names."""
        if self._jobs is not None and (named := _requested_results(self._jobs, scope, request)):
            reader = reader_facts(caller, self.book, self._node.policies.of_person, self._node.ports.clock.now_ms())
            for job in named:
                question = Question("read", job_facts(self._jobs.state(job).value.core), reader)
                if not (decision := self._node.policies.asked(question, job, caller)).allowed:
                    raise NotAllowed(
                        f"reading this result is {decision.line}",
                        field="policy",
                        fix="ask the node's operator for access",
                    )
        return await run(request)


def _requested_results(jobs: JobHandler, scope: Scope, request: Any) -> list[JobId]:
    if isinstance(request, Await):
        return [JobId(job) for job in request.jobs] if request.results else []
    if scope is not Scope.RESULTS_READ or not (name := getattr(request, "job", "")):
        return []
    is_id = not name.strip("0123456789abcdef")  # the endpoint itself rejects an invalid id
    return [state.job_id for state in islice(jobs.beginning(name), 2)] if is_id else []
