"""The endpoints for contracts, and the guards that keep tenants' contracts apart. A `space` is a tenant's id."""

from __future__ import annotations

from typing import TYPE_CHECKING

from quorate.api.endpoints.authorization import guards, require_contract, require_signers, usage_of
from quorate.api.endpoints.registry import ApiRole, Caller, Scope, TenantCall
from quorate.crypto.digests import body_digest
from quorate.model.contracts.contract import Deployment
from quorate.model.serialization.codec import decode
from quorate.model.submission import DeployOrder
from quorate.model.transaction import AskContract, ContractHead

if TYPE_CHECKING:
    from quorate.products.contracts.node.handler import ContractHandler

CONTRACTS: ApiRole[ContractHandler] = ApiRole("requester")


@CONTRACTS.endpoint("POST", "/v1/contracts", Scope.JOBS_SUBMIT, status=201, weight=50)
async def deploy(handler: ContractHandler, caller: Caller, request: DeployOrder) -> ContractHead:
    """Deploy a signed contract. The response is sent once the ledger has recorded it."""
    return await handler.deploy(request)


@CONTRACTS.endpoint("POST", "/v1/contracts/head", Scope.JOBS_READ, weight=5)
async def contract(handler: ContractHandler, caller: Caller, request: AskContract) -> ContractHead:
    """Return the head of a contract: its deployment, version, balance and the digest of its state."""
    return await handler.head(request)


@guards(AskContract)
async def _contract(call: TenantCall, request: AskContract) -> ContractHead:
    require_contract(call, request.contract)
    return _grant_blob_access(call, await call.run(request))


@guards(DeployOrder)
async def _deployment(call: TenantCall, request: DeployOrder) -> ContractHead:
    deployment = decode(request.deployment.body, Deployment)
    require_signers(call, "deployer", request.deployment.signer, deployment.deployer)
    with usage_of(call).taking(call.caller.space, len(request.program) + len(request.state), {}):
        # Record the tenant's contract first, because the ledger may accept it even if the response is lost.
        usage_of(call).add_contract(call.caller.space, body_digest("deployment", request.deployment.body))
        return _grant_blob_access(call, await call.run(request))


def _grant_blob_access(call: TenantCall, answer: ContractHead) -> ContractHead:
    if head := answer.head:
        usage_of(call).add_blobs(call.caller.space, (head.deployment.contract.program, head.state))
    return answer
