"""Reads the outputs of a session's three members: the shares of the result, and the sealed logs.

Anyone, including the requester's node, can seal data to the job's result key. So each share proves which place (1 to 3)
it comes from, and authentication tags show which shares are correct. A member is blamed only for bytes that it has
signed in its claim.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, NamedTuple

import msgspec

from quorate.api import endpoints
from quorate.client.keys.job_keys import KeyFinder
from quorate.client.keys.keyring import Keyring
from quorate.client.results.result import FetchBlob, Result
from quorate.client.transport.api_client import ApiClient
from quorate.client.transport.response_checks import status_of
from quorate.crypto.digests import EMPTY_BLOB, blob_digest
from quorate.errors import BadCommitment, InvalidField, OwnerRange, PeerError, SessionFailed, UnknownBlob
from quorate.model.claim import ClaimBody
from quorate.model.job_parts.mpc_plan import Plan
from quorate.model.outcome import Outcome
from quorate.model.runs.output import Log, Output
from quorate.model.runs.trap import RunStatus
from quorate.model.serialization.codec import decode
from quorate.model.shares.mpc_owners import has_owners
from quorate.model.units import Digest, JobId, MicroCredits
from quorate.privacy.tier import JobKeys, OutputPart
from quorate.privacy.tiers import tier_of_keys

if TYPE_CHECKING:
    from quorate.mpc.dealer import JoinedOutputs

LOG_PAUSES_S = (0.1, 0.2, 0.5, 1.0, 2.0, 4.0, 8.0)
"""The retry delays for a log. The node fetches the logs of a failed session only after it reports the failure."""


class SessionEvidence(NamedTuple):
    """The data needed to replay a session, by the members' places 1 to 3. `statuses` covers each member that opened a
    claim. `logs` and `results` hold the claimed data that the node has, or b"" if it cannot be decrypted."""

    plan: bytes
    agreement: Digest
    members: tuple[bytes, ...]
    operators: tuple[str, ...]
    parts: tuple[bytes, ...]
    seeds: dict[tuple[int, int], bytes]
    deal_seed: bytes
    logs: dict[int, bytes]
    results: dict[int, bytes]
    statuses: dict[int, str]


class SharesResult(Result):
    """The result of a job on shares. `finish` holds the steps that the client computes after the plan."""

    def __init__(self, outcome: Outcome, outputs: tuple[Any, ...], finish: bytes) -> None:
        super().__init__(outcome, Output(status=outcome.accepted.status, exit_code=0, stdout=b"", files=()))
        self._outputs = outputs
        self.finish = finish

    def arrays(self) -> tuple[Any, ...]:
        return self._outputs

    def value(self) -> Any:
        if not self.finish:
            return self._outputs
        from quorate.products.shares.client.sessions.postprocessing import finished

        return finished(self.finish, self._outputs)

    def _any_output(self) -> Output:
        """The value as a line of JSON. It is made only on demand, because an array may be large."""
        line = msgspec.json.encode(self.value(), enc_hook=lambda array: array.tolist()) + b"\n"
        return Output(status=self.status, exit_code=0, stdout=line, files=())


class OwnSessions:
    """Reads one user's jobs on shares. It imports lazily, because other jobs need neither numpy nor receipts."""

    def __init__(self, network: Digest, keyring: Keyring, api: ApiClient, keys: KeyFinder) -> None:
        self._keys = keys
        self._network = network
        self._keyring = keyring
        self._api = api

    def operators(self, job: JobId) -> tuple[str, ...]:
        return self._keyring.operators(job)

    async def result(self, outcome: Outcome, keys: JobKeys, fetch: FetchBlob) -> Result:
        """Combine the result's shares, and record who sent a wrong one. Raises SessionFailed if no two match."""
        job, status = keys.job_id, outcome.accepted.status
        if status != RunStatus.SUCCESS:
            return Result(outcome, Output(status=status, exit_code=0, stdout=b"", files=()))
        places, kept = self._keyring.places(job), self._keyring.plan(job)
        copies = {copy.member: copy.result_digest for copy in outcome.delivered}
        named = {place: copies[member] for place, member in enumerate(places.members, 1) if member in copies}
        joined = await _join(keys, kept.plan, await self._opened(keys, "result", named, fetch))
        claims = await self._claims(job) if joined is None or joined.wrong else {}
        passed = {at: one.result_digest for at, one in claims.items() if one.vote.status == RunStatus.SUCCESS}
        if joined is None and len(passed) >= tier_of_keys(keys).results:
            # So an honest member has passed the session's final check. Without that, tags could fit a wrong result.
            named = {at: one.result_digest for at, one in claims.items()}
            shares = await self._opened(keys, "result", named, self._api.get, unchecked=True)
            joined = await _join(keys, kept.plan, shares)
        if joined is None:
            what = f"no two of the {len(copies)} delivered shares of the result are consistent"
            raise SessionFailed(what, field="job", fix=f"run quorate shares blame {job.hex()[:12]}")
        if has_owners(keys.job.core):
            _require_possible(kept.plan, joined.outputs)
        signed = (place for place in joined.wrong if passed.get(place) == named[place])
        result = SharesResult(outcome, joined.outputs, kept.finish)
        result.operators, result.wrong = places.operators, tuple(places.operators[place - 1] for place in signed)
        for operator in result.wrong:
            self._keyring.shun(operator, job)
        return result

    async def evidence(self, job: str) -> SessionEvidence:
        """Collect the data for a replay. Raises NotFinished, or InvalidField for a job that cannot be replayed."""
        view = await status_of(self._api, job)
        job_id, get = JobId(bytes.fromhex(view.job)), self._api.get
        keys = None if view.is_public else await self._keys.of(job_id)
        if keys is None or not keys.job.parts:
            raise InvalidField(
                "this job did not run on secret shares",
                field="job",
                fix="run quorate explain to see what each provider reported",
            )
        if has_owners(keys.job.core):
            reason = "replaying this job needs the data of all its owners, which nobody has"
            raise InvalidField(reason, field="job", fix="run quorate explain to see what each provider reported")
        claims = await self._claims(job_id)
        places = self._keyring.places(job_id)
        dealing = tier_of_keys(keys).owner.dealing(keys, [await get(digest) for digest in keys.job.inputs])
        return SessionEvidence(
            plan=self._keyring.plan(job_id).plan,
            agreement=places.agreement,
            members=places.members,
            operators=places.operators,
            parts=dealing.parts,
            seeds=dealing.pair_seeds,
            deal_seed=dealing.seed,
            logs=await self._opened(keys, "log", {at: one.log_digest for at, one in claims.items()}, self._await_blob),
            results=await self._opened(keys, "result", {at: one.result_digest for at, one in claims.items()}, get),
            statuses={at: one.vote.status for at, one in claims.items()},
        )

    async def reasons(self, job: str) -> str:
        """Return the reasons that the members of a failed session logged for giving up, or "" if there are none."""
        from quorate.mpc.blame import account

        return account(await self.fetch_logs(job), self.operators(JobId(bytes.fromhex(job))))

    async def fetch_logs(self, job: str) -> dict[int, bytes]:
        """Return the logs that the members have signed in their claims, by place."""
        keys = await self._keys.of(JobId(bytes.fromhex(job)))
        named = {at: one.log_digest for at, one in (await self._claims(keys.job_id)).items()}
        return await self._opened(keys, "log", named, self._await_blob)

    async def _await_blob(self, digest: Digest) -> bytes:
        for pause_s in LOG_PAUSES_S:
            with contextlib.suppress(UnknownBlob):
                return await self._api.get(digest)
            await asyncio.sleep(pause_s)
        return await self._api.get(digest)

    async def _claims(self, job: JobId) -> dict[int, ClaimBody]:
        """Verify the job's receipt, and return its opened claims by place."""
        from quorate.receipt.verify import check

        receipt = await self._api.ask(endpoints.receipt, endpoints.JobName(job.hex()))
        places = self._keyring.places(job)
        checked = check(receipt, network=self._network)
        if checked.agreement != places.agreement.hex():
            raise BadCommitment(
                f"the receipt does not prove this job: {checked.line}",
                field="receipt",
                fix="use another node, or report this to the node's operator",
            )
        bodies = {opening.member: opening.body for record in receipt.rounds for opening in record.openings}
        return {place: bodies[member] for place, member in enumerate(places.members, 1) if member in bodies}

    async def _opened(
        self, keys: JobKeys, part: OutputPart, named: Mapping[int, Digest], fetch: FetchBlob, *, unchecked: bool = False
    ) -> dict[int, bytes]:
        """Fetch and decrypt the `named` blobs, by place. A failed member's share is empty, unless `unchecked`."""
        places, found = self._keyring.places(keys.job_id), {}
        # Use the saved agreement, not the node's: with a wrong one, honest members' copies would not decrypt.
        own = Outcome(keys.job_id, places.agreement, "completed", None, (), (), MicroCredits(0), b"")
        owner = tier_of_keys(keys).owner
        open_copy = owner.opener(own, keys)
        for place, digest in named.items():
            try:
                blob = b"" if digest == EMPTY_BLOB else await fetch(digest)
            except UnknownBlob:
                continue
            if blob_digest(blob) != digest:
                continue
            found[place] = b""
            with contextlib.suppress(PeerError):
                plain, _ = open_copy(part, places.members[place - 1], blob)
                if part == "log":
                    found[place] = decode(plain, Log).stderr
                elif (output := decode(plain, Output)).status == RunStatus.SUCCESS or unchecked:
                    found[place] = owner.share_in(keys, place, output)
        return found


def _require_possible(plan: bytes, outputs: tuple[Any, ...]) -> None:
    """Raise OwnerRange if an output is outside its range. Inputs are secret, so only this can expose a bad one."""
    from quorate.mpc.plans.checker import check

    circuit = check(decode(plan, Plan))
    for gate, output in zip((circuit.gates[at] for at in circuit.outputs), outputs, strict=True):
        if int(output.min()) < gate.low or int(output.max()) > gate.high:
            reason = "no inputs within the proposed ranges can give this result, so an owner has exceeded its range"
            raise OwnerRange(
                reason,
                field="result",
                fix="create a new proposal with owners you trust; nothing shows which owner it was",
            )


async def _join(keys: JobKeys, plan: bytes, shares: Mapping[int, bytes]) -> JoinedOutputs | None:
    from quorate.mpc.dealer import join

    try:
        return await asyncio.to_thread(join, decode(plan, Plan), tier_of_keys(keys).owner.dealing(keys).seed, shares)
    except PeerError:
        return None
