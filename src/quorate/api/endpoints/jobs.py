"""The endpoints of jobs, in the order of a job's life cycle."""

from __future__ import annotations

import contextlib
from collections.abc import Iterable
from itertools import islice
from typing import TYPE_CHECKING, Annotated

from msgspec import Meta

from quorate.api.endpoints.registry import HEX, REQUESTER, Caller, Scope
from quorate.api.http_forms import Parameters
from quorate.errors import InvalidField, QuorateError, UnknownJob
from quorate.model.claim import INLINE_BYTES_MAX
from quorate.model.enclave import EvidenceOrder, GatheredEvidence
from quorate.model.outcome import Outcome, Receipt
from quorate.model.responses.views import Explanation, JobList, JobView, LiveView, OwnMachine, Quote, Ready, ResultData
from quorate.model.serialization.codec import encode
from quorate.model.submission import Accepted, Await, Draws, JobIds, JobSecrets, QuoteRequest, Submission, Wraps
from quorate.model.units import DIGEST_BYTES, MIB, Digest, JobId

if TYPE_CHECKING:
    from quorate.jobs.requester.state import JobState
    from quorate.node.roles.requester.job_handler import JobHandler

WAIT_MS_MAX = 60_000
"""The longest time for which one request may wait."""
PREFIX_MIN = 4  # the shortest accepted prefix of a job id, in hex digits
RESULTS_BYTES_MAX = 4 * MIB
"""The most bytes of results that one response includes along with the job states."""


class JobName(Parameters, frozen=True):
    job: Annotated[
        str, Meta(pattern=f"^[0-9a-f]{{{PREFIX_MIN},64}}$", description="The id of a job, or a prefix of it.")
    ]


class SpotFinding(JobName, frozen=True):
    right: Annotated[bool, Meta(description="Whether the job's result matched the known correct result.")] = True
    refuted_by: Annotated[
        str,
        Meta(
            max_length=1_000, description="The comma-separated operators whose runs refuted the result, if not yours."
        ),
    ] = ""


class ResultChunk(JobName, frozen=True):
    number: Annotated[int, Meta(ge=0, description="The number of the chunk, from 0.")]


class LogPlace(JobName, frozen=True):
    stdout: Annotated[int, Meta(ge=0, description="How many bytes of standard output the caller has read.")] = 0
    stderr: Annotated[int, Meta(ge=0, description="How many bytes of standard error the caller has read.")] = 0


@REQUESTER.endpoint("POST", "/v1/quote", Scope.JOBS_READ, weight=5)
async def quote(handler: JobHandler, caller: Caller, request: QuoteRequest) -> Quote:
    """Returns a job's price, who can see its data, and the odds of a wrong result. Nothing is spent."""
    return await handler.quote(request)


@REQUESTER.endpoint("GET", "/v1/here", Scope.JOBS_READ)
async def own_machine(handler: JobHandler, caller: Caller, request: None) -> OwnMachine:
    """Returns what this node can run itself, and how busy it is. Only a job with proof `own` runs there."""
    return handler.own_machine(caller)


@REQUESTER.endpoint("POST", "/v1/jobs", Scope.JOBS_SUBMIT, status=202, weight=10)
async def submit(handler: JobHandler, caller: Caller, request: Submission) -> Accepted:
    """Submits sealed and signed jobs, either all or none. Repeating a submission returns the same jobs."""
    _require_short_wait(request.wait_ms)
    accepted = await handler.submit(request)
    if request.wait_ms:
        # The jobs are already accepted, so do not fail now. The client gets the error when it requests the draws.
        with contextlib.suppress(QuorateError):
            drawn = await handler.draws(JobIds(jobs=accepted.jobs, wait_ms=request.wait_ms))
            return Accepted(jobs=accepted.jobs, draws=drawn)
    return accepted


@REQUESTER.endpoint("POST", "/v1/draws", Scope.JOBS_SUBMIT)
async def draws(handler: JobHandler, caller: Caller, request: JobIds) -> Draws:
    """Returns the providers that were drawn for private jobs, with the evidence of the draw."""
    _require_short_wait(request.wait_ms)
    return await handler.draws(request)


