"""The verbs of contracts."""

from __future__ import annotations

from typing import TYPE_CHECKING

from quorate.api.endpoints.registry import Caller, Scope, verb
from quorate.model.submission import DeployOrder
from quorate.model.transaction import AskContract, ContractHead

if TYPE_CHECKING:
    from quorate.node.roles.requester.job_handler import JobDesk


@verb("POST", "/v1/contracts", Scope.JOBS_SUBMIT, status=201, weight=50)
async def deploy(desk: JobDesk, caller: Caller, ask: DeployOrder) -> ContractHead:
    """Deploys a signed contract. The answer comes when the ledger has it."""
    return await desk.deploy(ask)


@verb("POST", "/v1/contracts/head", Scope.JOBS_READ, weight=5)
async def contract(desk: JobDesk, caller: Caller, ask: AskContract) -> ContractHead:
    """The head of a contract."""
    return await desk.contract(ask)
