"""Applies a node's policies to its users' jobs: before a job starts, and to each offer for it."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import NamedTuple

from quorate.jobs.requester.state import JobState
from quorate.market.matching import Removal
from quorate.market.offer_book import Listing
from quorate.model.buying import STOPPABLE
from quorate.model.job import JobCore
from quorate.model.responses.policy_views import FactsWanted, PolicyFacts, ShownOffer
from quorate.model.units import NodeId
from quorate.node.node import Node
from quorate.node.roles.requester.buying.credentials import Presentations
from quorate.node.roles.requester.buying.market_state import MarketState
from quorate.policy.facts import Fields, JobQuestion, job_facts, offer_facts
from quorate.policy.job_start import judged, shadow_lines
from quorate.policy.rules import decide_each


class _JobClass(NamedTuple):
    region: str
    is_stoppable: bool


def _class_of(core: JobCore) -> _JobClass:
    return _JobClass(core.labels.region, core.buy is not None and core.buy.hold == STOPPABLE)


class PolicyEnforcement:
    def __init__(
        self, node: Node, market: MarketState, presentations: Presentations, jobs: Callable[[], Iterable[JobState]]
    ) -> None:
        self._node = node
        self._market = market
        self._presentations = presentations
        self._jobs = jobs

    def refused(self, core: JobCore, listings: Sequence[Listing]) -> Mapping[NodeId, Removal]:
        """Return the providers that a policy excludes. Jobs drawn by the ledger are checked only at their start."""
        policies = self._node.policies.book.enforced
        if not policies or core.is_drawn_by_ledger:
            return {}
        decisions = decide_each(policies, "offer", job_facts(core), self._collect_facts(listings))
        providers = (listing.offer.provider for listing in listings)
        return {
            provider: Removal(provider, f'policy "{one.rule}"', f"is {one.line}")
            for provider, one in zip(providers, decisions, strict=True)
            if not one.allowed
        }

    def batch(self) -> Callable[[JobCore, bytes], tuple[str, ...]] | None:
        """Return a function that checks each job of one submission, or None if the node has no policy. The function
        raises PolicyRefused or QuotaReached, or returns lines for the job's history."""
        policies, book = self._node.policies, self._node.policies.book
        if not book:
            return None
        now_ms, under_way = self._node.ports.clock.now_ms(), self._count_running()
        offers = self._collect_facts(self._market.reachable(now_ms))

        def judge(core: JobCore, job: bytes) -> tuple[str, ...]:
            question = JobQuestion(job_facts(core), self._count_for_quota(under_way, _class_of(core)), offers)
            found = judged(book, question, now_ms)
            lines = policies.record("start", job, found.line, shadow_lines(book, question, now_ms))
            found.require()
            under_way[_class_of(core)] += 1
            return lines

        return judge

    def require_quotable(self, core: JobCore) -> None:
        """Raise PolicyRefused if a policy forbids the job. A full quota does not prevent a quote."""
        if book := self._node.policies.book:
            found = judged(book, JobQuestion(job_facts(core), 0, ()), self._node.ports.clock.now_ms())
            if not found.is_full:
                found.require()

    def facts(self, wanted: FactsWanted, *, is_for_owner: bool) -> PolicyFacts:
        named = [NodeId(bytes.fromhex(one)) for one in wanted.providers]
        listings = self._market.newest_of(named) if named else self._market.reachable(self._node.ports.clock.now_ms())
        offers = (
            ShownOffer(one.signed.body, one.operator, tuple(self._presentations.of(one.offer))) for one in listings
        )
        counted = (
            self._count_for_quota(self._count_running(), _JobClass(wanted.region, is_stoppable=False))
            if is_for_owner
            else 0
        )
        return PolicyFacts(counted, tuple(offers))

    def _count_running(self) -> Counter[_JobClass]:
        return Counter(_class_of(state.value.core) for state in self._jobs() if not state.ended_ms)

    def _count_for_quota(self, under_way: Counter[_JobClass], new: _JobClass) -> int:
        """Count the running jobs that use the new job's quota. In an *emergency*, orders have raised the region's quota
        in each enforced policy that has one. A *firm* (not preemptible) job then ignores preemptible ones, as providers
        stop those if they need the machines."""
        is_emergency = self._node.policies.book.is_emergency(new.region, self._node.ports.clock.now_ms())
        firm, stoppable = (under_way[_JobClass(new.region, is_stoppable)] for is_stoppable in (False, True))
        return firm if is_emergency and not new.is_stoppable else firm + stoppable

    def _collect_facts(self, listings: Sequence[Listing]) -> tuple[Fields, ...]:
        claims = self._presentations.proven(self._node.policies.book.issuers, self._node.ports.clock.now_ms())
        return tuple(offer_facts(one.offer, one.operator, claims(one.offer)) for one in listings)
