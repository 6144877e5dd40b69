"""The proposer's side of a joint computation: collect the sealed shares, submit the job, and collect the owners' keys.

Each step is saved in the keyring (as a "paper") before the next begins, so a second call resumes there. A proposal has
only one job. Owners that drop out are omitted, as long as `least` remain. "Wraps" are keys encrypted for operators.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, replace
from typing import Any, Generic, TypeVar

import msgspec

from quorate.api import endpoints
from quorate.api.error_codes import error_named
from quorate.client.client import Client
from quorate.client.draft import Draft
from quorate.client.results.result import Result
from quorate.errors import BadProposal, OwnerRange, OwnersMissing, OwnerWithdrew, QuorateError, SessionFailed
from quorate.model.job import PARTS
from quorate.model.proposal_files import JobFile, JoinedFile
from quorate.model.responses.views import Quote
from quorate.model.serialization.codec import decode, encode
from quorate.model.shares.mpc_owners import OWNERS_MEDIA, Gathering, OwnerKeys
from quorate.model.submission import Draws, JobIds, Wraps
from quorate.model.units import JobId
from quorate.mpc.blame import account, find_out_of_range
from quorate.privacy.tier import PlanInputs
from quorate.products.shares.client.drafts import plan_draft
from quorate.products.shares.client.owners.inputs import opened
from quorate.products.shares.client.owners.join import Joiner, require_aligned
from quorate.products.shares.client.owners.proposal_folder import JOB, POLL_S, FolderName, ProposalFolder, require_time

T = TypeVar("T")
WAIT_S, KEYS_MINUTES, DRAW_WAIT_MS = 300, 30, 500


@dataclass(frozen=True)
class Gathered:
    """The result of a joint computation. It includes `owners`; `dropped` has the reason for each other owner."""

    value: Any
    job: str
    owners: tuple[str, ...]
    dropped: dict[str, str]
    result: Result


class _KeptJob(msgspec.Struct, frozen=True):
    job: bytes
    program: bytes
    dropped: dict[str, str]


class _KeptKeys(msgspec.Struct, frozen=True):
    wraps: bytes
    dropped: dict[str, str]


@dataclass
class _Answers(Generic[T]):
    """The owners' responses and errors by owner position, and the positions that have not responded."""

    given: dict[int, T]
    faults: dict[int, QuorateError]
    silent: list[int]


