"""The methods of the client for the receipt of a job, for the proof that lies beside it, and for EVM contracts."""

from __future__ import annotations

from msgspec.structs import replace

from quorate.api import endpoints
from quorate.client.api_client import ApiClient
from quorate.client.response_checks import require_job
from quorate.client.results import Result
from quorate.client.sealing import Parties
from quorate.client.submitter import Submitter
from quorate.crypto.checkpoints import ValidatorHistory
from quorate.crypto.digests import body_digest
from quorate.errors import BadCommitment, QuorateError
from quorate.model.evm import EvmReceipt
from quorate.model.network import Genesis
from quorate.model.outcome import Receipt
from quorate.model.units import Digest, JobId
from quorate.model.views import DISAGREE, JobView


class ReceiptMethods:
    """A part of `Client`. The checks of proofs are loaded at their first use, because few jobs have one."""

    parties: Parties
    genesis: Genesis
    _api: ApiClient
    _submitter: Submitter

    async def receipt(self, job: str) -> Receipt:
        endpoints.require_job_id(named := job.strip().lower())
        receipt = await self._api.ask(endpoints.receipt, endpoints.JobName(named))
        require_job(body_digest("job", receipt.job.body).hex(), named)
        return receipt

    async def proof(self, job: str) -> bytes:
        """The proof of a job with proof `stark`, as a file. A check of its receipt needs it. Raises InvalidField if the
        job has none."""
        from quorate.client.proof_check import proof_of

        return await proof_of(self._api, await self.receipt(job))

    async def evm_receipt(self, job: str) -> EvmReceipt:
        """The word of the ledger's signers on a public job that was settled in the last day, for the contract of
        `quorate.receipt.evm.contract_source`. It is not post-quantum."""
        return await self._for_evm(job, refuted=False)

    async def evm_refutation(self, job: str) -> EvmReceipt:
        """Their word that a jury has refuted a job. With it, that contract refuses the job's receipt."""
        return await self._for_evm(job, refuted=True)

    async def _for_evm(self, job: str, *, refuted: bool) -> EvmReceipt:
        """A contract believes its constructor for ever. So that is made here, from the genesis of this client."""
        from quorate.receipt.evm import evm_receipt_of

        endpoints.require_job_id(named := job.strip().lower())
        verb = endpoints.evm.evm_refutation if refuted else endpoints.evm.evm_receipt
        told = await self._api.ask(verb, endpoints.JobName(named))
        require_job(told.job.hex(), named)
        if refuted != (told.statement is None):
            raise BadCommitment("the node answered another question", field="statement", fix="check your node")
        lineage = ValidatorHistory(self.genesis, told.handovers)
        return evm_receipt_of(lineage, told.job, told.statement, told.stdout, told.signatures)

    async def _explained(self, view: JobView) -> JobView:
        """The view of a split vote with its cause and fix, if this client has the job's keys."""
        if view.detail != DISAGREE:
            return view
        from quorate.client.split_votes import cause_and_fix

        try:
            keys = await self._submitter.keys.unless_public(JobId(Digest(bytes.fromhex(view.job))))
            cause, fix = await cause_and_fix(await self.receipt(view.job), keys, self._api.get)
        except QuorateError:
            return view
        # A provider's text must not pass for the fix.
        return replace(view, detail=f"{DISAGREE}: {cause.replace('; fix:', ', fix:')}; fix: {fix}")

    async def _proved(self, found: Result) -> Result:
        from quorate.client.proof_check import proved_result

        return await proved_result(found, await self.receipt(found.job), self._api, self.parties.network)
