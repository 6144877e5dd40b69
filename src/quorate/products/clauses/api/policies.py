"""The endpoints that try a policy at the agent, without publishing it."""

from __future__ import annotations

from typing import Protocol

from quorate.api.endpoints.registry import ApiRole, Caller, Scope
from quorate.model.policy_views import PolicyComparison, PolicyText, PolicyTrial, PolicyVerdict, TriedPolicy
from quorate.products.clauses.api.agent_relay import RELAY


class PolicyHistory(Protocol):
    async def compare(self, text: bytes) -> PolicyComparison: ...

    async def check(self, text: bytes) -> PolicyVerdict: ...

    def try_out(self, text: bytes, facts: tuple[str, ...]) -> TriedPolicy: ...


AGENT_POLICY: ApiRole[PolicyHistory] = ApiRole("agent policy", RELAY)


@AGENT_POLICY.endpoint("POST", "/v1/policy-comparisons", Scope.CLAUSES_WRITE, weight=50)
async def compare_policy(handler: PolicyHistory, caller: Caller, request: PolicyText) -> PolicyComparison:
    """Which decisions of the log would change under the policy in this TOML text. It needs no signature."""
    return await handler.compare(request.text.encode())


@AGENT_POLICY.endpoint("POST", "/v1/policy-checks", Scope.CLAUSES_WRITE, weight=50)
async def check_policy(handler: PolicyHistory, caller: Caller, request: PolicyText) -> PolicyVerdict:
    """Tries each rule on samples, and says where an allow and a deny meet. It publishes nothing."""
    return await handler.check(request.text.encode())


@AGENT_POLICY.endpoint("POST", "/v1/policy-trials", Scope.CLAUSES_WRITE, weight=20)
async def try_policy(handler: PolicyHistory, caller: Caller, request: PolicyTrial) -> TriedPolicy:
    """What this policy alone would decide about these facts at each of its four places. It publishes nothing."""
    return handler.try_out(request.text.encode(), request.facts)
