"""Verifies a job's `stark` proof on the client's machine, before its result is shown.

It uses the receipt checker, so the client, the ledger and any other reader verify the same bytes with the same code.
"""

from __future__ import annotations

import asyncio

from quorate.client.formatting.run_endings import too_long
from quorate.client.results.result import Result
from quorate.client.transport.api_client import ApiClient
from quorate.errors import BadProof, InvalidField
from quorate.model.outcome import Receipt
from quorate.model.runs.trap import RunStatus
from quorate.model.units import Digest
from quorate.receipt.proofs import SEAL, proof_digest
from quorate.receipt.verify import SuppliedProof, check, check_result
from quorate.verify.stark.network_system import load_network_system

CHECK_LINE = "its proof was checked here"


async def proof_of(api: ApiClient, receipt: Receipt) -> bytes:
    """Download the proof file of a receipt. Raises InvalidField if the job has no proof, or UnknownBlob."""
    if (digest := proof_digest(receipt)) is None:
        raise InvalidField("the job has no proof of its run", field="job", fix="run a function with proof stark")
    return await api.get(digest)


async def proved_result(found: Result, receipt: Receipt, api: ApiClient, network: Digest) -> Result:
    """Verify the proof, and return `found` with the proved statement attached. Raises BadProof unless the proof is
    valid for exactly this job and output, or OtherVersion if the network uses another proof system."""
    if found.status == RunStatus.PROOF_TOO_LONG:
        raise too_long()
    if proof_digest(receipt) is None:
        raise BadProof(
            "your node returned a result without its proof",
            field="proof",
            fix="report this to the operator of your node, which is faulty or dishonest",
        )
    file = await proof_of(api, receipt)
    report = await asyncio.to_thread(check, receipt, network=network, proof=SuppliedProof(file))
    if report.outcome != "invalid" and report.steps:
        load_network_system(receipt.genesis.verifier)
    if report.seal != SEAL or report.job != found.job:
        raise BadProof(
            report.line, field="proof", fix="report this to the operator of your node, which is faulty or dishonest"
        )
    check_result(receipt, found.canonical())
    found.proved = receipt.proved
    found.is_checked = True
    found.check_line = CHECK_LINE
    return found
