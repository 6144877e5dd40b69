"""The verbs of the client for the receipt of a job, and for the proof that lies beside it."""

from __future__ import annotations

from quorate.client.answers import require_job
from quorate.client.courier import Courier
from quorate.client.results import Result
from quorate.client.sealing import Parties
from quorate.crypto.digests import body_digest
from quorate.doors import verbs
from quorate.model.outcome import Receipt


class ReceiptVerbs:
    """A part of `Client`. The checks of proofs are loaded at their first use, because few jobs have one."""

    parties: Parties
    _courier: Courier

    async def receipt(self, job: str) -> Receipt:
        verbs.require_job_id(named := job.strip().lower())
        receipt = await self._courier.ask(verbs.receipt, verbs.JobName(named))
        require_job(body_digest("job", receipt.job.body).hex(), named)
        return receipt

    async def proof(self, job: str) -> bytes:
        """The proof of a job with proof `stark`, as a file. A check of its receipt needs it. Raises InvalidField if the
        job has none."""
        from quorate.client.proved import proof_of

        return await proof_of(self._courier, await self.receipt(job))

    async def _proved(self, found: Result) -> Result:
        from quorate.client.proved import proved_result

        return await proved_result(found, await self.receipt(found.job), self._courier, self.parties.network)