@REQUESTER.endpoint("POST", "/v1/evidence", Scope.JOBS_SUBMIT, weight=10)
async def evidence(handler: JobHandler, caller: Caller, request: EvidenceOrder) -> GatheredEvidence:
    """Sends a nonce to the enclaves of the drawn providers, and returns their attestation evidence."""
    _require_short_wait(request.wait_ms)
    return await handler.evidence(request)


@REQUESTER.endpoint("POST", "/v1/wraps", Scope.JOBS_SUBMIT, status=204)
async def wrap(handler: JobHandler, caller: Caller, request: Wraps) -> None:
    """Uploads the input keys, each encrypted for one of the drawn providers."""
    await handler.wrap(request)


@REQUESTER.endpoint("POST", "/v1/wait", Scope.JOBS_READ)
async def wait(handler: JobHandler, caller: Caller, request: Await) -> JobList:
    """Waits until all these jobs have ended (or are settled, if requested), or until the timeout."""
    _require_short_wait(request.wait_ms)
    if request.results:
        caller.require(Scope.RESULTS_READ, "wait for results")
    states = await handler.wait(request)
    ready = await _results(handler, states) if request.results else ()
    return JobList(await handler.views(states), ready)


@REQUESTER.endpoint("GET", "/v1/jobs/{job}", Scope.JOBS_READ)
async def status(handler: JobHandler, caller: Caller, request: JobName) -> JobView:
    """Returns the state of one job."""
    state = find_job(handler, caller, request)
    await handler.refresh_waits((state,))
    return handler.view(await handler.once_saved(state if state.ended_ms else handler.state(state.job_id)))


@REQUESTER.endpoint("GET", "/v1/jobs/{job}/live", Scope.RESULTS_READ)
async def live(handler: JobHandler, caller: Caller, request: LogPlace) -> LiveView:
    """Returns what each provider is doing, and the live log. For a private job, progress and log are sealed."""
    return handler.live(find_job(handler, caller, request), {"stdout": request.stdout, "stderr": request.stderr})


@REQUESTER.endpoint("GET", "/v1/jobs/{job}/explain", Scope.JOBS_READ)
async def explain(handler: JobHandler, caller: Caller, request: JobName) -> Explanation:
    """Explains a job's current state: which rule excluded which node, who was asked, and which timeout is running."""
    return handler.explain(find_job(handler, caller, request))


@REQUESTER.endpoint("POST", "/v1/jobs/{job}/cancel", Scope.JOBS_CANCEL)
async def cancel(handler: JobHandler, caller: Caller, request: JobName) -> JobView:
    """Cancels a job. The response arrives when its program is no longer running anywhere."""
    return handler.view(await handler.cancel(find_job(handler, caller, request).job_id))


@REQUESTER.endpoint("GET", "/v1/jobs/{job}/result", Scope.RESULTS_READ)
async def result(handler: JobHandler, caller: Caller, request: JobName) -> Outcome:
    """Returns how the job ended, and the digests of the sealed copies of its result."""
    state = await handler.once_saved(find_job(handler, caller, request))
    return handler.result(state.job_id)


@REQUESTER.endpoint("GET", "/v1/jobs/{job}/result/chunks/{number}", Scope.RESULTS_READ, weight=2)
async def result_chunk(handler: JobHandler, caller: Caller, request: ResultChunk) -> bytes:
    """Downloads one sealed chunk of the large files of a result. Retry while the node is still fetching it."""
    state = await handler.once_saved(find_job(handler, caller, request))
    return await handler.read_result_chunk(state.job_id, request.number)


@REQUESTER.endpoint("POST", "/v1/jobs/{job}/result/data", Scope.RESULTS_READ, weight=10)
async def result_data(handler: JobHandler, caller: Caller, request: JobName) -> ResultData:
    """Lists the chunks of the large files of a result. Retry while some are missing. The caller can then announce them
    as a data set, and need not upload them."""
    state = await handler.once_saved(find_job(handler, caller, request))
    return await handler.share_result_data(state.job_id, caller.space)


@REQUESTER.endpoint("POST", "/v1/jobs/{job}/result/release", Scope.JOBS_SUBMIT, status=204, weight=10)
async def release_result(handler: JobHandler, caller: Caller, request: JobName) -> None:
    """Removes the large files of a result from the node and its providers. A data set that was made of them stays."""
    state = await handler.once_saved(find_job(handler, caller, request))
    await handler.remove_large_files(state.job_id)


