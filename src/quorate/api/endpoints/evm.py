"""The endpoints for EVM contracts."""

from __future__ import annotations

from typing import TYPE_CHECKING

from quorate.api.endpoints.jobs import JobName, find_job, require_job_id
from quorate.api.endpoints.registry import (
    REQUESTER,
    Caller,
    Scope,
)
from quorate.model.evm import EvmReceipt
from quorate.model.units import DIGEST_BYTES, JobId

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
    require_job_id(request.job)
    is_whole = len(request.job) == 2 * DIGEST_BYTES
    return await handler.evm.refutation(
        JobId(bytes.fromhex(request.job)) if is_whole else find_job(handler, caller, request).job_id
    )
