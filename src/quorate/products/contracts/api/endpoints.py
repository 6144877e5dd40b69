"""The endpoints of contracts."""

from __future__ import annotations

from typing import TYPE_CHECKING

from quorate.api.endpoints.registry import Caller, Scope, endpoint
from quorate.model.submission import DeployOrder
from quorate.model.transaction import AskContract, ContractHead

if TYPE_CHECKING:
    from quorate.node.roles.requester.job_handler import JobHandler


@endpoint("POST", "/v1/contracts", Scope.JOBS_SUBMIT, status=201, weight=50)
async def deploy(handler: JobHandler, caller: Caller, request: DeployOrder) -> ContractHead:
    """Deploys a signed contract. The answer comes when the ledger has it."""
    return await handler.deploy(request)


@endpoint("POST", "/v1/contracts/head", Scope.JOBS_READ, weight=5)
async def contract(handler: JobHandler, caller: Caller, request: AskContract) -> ContractHead:
    """The head of a contract."""
    return await handler.contract(request)
