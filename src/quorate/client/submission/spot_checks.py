"""The proof method `spot`: the client computes one job in N a second time, and compares the results.

The checked jobs are real jobs, selected with a secret of the client, so a provider cannot tell whether its job will be
checked. The check happens when the result is first opened. The reference result comes from the user's node if possible,
else from this process, else from other operators. Model jobs are selected in the same way, but rerun in
`models/results.py`. The result under test never leaves this machine: another operator gets only the input, so it can
confirm the result only by computing it.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Sequence
from dataclasses import replace
from typing import NamedTuple, Protocol

import msgspec

from quorate.api import endpoints
from quorate.api.error_codes import error_named
from quorate.client.draft import PROTECTIONS, Draft
from quorate.client.drafting.defaults import TRUST
from quorate.client.drafting.sold_functions import voted_on
from quorate.client.keys.job_keys import KeyFinder
from quorate.client.results.array_elements import Element
from quorate.client.results.large_files import list_contents
from quorate.client.results.result import Result
from quorate.client.results.run_entries import is_stopped
from quorate.client.submission.placement import Placer
from quorate.client.transport.api_client import ApiClient
from quorate.crypto.digests import blob_digest, body_digest, digest
from quorate.crypto.signing import Identity
from quorate.errors import BadCommitment, JobError, JobFailed, QuorateError, WrongResult
from quorate.execute.kinds import kind_of
from quorate.execute.trees.result_trees import RECORD_KIND, read_result_tree
from quorate.files.recorded_texts import list_recorded_texts
from quorate.market.placement import beyond_class, find_local_obstacle
from quorate.model.demands import OPERATORS_MAX, RAY
from quorate.model.job import Job
from quorate.model.offer import FunctionOffer, Offer, build_engine
from quorate.model.outcome import Receipt
from quorate.model.program import Program
from quorate.model.responses.views import JobView, Quote
from quorate.model.runs.large_files import LargeFiles
from quorate.model.runs.output import ElementOutcome
from quorate.model.runs.workspace import RunFile
from quorate.model.serialization.codec import decode, encode
from quorate.model.units import Digest, JobId, Millis
from quorate.privacy.sealed_programs import open_modules
from quorate.privacy.tiers import tier_of
from quorate.verify.methods import OWN, method_named

DOUBTED = "DOUBTED: {operator} has returned a wrong result since its last correct one; run this job again"
FAILED_CHECKS_MAX = 3
"""The most attempts at a reference run. Each can cost fees, and the client cannot verify a reported failure."""
SETTLED_WITHIN_S = 60
COPIED_FIELDS = (
    *("program", "elements", "arguments", "input_media", "output_media", "limits", "resources", "data"),
    *("budget_micro", "timeouts", "regions", "started_ms", "labels", "votes_on_files", "scratch_bytes"),
    "segment",
)
"""The fields that the reference run copies from the original job."""


class Buyer(Protocol):
    async def quote(self, draft: Draft) -> Quote: ...

    async def submit(self, draft: Draft, key: str = "") -> str: ...

    async def knows(self, key: str, draft: Draft) -> bool: ...

    async def wait(self, job: str, *, final: bool = True) -> Result: ...

    async def status(self, job: str) -> JobView: ...

    async def wait_settled(self, job: str, timeout_s: float | None = None) -> JobView: ...

    async def receipt(self, job: str) -> Receipt: ...


class _Finding(NamedTuple):
    """The outcome of a spot check. `by` made the reference result. `difference` is empty if the results match."""

    by: str
    difference: str
    how: str = "a second run"
    refuters: tuple[str, ...] = ()  # the operators whose runs differ, unless the user's own side has made the reference


def is_drawn(identity: Identity, job: JobId, one_in: int) -> bool:
    return one_in > 0 and int.from_bytes(digest("spot draw", identity.to_bytes(), job)) % one_in == 0


class SpotChecks:
    def __init__(self, buyer: Buyer, identity: Identity, api: ApiClient, placer: Placer, keys: KeyFinder) -> None:
        self._buyer = buyer
        self._identity = identity
        self._api = api
        self._placer = placer
        self._keys = keys

    async def checked(self, view: JobView, result: Result) -> Result:
        """Spot-check the result if its job is selected for a check, and return it marked with the outcome.

        A wrong result raises WrongResult when it is read.
        """
        if not method_named(view.proof).is_checked_by_owner:
            return result
        if view.check == "wrong":
            is_harmless = not result.opens or (result.checks_itself and not result.ok)  # no output to misuse
            return result if is_harmless else _mark_wrong(view, result, "a spot check found a different result")
        refuters: Sequence[str] = ()
        if not (view.check == "right" or result.is_checked or result.is_wrong or result.checks_itself):
            result, refuters = await self._check_if_drawn(view, result)
        if view.check != "right" and (result.is_checked or result.is_wrong):
            with contextlib.suppress(QuorateError):  # after a failure, the check is repeated and reported later
                finding = endpoints.SpotFinding(view.job, not result.is_wrong, refuted_by=",".join(refuters))
                await self._api.ask(endpoints.spot_checked, finding)
        elif view.check == "right" and not result.checks_itself:
            result.is_checked = True
            result.check_line = "checked before"
        elif view.check == "doubted":
            result.is_doubted = True
            result.check_line = DOUBTED.format(operator=view.operator)
        return result

    async def _check_if_drawn(self, view: JobView, result: Result) -> tuple[Result, Sequence[str]]:
        """Return the marked result, and `_Finding.refuters`."""
        job_id = JobId(result.outcome.job)
        job = await self._job(job_id)
        if job.core.requester != self._identity.node_id or not is_drawn(self._identity, job_id, job.core.proof.one_in):
            return result, ()
        try:
            given = result.read_runs()
            draft = await self._draft_of(job_id, job)
            if draft.program.function:
                found = await self._compare_function(draft, view, given, await self._find_offer(draft.program, result))
            else:
                found = await self._compare(draft, view, given)
        except QuorateError as error:
            result.check_line = f"not checked, because no reference result could be obtained ({error.message})"
            return result, ()
        if found.difference:
            return _mark_wrong(view, result, f"{found.by} ran the job again, and {found.difference}"), found.refuters
        result.is_checked = True
        result.check_line = f"checked by {found.how} of {found.by}"
        return result, ()

    async def _job(self, job_id: JobId) -> Job:
        keys = await self._keys.unless_public(job_id)
        body = keys.body if keys else (await self._api.ask(endpoints.job_secrets, endpoints.JobName(job_id.hex()))).body
        if JobId(body_digest("job", body)) != job_id:
            raise BadCommitment(
                "the node responded with a different job than the one requested",
                field="job",
                fix="report this to the operator of your node, which is faulty or dishonest",
            )
        return decode(body, Job)

    async def _compare(self, draft: Draft, view: JobView, given: Sequence[Element]) -> _Finding:
        machine = await self._placer.machine()
        core = self._placer.core(draft)
        program = draft.program
        if not find_local_obstacle(core, machine):
            _, known = await self._run_reference(replace(draft, proof=OWN), f"spot {view.job} here")
            difference = difference_of(program, given, known)
            if not (difference and program.may_split):  # a nondeterministic program may differ honestly
                return _Finding("your node", difference)
        if kind_of(program).runs_in_client and not beyond_class(core, machine.device_class) and not draft.data:
            from quorate.client.local.local_run import arun_here

            with contextlib.suppress(QuorateError):  # this machine may lack the runtime, or be too slow
                return _Finding("this machine", difference_of(program, given, (await arun_here(draft)).elements))
        return await self._check_by_others(draft, view, given)

    async def _compare_function(
        self, draft: Draft, view: JobView, given: Sequence[Element], sold: FunctionOffer
    ) -> _Finding:
        """Compare a function's result with a run of the same build (code and weights) as in the offer `sold`.

        This machine is tried first, because some functions can verify a given result without computing it again.
        """
        from quorate.client.local.local_run import check_here

        draft = replace(draft, program=voted_on(draft.program)) if sold.exact else draft
        machine = await self._placer.machine()
        core = self._placer.core(draft)
        engine = build_engine(sold.build)
        ran = None
        is_confirmed = False
        if not beyond_class(core, machine.device_class):
            with contextlib.suppress(QuorateError):  # this machine may lack the build, or be too slow
                ran, is_confirmed = await check_here(draft, engine, given[0].written if given[0].ok else None)
        if ran:
            found = _Finding("this machine", difference_of(draft.program, given, ran.elements))
            return found._replace(how="one pass") if is_confirmed else found
        own = machine.offer.function_for(draft.program) if machine.offer else None
        if own and own.build == sold.build and not find_local_obstacle(core, machine):
            _, known = await self._run_reference(replace(draft, proof=OWN), f"spot {view.job} here")
            return _Finding("your node", difference_of(draft.program, given, known))
        return await self._check_by_others(draft, view, given, engine)

    async def _find_offer(self, program: Program, result: Result) -> FunctionOffer:
        """Return the offer under which the result was made. The provider's current offer may have another build."""
        await self._buyer.wait_settled(result.job, SETTLED_WITHIN_S)
        makers = {copy.member for copy in result.outcome.delivered}
        for signed in (await self._buyer.receipt(result.job)).offers:
            if signed.signer in makers and (sold := decode(signed.body, Offer).function_for(program)):
                return sold
        raise BadCommitment(
            "the receipt is missing the provider's offer, so the result cannot be spot-checked",
            field="receipt",
            fix="report this to the operator of your node, which is faulty or dishonest",
        )

    async def _check_by_others(
        self, draft: Draft, view: JobView, given: Sequence[Element], engine: str = ""
    ) -> _Finding:
        """Compare a result with runs by other operators.

        One matching run confirms the result; refuting it takes two runs that agree. `engine` names a function's build.
        """
        second, known = await self._run_reference(_exclude(draft, view.operator), f"spot {view.job} 2", engine)
        if not (difference := difference_of(draft.program, given, known)):
            return _Finding(second, "")
        third, last = await self._run_reference(_exclude(draft, view.operator, second), f"spot {view.job} 3", engine)
        if not difference_of(draft.program, given, last):
            return _Finding(third, "")
        if difference_of(draft.program, known, last):
            raise WrongResult(
                f"the spot check cannot tell who is right, because {view.operator}, {second} and {third} returned "
                "three different results"
            )
        return _Finding(f"{second} and {third}", difference, refuters=(second, third))

    async def _run_reference(self, draft: Draft, key: str, engine: str = "") -> tuple[str, Sequence[Element]]:
        """Buy a reference run, and return its operator and elements.

        The idempotency `key` ensures that an interrupted check is not paid for twice.
        """
        if (quote := await self._buyer.quote(draft)).error:
            raise error_named(quote.error, quote.detail)
        if engine and quote.engine not in ("", engine):
            raise JobFailed(
                "the result cannot be spot-checked, because the other operators have another build of "
                f"{draft.program.function}"
            )
        for _ in range(FAILED_CHECKS_MAX):
            if not await self._buyer.knows(key, draft):
                return await self._buy_run(draft, key, engine)
            with contextlib.suppress(JobError):  # if the earlier attempt failed, retry under a new key
                return await self._buy_run(draft, key, engine)
            key = digest("spot again", key.encode()).hex()
        raise JobFailed(
            f"{FAILED_CHECKS_MAX} attempts to spot-check the result have failed", field="proof", fix="run the job again"
        )

    async def _buy_run(self, draft: Draft, key: str, engine: str) -> tuple[str, Sequence[Element]]:
        job = await self._buyer.submit(draft, key)
        result = await self._buyer.wait(job, final=False)
        operator = (await self._buyer.status(job)).operator
        if engine and build_engine((await self._find_offer(draft.program, result)).build) != engine:
            raise JobFailed(
                f"the result cannot be spot-checked, because {operator} has another build of {draft.program.function}"
            )
        return operator, result.read_runs()

    async def _draft_of(self, job_id: JobId, job: Job) -> Draft:
        """Rebuild the draft of a job, so that it repeats the same work with the same guest clock."""
        core = job.core
        keys = await self._keys.unless_public(job_id)
        blobs = [await self._blob(one) for one in core.module_blobs]
        module, *dependencies = (one.code for one in open_modules(job, keys.secret if keys else None, blobs))
        return Draft(
            module=module,
            dependencies=tuple(dependencies),
            input=tier_of(core).owner.input_in(job, keys, await self._blob(job.input_digest)),
            private=job.private,
            protections=frozenset(PROTECTIONS[: job.private * len(PROTECTIONS)]),
            proof=TRUST,
            expires_in_ms=Millis(core.expires_ms - core.started_ms),
            listed_name=f"check of {job_id.hex()[:8]}",
            demands=msgspec.structs.replace(core.demands, allow=(*core.demands.allow, RAY)),  # `no_ray` is already set
            **{name: getattr(core, name) for name in COPIED_FIELDS},
        )

    async def _blob(self, name: Digest) -> bytes:
        if blob_digest(data := await self._api.get(name)) != name:
            raise BadCommitment(
                "the node sent data for the spot check that does not match its digest",
                field="blob",
                fix="report this to the operator of your node, which is faulty or dishonest",
            )
        return data


