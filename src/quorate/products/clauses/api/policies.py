"""The endpoints that try a policy at the agent, without publishing it."""

from __future__ import annotations

from typing import Protocol

from quorate.api.endpoints.registry import ApiRole, Caller, Scope
from quorate.model.responses.policy_views import PolicyComparison, PolicyText, PolicyTrial, PolicyVerdict, TriedPolicy
from quorate.products.clauses.api.agent_relay import RELAY


class PolicyHistory(Protocol):
    async def compare(self, text: bytes) -> PolicyComparison: ...

    async def check(self, text: bytes) -> PolicyVerdict: ...

    def try_out(self, text: bytes, facts: tuple[str, ...]) -> TriedPolicy: ...


AGENT_POLICY: ApiRole[PolicyHistory] = ApiRole("agent policy", RELAY)


@AGENT_POLICY.endpoint("POST", "/v1/policy-comparisons", Scope.CLAUSES_WRITE, weight=50)
async def compare_policy(handler: PolicyHistory, caller: Caller, request: PolicyText) -> PolicyComparison:
    """Return the decisions in the log that would change under the given policy (TOML). It need not be signed."""
    return await handler.compare(request.text.encode())


@AGENT_POLICY.endpoint("POST", "/v1/policy-checks", Scope.CLAUSES_WRITE, weight=50)
async def check_policy(handler: PolicyHistory, caller: Caller, request: PolicyText) -> PolicyVerdict:
    """Test each rule on sample data, and report where an allow rule and a deny rule conflict. Nothing is published."""
    return await handler.check(request.text.encode())


@AGENT_POLICY.endpoint("POST", "/v1/policy-trials", Scope.CLAUSES_WRITE, weight=20)
async def try_policy(handler: PolicyHistory, caller: Caller, request: PolicyTrial) -> TriedPolicy:
    """Return what this policy alone would decide about the given facts, at each of the four points where policies
    apply. Nothing is published.
    """
    return handler.try_out(request.text.encode(), request.facts)
