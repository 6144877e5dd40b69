"""The endpoints for the policies of a node."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

from quorate.api.endpoints.registry import AGENT_POLICY, POLICY, Caller, Scope, endpoint
from quorate.model.policy_views import (
    FactsWanted,
    PolicyComparison,
    PolicyFacts,
    PolicyList,
    PolicyText,
    PolicyTrial,
    PolicyVerdict,
    PolicyView,
    TriedPolicy,
)

if TYPE_CHECKING:
    from quorate.node.policy_handler import PolicyHandler
    from quorate.node.roles.requester.job_handler import JobHandler


class PolicyHistory(Protocol):
    async def compare(self, text: bytes) -> PolicyComparison: ...

    async def check(self, text: bytes) -> PolicyVerdict: ...

    def try_out(self, text: bytes, facts: tuple[str, ...]) -> TriedPolicy: ...


@endpoint("GET", "/v1/policies", Scope.NODE_OPERATE, role=POLICY)
async def list_policies(handler: PolicyHandler, caller: Caller, request: None) -> PolicyList:
    """The policies and emergency orders by which this node decides."""
    return handler.listing()


@endpoint("POST", "/v1/policies", Scope.NODE_OPERATE, role=POLICY, weight=10)
async def adopt_policy(handler: PolicyHandler, caller: Caller, request: bytes) -> PolicyView:
    """Lets a policy or an order in a DSSE envelope stand at this node only, as a provider needs it. An office posts it
    to /v1/texts, so that its log and its client get it too."""
    return await handler.adopt(request)


@endpoint("POST", "/v1/policy-facts", Scope.JOBS_READ, weight=5)
async def policy_facts(handler: JobHandler, caller: Caller, request: FactsWanted) -> PolicyFacts:
    """What a policy needs to know to judge a job now: the offers with their credentials, and the use of the quota."""
    return handler.policy_enforcement.facts(request, is_for_owner=caller.identities is None)


@endpoint("POST", "/v1/policy-comparisons", Scope.CLAUSES_WRITE, role=AGENT_POLICY, weight=50)
async def compare_policy(handler: PolicyHistory, caller: Caller, request: PolicyText) -> PolicyComparison:
    """Which decisions of the log would change under the policy in this TOML text. It needs no signature."""
    return await handler.compare(request.text.encode())


@endpoint("POST", "/v1/policy-checks", Scope.CLAUSES_WRITE, role=AGENT_POLICY, weight=50)
async def check_policy(handler: PolicyHistory, caller: Caller, request: PolicyText) -> PolicyVerdict:
    """Tries each rule on samples, and says where an allow and a deny meet. It publishes nothing."""
    return await handler.check(request.text.encode())


@endpoint("POST", "/v1/policy-trials", Scope.CLAUSES_WRITE, role=AGENT_POLICY, weight=20)
async def try_policy(handler: PolicyHistory, caller: Caller, request: PolicyTrial) -> TriedPolicy:
    """What this policy alone would decide about these facts at each of its four places. It publishes nothing."""
    return handler.try_out(request.text.encode(), request.facts)
