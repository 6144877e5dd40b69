"""The endpoints for the policies of a node. An *emergency order* raises a policy's quotas until a given time."""

from __future__ import annotations

from typing import TYPE_CHECKING

from quorate.api.endpoints.registry import POLICY, REQUESTER, Caller, Scope
from quorate.model.responses.policy_views import FactsWanted, PolicyFacts, PolicyList, PolicyView

if TYPE_CHECKING:
    from quorate.node.handlers.policy_handler import PolicyHandler
    from quorate.node.roles.requester.job_handler import JobHandler


@POLICY.endpoint("GET", "/v1/policies", Scope.NODE_OPERATE)
async def list_policies(handler: PolicyHandler, caller: Caller, request: None) -> PolicyList:
    """Lists the policies and emergency orders that this node enforces."""
    return handler.listing()


@POLICY.endpoint("POST", "/v1/policies", Scope.NODE_OPERATE, weight=10)
async def adopt_policy(handler: PolicyHandler, caller: Caller, request: bytes) -> PolicyView:
    """Adopts a policy or an emergency order, in a DSSE envelope, at this node only, as a provider needs. An agent's
    owner posts it to /v1/texts instead, so that the agent's log and client get it too.
    """
    return await handler.adopt(request)


@REQUESTER.endpoint("POST", "/v1/policy-facts", Scope.JOBS_READ, weight=5)
async def policy_facts(handler: JobHandler, caller: Caller, request: FactsWanted) -> PolicyFacts:
    """Returns what a policy needs to evaluate a job now: the offers with their credentials, and the quota usage."""
    return handler.policy_enforcement.facts(request, is_for_owner=caller.identities is None)
