"""The endpoints for EVM contracts."""

from __future__ import annotations

from typing import TYPE_CHECKING

from quorate.api.endpoints.jobs import JobName, any_job_id, find_job
from quorate.api.endpoints.registry import REQUESTER, Caller, Scope
from quorate.model.contracts.evm import EvmReceipt

if TYPE_CHECKING:
    from quorate.node.roles.requester.job_handler import JobHandler


@REQUESTER.endpoint("GET", "/v1/jobs/{job}/evm-receipt", Scope.RESULTS_READ, weight=50)
async def evm_receipt(handler: JobHandler, caller: Caller, request: JobName) -> EvmReceipt:
    """Returns the ledger's signatures on a public job that was settled in the last day, for an EVM contract."""
    return await handler.evm.receipt(find_job(handler, caller, request))


@REQUESTER.endpoint("GET", "/v1/jobs/{job}/evm-refutation", Scope.JOBS_READ, weight=50)
async def evm_refutation(handler: JobHandler, caller: Caller, request: JobName) -> EvmReceipt:
    """Returns the ledger's signatures confirming that a jury refuted a job in the last day, for an EVM contract. The
    node's owner may specify anybody's job, by its full id.
    """
    return await handler.evm.refutation(any_job_id(handler, caller, request))