@REQUESTER.endpoint("GET", "/v1/jobs/{job}/secrets", Scope.RESULTS_READ)
async def job_secrets(handler: JobHandler, caller: Caller, request: JobName) -> JobSecrets:
    """Returns the sealed keys of a job. The node cannot decrypt them."""
    state = find_job(handler, caller, request)
    return JobSecrets(body=state.job.body, kept=state.kept, granted=handler.granted(caller, state.job_id))


@REQUESTER.endpoint("GET", "/v1/jobs/{job}/receipt", Scope.RESULTS_READ, weight=10)
async def receipt(handler: JobHandler, caller: Caller, request: JobName) -> Receipt:
    """Returns the job's receipt, which can be verified offline."""
    return await handler.receipt(find_job(handler, caller, request).job_id)


@REQUESTER.endpoint("POST", "/v1/jobs/{job}/checked", Scope.JOBS_SUBMIT, status=204)
async def spot_checked(handler: JobHandler, caller: Caller, request: SpotFinding) -> None:
    """Reports the outcome of a spot check. A wrong result marks the operator's unchecked results as doubtful."""
    state = find_job(handler, caller, request)
    await handler.spot_checked(state, request.right, tuple(filter(None, request.refuted_by.split(","))), caller)


def find_job(handler: JobHandler, caller: Caller, name: JobName) -> JobState:
    """Return the job with this id or prefix. Raises UnknownJob, or InvalidField for an ambiguous prefix. A full id
    finds anybody's job, so the `JobName` guard in `authorization.py` must reject other tenants first."""
    require_job_id(name.job)
    if len(name.job) == 2 * DIGEST_BYTES:
        return handler.state(JobId(bytes.fromhex(name.job)))
    found = list(islice((state for state in handler.beginning(name.job) if caller.owns(state.job)), 2))
    if not found:
        handler.raise_if_lost(name.job, caller.identities)
        raise UnknownJob(f"no job begins with {name.job}", field="job", fix="see `quorate list`")
    if len(found) > 1:
        raise InvalidField(f"more than one job begins with {name.job}", field="job", fix="use more digits of the id")
    return found[0]


def any_job_id(handler: JobHandler, caller: Caller, name: JobName) -> JobId:
    """Like `find_job`, but return only the id. A full id may also refer to a job of another node."""
    require_job_id(name.job)
    is_whole = len(name.job) == 2 * DIGEST_BYTES
    return JobId(bytes.fromhex(name.job)) if is_whole else find_job(handler, caller, name).job_id


def require_job_id(text: str) -> None:
    """Raise InvalidField unless `text` is a valid job id or prefix."""
    if not PREFIX_MIN <= len(text) <= 2 * DIGEST_BYTES or not HEX.fullmatch(text):
        limit = f"{PREFIX_MIN} to {2 * DIGEST_BYTES} characters of 0-9a-f"
        raise InvalidField(f"{text[:80]!r} is not a valid job id", field="job", limit=limit, fix="see `quorate list`")


def _require_short_wait(wait_ms: int) -> None:
    if not 0 <= wait_ms <= WAIT_MS_MAX:
        raise InvalidField(
            f"a wait of {wait_ms} ms is out of range",
            field="wait_ms",
            limit=f"0 to {WAIT_MS_MAX} ms",
            fix="wait for a shorter time, and repeat the request",
        )


async def _results(handler: JobHandler, states: Iterable[JobState]) -> tuple[Ready, ...]:
    """Return the accepted results, each with the bytes of its first copy if small and within `RESULTS_BYTES_MAX`."""
    found, left = [], RESULTS_BYTES_MAX
    for state in states:
        if state.accepted:
            view = handler.result(state.job_id)
            copy = (
                await _small(handler, Digest(view.delivered[0].result_digest)) if view.delivered and left > 0 else None
            )
            left -= len(copy or b"")
            found.append(Ready(encode(view), copy or b""))
    return tuple(found)


async def _small(handler: JobHandler, digest: Digest) -> bytes | None:
    """Return the blob, if it is stored and small enough to include in a response."""
    head = await handler.blobs.read_range(digest, 0, INLINE_BYTES_MAX + 1)
    return await handler.blobs.get(digest) if head is not None and len(head) <= INLINE_BYTES_MAX else None