class Gatherer:
    """Runs a proposal as its proposer. `report` is called with a line of text whenever a wait begins. After the draw,
    owners have `keys_minutes` to release their keys."""

    def __init__(self, client: Client, folder: FolderName, report: Callable[[str], None] = lambda line: None) -> None:
        self._client = client
        self._tools = client.proposer
        self._report = report
        self.papers = ProposalFolder(folder, client.parties.network)
        self.keys_minutes: float = KEYS_MINUTES
        self.budget_micro: int | None = None
        if not self._tools.keyring.has_paper(self.papers.id, "finish"):
            fix = "run gather as the proposer, on the machine that created the proposal; other owners run join"
            raise BadProposal("this proposal was not created with your keys on this machine", field="proposal", fix=fix)
        is_owner = self.papers.position(client.parties.requester) is not None
        self._own = (
            Joiner(self.papers, self._tools.draw_verifier, self._tools.keyring, self._tools.draw) if is_owner else None
        )

    async def quote(self) -> Quote:
        """Estimate the price of the job with the owners that have joined so far."""
        answers = await self._collect(range(len(self.papers.names)), self._joined, 0, "join")
        return await self._client.quote(self._draft(list(answers.given.values())))

    def give(self, source: Any, reading: Mapping[str, Any]) -> Any:
        """Join with the proposer's own table or vector, and return it. `reading` has keywords of `qs.table`."""
        if self._own:
            source = opened(self._own.work, source, reading)
            self._own.join(source)
        elif source is not None or reading:
            field = min(reading, default="table").replace("_", "-")
            raise BadProposal(
                "you are not a data owner in this proposal, so you cannot contribute a table",
                field=field,
                fix="omit the table and its options",
            )
        return source

    async def gather(self, source: Any = None, wait_s: float = WAIT_S) -> Gathered:
        """Run the job and return its result. `source` is the proposer's table. Wait up to `wait_s` for owners to join,
        and again for their keys. Raises OwnersMissing if too few have responded; the call can then be repeated."""
        require_time(wait_s, "wait")
        self.give(source, {})
        kept = await self._run_once("job", _KeptJob, lambda: self._submit(wait_s))
        keys = await self._run_once("keys", _KeptKeys, lambda: self._keys(kept, wait_s))
        job = kept.job.hex()
        if (await self._client.status(job)).needs_wraps:
            await self._client.api.ask(endpoints.wrap, decode(keys.wraps, Wraps))
        self._report(f"for the operators; `quorate status {job[:12]}` shows whether they have started")
        try:
            result = await self._client.wait(job, final=False)
            count = int(result.arrays()[-1])
        except SessionFailed as error:
            raise await self._explain_failure(JobId(kept.job), error, keys.dropped) from None
        owners = tuple(name for name in self.papers.names if name not in keys.dropped)
        if count != len(owners):
            raise OwnerRange(
                "the count of owners in the result is wrong, so a data owner has submitted invalid secret shares to "
                "the joint computation",
                field="result",
                fix="create a new proposal",
            )
        result = result if result.outcome.settlement else await self._client.wait(job)
        return Gathered(result.value(), job, owners, keys.dropped, result)

    async def _explain_failure(self, job: JobId, error: SessionFailed, dropped: Mapping[str, str]) -> QuorateError:
        logs = await self._client.shares.fetch_logs(job.hex())
        number = find_out_of_range(logs)
        for name, own in zip(self.papers.names, self.papers.inputs.numbers, strict=True):
            if number in own and name not in dropped:  # The zeros for an absent owner are not its fault.
                given = self.papers.inputs.plan.inputs[number]
                return OwnerRange(
                    "the operators found a number outside the proposed range in this owner's secret shares",
                    field=f"owner {name}",
                    limit=f"{given.low} to {given.high} in input {number} of the plan",
                    fix="create a new proposal without this owner, or have it join with unmodified software",
                )
        reason = account(logs, self._client.shares.operators(job), has_owners=True) or error.message
        fix = "create a new proposal; an operator failed or cheated, or an owner's shares are inconsistent"
        return SessionFailed(reason, field=f"job {job.hex()[:12]}", fix=fix)

    async def _run_once(self, name: str, kind: type[T], step: Callable[[], Any]) -> T:
        """Return the saved result of the step `name`. If there is none, run `step` and save its result."""
        keyring = self._tools.keyring
        kept = keyring.paper(self.papers.id, name)
        kept = kept or keyring.keep_paper(self.papers.id, name, msgspec.msgpack.encode(await step()))
        return msgspec.msgpack.decode(kept, type=kind)

    async def _submit(self, wait_s: float) -> _KeptJob:
        self.papers.require_open()
        answers = await self._collect(range(len(self.papers.names)), self._joined, wait_s, "join")
        dropped = self._require_enough(answers, "joined")
        files = [file for _, file in sorted(answers.given.items())]
        require_aligned(self.papers, [file.signed.consent for file in files])
        draft = self._draft(files)
        return _KeptJob(await self._tools.submitter.submit_unwrapped(draft), draft.module, dropped)

    def _draft(self, files: list[JoinedFile]) -> Draft:
        proposal = self.papers.proposal
        require_time(self.keys_minutes, "keys_minutes", 0.1)
        draft = plan_draft(
            self.papers.inputs.plan,
            encode(Gathering(proposal, tuple(file.signed for file in files))),
            operators=proposal.operators,
            budget_micro=self.budget_micro,
            timeouts={"transfer_ms": int(self.keys_minutes * 60_000)},
            name=self.papers.folder.absolute().name,
        )
        parts = tuple(b"".join(file.parts[place] for file in files) for place in range(PARTS))
        given = msgspec.msgpack.encode(PlanInputs(proposal.plan, (), parts))
        finish = msgspec.msgpack.decode(self._tools.keyring.paper(self.papers.id, "finish"))
        return replace(draft, input=given, input_media=OWNERS_MEDIA, finish=finish)

    async def _keys(self, kept: _KeptJob, wait_s: float) -> _KeptKeys:
        """Publish the job and its draw, and collect the keys that the owners encrypt for its operators."""
        job = JobId(kept.job)
        draws = await self._draws(job)
        own = await self._tools.submitter.own_wraps(job, draws)
        self.papers.write(JOB, JobFile((await self._tools.submitter.keys.of(job)).body, kept.program, draws))
        if self._own:
            self._own.give_keys()
        joined = [signed.consent.owner for signed in decode(kept.program, Gathering).consents]
        answers = await self._collect(joined, self._wraps, wait_s, "release their keys")
        try:
            dropped = self._require_enough(answers, "released their keys")
        except OwnerWithdrew:
            await self._client.cancel(job.hex())
            raise
        wraps = (
            OwnerKeys(one.sealed, tuple(answers.given[at][place] if at in answers.given else b"" for at in joined))
            for place, one in enumerate(own.wraps)
        )
        pairs = zip(own.wraps, wraps, strict=True)
        sealed = tuple(msgspec.structs.replace(one, sealed=encode(keys)) for one, keys in pairs)
        return _KeptKeys(encode(Wraps((msgspec.structs.replace(own, wraps=sealed),))), kept.dropped | dropped)

    async def _draws(self, job: JobId) -> Draws:
        while not (
            found := await self._client.api.ask(endpoints.draws, JobIds((job,), DRAW_WAIT_MS), DRAW_WAIT_MS)
        ).draws:
            view = await self._client.status(job.hex())
            if view.ended or view.round:
                error = error_named(view.error or "JobFailed", view.detail)
                error.fix = "create a new proposal, because each proposal allows only one job"
                raise error
        return found

    def _joined(self, at: int) -> JoinedFile | None:
        self._wraps(at)
        return self.papers.joined(at)

    def _wraps(self, at: int) -> tuple[bytes, ...] | None:
        """Return the owner's encrypted keys, or None if it has not released them. Raises OwnerWithdrew."""
        word = self.papers.last_word(at)
        if word and not word.wraps:
            raise OwnerWithdrew(
                "the data owner has withdrawn from the proposal for a joint computation",
                field=f"owner {self.papers.names[at]}",
                fix="create a new proposal",
            )
        return word.wraps if word else None

    async def _collect(
        self, owners: Iterable[int], read: Callable[[int], T | None], wait_s: float, doing: str
    ) -> _Answers[T]:
        """Poll the owners until all have responded, too many have failed, or `wait_s` has passed."""
        now_s, found = asyncio.get_running_loop().time, _Answers[T]({}, {}, list(owners))
        until_s, logged = now_s() + wait_s, False
        while True:
            for at in found.silent:
                try:
                    found.given |= {at: answer} if (answer := read(at)) else {}
                except QuorateError as error:
                    found.faults[at] = error
            found.silent = [at for at in found.silent if at not in found.given and at not in found.faults]
            is_lost = len(found.given) + len(found.silent) < self.papers.proposal.least
            if not found.silent or is_lost or now_s() >= until_s:
                return found
            if not logged:
                self._report(f"up to {wait_s:g} s for these owners to {doing}: {self._list_names(found.silent)}")
            logged = True
            await asyncio.sleep(POLL_S)

    def _require_enough(self, answers: _Answers[T], done: str) -> dict[str, str]:
        """Raise unless enough owners have responded. Return why each remaining owner is left out, by name."""
        least, names = self.papers.proposal.least, self.papers.names
        if len(answers.given) + len(answers.silent) < least:
            raise next(iter(answers.faults.values()))
        if len(answers.given) < least:
            text, fix = (
                f"these owners have not {done}: {self._list_names(answers.silent)}",
                "ask them to run quorate shares join, then run gather again",
            )
            raise OwnersMissing(text, field="owners", limit=f"at least {least} of {len(names)}", fix=fix)
        silent = {names[at]: f"this owner has not {done.replace('their', 'its')}" for at in answers.silent}
        return silent | {names[at]: error.message for at, error in answers.faults.items()}

    def _list_names(self, positions: list[int]) -> str:
        return ", ".join(self.papers.names[at] for at in positions)
