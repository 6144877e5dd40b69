"""The endpoints for the policies of a node."""

from __future__ import annotations

from typing import TYPE_CHECKING

from quorate.api.endpoints.registry import POLICY, REQUESTER, Caller, Scope
from quorate.model.policy_views import FactsWanted, PolicyFacts, PolicyList, PolicyView

if TYPE_CHECKING:
    from quorate.node.policy_handler import PolicyHandler
    from quorate.node.roles.requester.job_handler import JobHandler


@POLICY.endpoint("GET", "/v1/policies", Scope.NODE_OPERATE)
async def list_policies(handler: PolicyHandler, caller: Caller, request: None) -> PolicyList:
    """The policies and emergency orders by which this node decides."""
    return handler.listing()


@POLICY.endpoint("POST", "/v1/policies", Scope.NODE_OPERATE, weight=10)
async def adopt_policy(handler: PolicyHandler, caller: Caller, request: bytes) -> PolicyView:
    """Lets a policy or an order in a DSSE envelope stand at this node only, as a provider needs it. An office posts it
    to /v1/texts, so that its log and its client get it too."""
    return await handler.adopt(request)


@REQUESTER.endpoint("POST", "/v1/policy-facts", Scope.JOBS_READ, weight=5)
async def policy_facts(handler: JobHandler, caller: Caller, request: FactsWanted) -> PolicyFacts:
    """What a policy needs to know to judge a job now: the offers with their credentials, and the use of the quota."""
    return handler.policy_enforcement.facts(request, is_for_owner=caller.identities is None)
