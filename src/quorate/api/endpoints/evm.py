"""The verbs for EVM contracts."""

from __future__ import annotations

from typing import TYPE_CHECKING

from quorate.api.endpoints.jobs import JobName, find_job, require_job_id
from quorate.api.endpoints.registry import Caller, Scope, verb
from quorate.model.evm import EvmReceipt
from quorate.model.units import DIGEST_BYTES, JobId

if TYPE_CHECKING:
    from quorate.node.roles.requester.job_handler import JobDesk


@verb("GET", "/v1/jobs/{job}/evm-receipt", Scope.RESULTS_READ, weight=50)
async def evm_receipt(desk: JobDesk, caller: Caller, ask: JobName) -> EvmReceipt:
    """The word of the ledger's signers on a public job that was settled in the last day, for an EVM contract."""
    return await desk.evm.receipt(find_job(desk, caller, ask))


@verb("GET", "/v1/jobs/{job}/evm-refutation", Scope.JOBS_READ, weight=50)
async def evm_refutation(desk: JobDesk, caller: Caller, ask: JobName) -> EvmReceipt:
    """The word of the ledger's signers that a jury has refuted a job in the last day, for an EVM contract. The node's
    owner may name anybody's job, by its whole id."""
    require_job_id(ask.job)
    is_whole = len(ask.job) == 2 * DIGEST_BYTES
    return await desk.evm.refutation(JobId(bytes.fromhex(ask.job)) if is_whole else find_job(desk, caller, ask).job_id)
