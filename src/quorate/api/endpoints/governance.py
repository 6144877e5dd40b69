"""The endpoints of governance. Every node can list the governors; only a governor's node proposes and approves."""

from __future__ import annotations

from typing import TYPE_CHECKING

from quorate.api.endpoints.registry import ApiRole, Caller, Scope
from quorate.model.responses.governance_views import (
    AppointmentOrder,
    ApprovalOrder,
    GovernorsView,
    ProposalView,
    TreasuryOrder,
)

if TYPE_CHECKING:
    from quorate.node.governance_handler import Governance

GOVERNANCE: ApiRole[Governance] = ApiRole("governance")


@GOVERNANCE.endpoint("GET", "/v1/governors", Scope.NODE_OPERATE)
async def governors(handler: Governance, caller: Caller, request: None) -> GovernorsView:
    """Returns the governors, the treasury and the open proposals."""
    return await handler.view()


@GOVERNANCE.endpoint("POST", "/v1/governors", Scope.OWNER)
async def appoint_governors(handler: Governance, caller: Caller, request: AppointmentOrder) -> ProposalView:
    """Proposes a new set of governors, or approves an identical proposal."""
    return await handler.appoint(request)


@GOVERNANCE.endpoint("POST", "/v1/governors/approvals", Scope.OWNER)
async def approve_proposal(handler: Governance, caller: Caller, request: ApprovalOrder) -> ProposalView:
    """Approves a proposal, or withdraws the approval."""
    return await handler.approve(request)


@GOVERNANCE.endpoint("POST", "/v1/governors/handover", Scope.OWNER)
async def propose_handover(handler: Governance, caller: Caller, request: None) -> ProposalView:
    """Proposes or approves that the sequencer hands the ledger over to validators. A handover cannot be undone."""
    return await handler.propose_handover()


@GOVERNANCE.endpoint("POST", "/v1/governors/payments", Scope.OWNER)
async def pay_from_treasury(handler: Governance, caller: Caller, request: TreasuryOrder) -> ProposalView:
    """Proposes a payment from the treasury. Each call creates a new proposal."""
    return await handler.pay(request)