def _exclude(draft: Draft, *operators: str) -> Draft:
    shunned = (*operators, *draft.demands.shunned)[:OPERATORS_MAX]
    return replace(draft, demands=msgspec.structs.replace(draft.demands, shunned=shunned))


def difference_of(program: Program, given: Sequence[Element], known: Sequence[Element]) -> str:
    pairs = ((_outcome(one), _outcome(_as_from_provider(own, one))) for one, own in zip(given, known, strict=True))
    return next(filter(None, (kind_of(program).difference(program, *pair) for pair in pairs)), "")


def _as_from_provider(known: Element, given: Element) -> Element:
    """Drop the files and the printed output of a stopped sandbox, which a provider delivers outside its result."""
    if not (is_stopped(given) and read_result_tree(known.record).is_unfinished):
        return known
    return replace(known, written=b"", files={}, record=given.record)


def _outcome(run: Element) -> ElementOutcome:
    """Return a run's outcome for comparison. A large file is represented by its digest, so it is not downloaded."""
    files = tuple(
        RunFile(path, content if isinstance(content, bytes) else encode(LargeFiles(files=(content.file,))))
        for path, content in sorted(list_contents(run.files).items())
    )
    removed = tuple(RunFile(f"{path}/", b"") for path in run.removed)  # no file can have such a path
    tree = tuple(RunFile("", os.fsencode(text)) for text in list_recorded_texts(run.record, RECORD_KIND))
    return ElementOutcome(run.status, run.exit_code, run.written, files + removed + tree)


def _mark_wrong(view: JobView, result: Result, why: str) -> Result:
    fix = f"run it again; quorate list marks the other results of {view.operator} that are in doubt"
    return Result(result.outcome, WrongResult(why, field="result", fix=fix))
