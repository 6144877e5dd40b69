"""The endpoints for EVM contracts."""

from __future__ import annotations

from typing import TYPE_CHECKING

from quorate.api.endpoints.jobs import JobName, any_job_id, find_job
from quorate.api.endpoints.registry import REQUESTER, Caller, Scope
from quorate.model.evm import EvmReceipt

if TYPE_CHECKING:
    from quorate.node.roles.requester.job_handler import JobHandler


@REQUESTER.endpoint("GET", "/v1/jobs/{job}/evm-receipt", Scope.RESULTS_READ, weight=50)
async def evm_receipt(handler: JobHandler, caller: Caller, request: JobName) -> EvmReceipt:
    """The word of the ledger's signers on a public job that was settled in the last day, for an EVM contract."""
    return await handler.evm.receipt(find_job(handler, caller, request))


@REQUESTER.endpoint("GET", "/v1/jobs/{job}/evm-refutation", Scope.JOBS_READ, weight=50)
async def evm_refutation(handler: JobHandler, caller: Caller, request: JobName) -> EvmReceipt:
    """The word of the ledger's signers that a jury has refuted a job in the last day, for an EVM contract. The node's
    owner may name anybody's job, by its whole id."""
    return await handler.evm.refutation(any_job_id(handler, caller, request))
