"""THE VERBS: everything that a user can ask a node to do, each once.

A verb is a function of the desk, the caller and a question. Its annotations say what it takes and gives. The line above
it says its place in HTTP and who may call it. Routes, the API document and the client's requests are made from that.

A verb checks the question and whether the job is the caller's. Then the desk does the work. The client imports this
file, so it imports the node for annotations only.
"""

from __future__ import annotations

import asyncio
import contextlib
import re
from collections.abc import Awaitable, Callable, Iterable, Iterator
from enum import Enum
from functools import cached_property
from itertools import islice
from typing import TYPE_CHECKING, Annotated, Any, Generic, NamedTuple, TypeAlias, TypeVar, get_type_hints

from msgspec import Meta

from quorate.crypto.digests import EMPTY_BLOB, blob_digest
from quorate.doors.forms import JobChanges, Parameters
from quorate.doors.problems import ListedError
from quorate.doors.problems import listing as listed_errors
from quorate.errors import InvalidField, PolicyRefused, QuorateError, TooLarge, UnknownBlob, UnknownJob
from quorate.model.claim import INLINE_BYTES_MAX
from quorate.model.codec import encode
from quorate.model.dataset import DataOrder
from quorate.model.evidence import Signed
from quorate.model.network import Genesis
from quorate.model.outcome import Outcome, Receipt
from quorate.model.submission import Accepted, Await, DeployOrder, Draws, JobIds, QuoteRequest, Submission, Wraps
from quorate.model.transaction import AskContract, ContractHead
from quorate.model.units import DIGEST_BYTES, MIB, Digest, JobId, NodeId
from quorate.model.views import (
    ChunkCheck,
    Explanation,
    HeldData,
    Ids,
    JobList,
    JobView,
    LiveView,
    NetworkView,
    Quote,
    Ready,
)

if TYPE_CHECKING:
    from quorate.jobs.requester.state import JobState
    from quorate.node.roles.requester.desk import JobDesk

WAIT_MS_MAX = 60_000
"""The longest that one question may wait for its answer."""
LISTED_MAX = 1_000
DIGESTS_MAX = 4_096
PREFIX_MIN = 4
RESULTS_BYTES_MAX = 4 * MIB
"""The most bytes of result copies that one answer carries beside the states of jobs."""
POLL_S = 0.05
QUIET_POLLS = 300
"""After so many looks without a change, a reader of events gets a sign of life."""
_HEX = re.compile(r"[0-9a-f]+")

Q = TypeVar("Q")
A = TypeVar("A")


class Caller(NamedTuple):
    """Who asks. A caller with an `account` is limited to what this account has signed."""

    account: NodeId | None

    def owns(self, signed: Signed) -> bool:
        return self.account is None or signed.signer == self.account


OWNER = Caller(account=None)
"""The owner of the node's socket, who may do everything."""


class Who(Enum):
    """Who may call a verb. `Verb.call` refuses for OWNER_ONLY. For OWN, the verb checks each thing that it touches."""

    ANYBODY = "Every caller may ask this."
    OWN = "A caller that is limited to one account reaches only what belongs to this account."
    OWNER_ONLY = "Only the owner of the node may ask this."


VerbFunction: TypeAlias = Callable[["JobDesk", Caller, Q], Awaitable[A]]


class Verb(Generic[Q, A]):
    """One verb, which takes a `Q` and gives an `A`. `status` is the HTTP status of its answer."""

    def __init__(self, function: VerbFunction[Q, A], method: str, path: str, who: Who, status: int) -> None:
        self._function = function
        self.name = function.__name__
        self.summary = " ".join((function.__doc__ or "").split())
        self.method = method
        self.path = path
        self.who = who
        self.status = status

    async def call(self, desk: JobDesk, caller: Caller, ask: Q) -> A:
        """The only way to run a verb."""
        if self.who is Who.OWNER_ONLY and caller != OWNER:
            raise PolicyRefused(
                f"may not ask {self.name}", field="caller", limit="the owner of the node", fix="ask through its socket"
            )
        return await self._function(desk, caller, ask)

    @property
    def takes(self) -> Any:
        return self._types["ask"]

    @property
    def gives(self) -> Any:
        return self._types["return"]

    @cached_property
    def _types(self) -> dict[str, Any]:
        return get_type_hints(self._function, localns={"JobDesk": object})


VERBS: list[Verb[Any, Any]] = []


def verb(method: str, path: str, who: Who, status: int = 200) -> Callable[[VerbFunction[Q, A]], Verb[Q, A]]:
    """Makes a verb of a function, and adds it to `VERBS`."""

    def listed(function: VerbFunction[Q, A]) -> Verb[Q, A]:
        VERBS.append(Verb(function, method, path, who, status))
        return VERBS[-1]

    return listed


# Jobs, in the order of their path


class JobName(Parameters, frozen=True):
    job: Annotated[
        str, Meta(pattern=f"^[0-9a-f]{{{PREFIX_MIN},64}}$", description="The id of a job, or its beginning.")
    ]


class LogPlace(JobName, frozen=True):
    stdout: Annotated[int, Meta(ge=0, description="How many bytes of standard output the caller has read.")] = 0
    stderr: Annotated[int, Meta(ge=0, description="How many bytes of standard error the caller has read.")] = 0


class Newest(Parameters, frozen=True):
    limit: Annotated[int, Meta(ge=1, le=LISTED_MAX, description="The most jobs in the answer.")] = 100


@verb("POST", "/v1/quote", Who.ANYBODY)
async def quote(desk: JobDesk, caller: Caller, ask: QuoteRequest) -> Quote:
    """The price, who sees what, and the odds, before anything is spent."""
    return desk.quote(ask)


@verb("POST", "/v1/jobs", Who.OWN, status=202)
async def submit(desk: JobDesk, caller: Caller, ask: Submission) -> Accepted:
    """Submits sealed and signed jobs: all or none. The same submission again gets the same jobs."""
    _require_short_wait(ask.wait_ms)
    for order in ask.orders:
        _require_signer(caller, order.job, "requester")
    accepted = await desk.submit(ask)
    if ask.wait_ms:
        # The node has taken the jobs by now, so an error here must not look like a refusal. The client asks for the
        # draws again and gets the error then.
        with contextlib.suppress(QuorateError):
            drawn = await desk.draws(JobIds(jobs=accepted.jobs, wait_ms=ask.wait_ms))
            return Accepted(jobs=accepted.jobs, draws=drawn)
    return accepted


@verb("POST", "/v1/draws", Who.OWN)
async def draws(desk: JobDesk, caller: Caller, ask: JobIds) -> Draws:
    """Who was drawn for private jobs, with the evidence."""
    _require_short_wait(ask.wait_ms)
    _require_own(desk, caller, ask.jobs)
    return await desk.draws(ask)


@verb("POST", "/v1/wraps", Who.OWN, status=204)
async def wrap(desk: JobDesk, caller: Caller, ask: Wraps) -> None:
    """Gives the node the input keys, wrapped for the members that were drawn."""
    _require_own(desk, caller, (entry.job for entry in ask.jobs))
    await desk.wrap(ask)


@verb("POST", "/v1/wait", Who.OWN)
async def wait(desk: JobDesk, caller: Caller, ask: Await) -> JobList:
    """Waits until all these jobs have ended, or are settled if asked, or the time is up."""
    _require_short_wait(ask.wait_ms)
    _require_own(desk, caller, ask.jobs)
    states = await desk.wait(ask)
    ready = await _results(desk, states) if ask.results else ()
    return JobList(tuple(desk.view(state, notes=False) for state in states), ready)


@verb("GET", "/v1/jobs", Who.OWN)
async def listing(desk: JobDesk, caller: Caller, ask: Newest) -> JobList:
    """Jobs, newest first."""
    if not 1 <= ask.limit <= LISTED_MAX:
        raise InvalidField(str(ask.limit), field="limit", limit=f"1 to {LISTED_MAX}", fix="choose a number in between")
    return JobList(tuple(desk.view(state, notes=False) for state in islice(_jobs_of(desk, caller), ask.limit)))


@verb("GET", "/v1/jobs/{job}", Who.OWN)
async def status(desk: JobDesk, caller: Caller, ask: JobName) -> JobView:
    """The state of one job."""
    return desk.view(_find(desk, caller, ask))


@verb("GET", "/v1/jobs/{job}/events", Who.OWN)
async def events(desk: JobDesk, caller: Caller, ask: JobName) -> JobChanges:
    """The state of a job at each change, until the job is settled."""
    return _changes(desk, _find(desk, caller, ask).job_id)


@verb("GET", "/v1/jobs/{job}/live", Who.OWN)
async def live(desk: JobDesk, caller: Caller, ask: LogPlace) -> LiveView:
    """What each member is doing, and the live log. For a private job, progress and log are sealed."""
    return desk.live(_find(desk, caller, ask), {"stdout": ask.stdout, "stderr": ask.stderr})


@verb("GET", "/v1/jobs/{job}/explain", Who.OWN)
async def explain(desk: JobDesk, caller: Caller, ask: JobName) -> Explanation:
    """Why a job is in its present state: which rule left which node out, who was asked, and which clock runs."""
    return desk.explain(_find(desk, caller, ask))


@verb("POST", "/v1/jobs/{job}/cancel", Who.OWN)
async def cancel(desk: JobDesk, caller: Caller, ask: JobName) -> JobView:
    """Cancels a job. The answer comes when its program no longer runs anywhere."""
    return desk.view(await desk.cancel(_find(desk, caller, ask).job_id))


@verb("GET", "/v1/jobs/{job}/result", Who.OWN)
async def result(desk: JobDesk, caller: Caller, ask: JobName) -> Outcome:
    """How the job ended, and the sealed copies of its result by digest."""
    return desk.result(_find(desk, caller, ask).job_id)


@verb("GET", "/v1/jobs/{job}/receipt", Who.OWN)
async def receipt(desk: JobDesk, caller: Caller, ask: JobName) -> Receipt:
    """The receipt, which verifies offline."""
    return await desk.receipt(_find(desk, caller, ask).job_id)


# Blobs


class BlobName(Parameters, frozen=True):
    digest: Annotated[str, Meta(pattern="^[0-9a-f]{64}$", description="The BLAKE3-256 digest of the bytes.")]


class NamedBlob(BlobName, frozen=True):
    body: bytes


@verb("POST", "/v1/blobs/missing", Who.OWN)
async def missing_blobs(desk: JobDesk, caller: Caller, ask: Ids) -> Ids:
    """Which of these blobs the caller has to send. A caller that is limited to one account has to send all, so that
    the answer says nothing about the blobs of others."""
    if len(ask.digests) > DIGESTS_MAX:
        raise TooLarge(f"{len(ask.digests)} digests", field="digests", limit=str(DIGESTS_MAX), fix="ask in parts")
    digests = dict.fromkeys(digest_named(text, "digests") for text in ask.digests)
    # Read each blob, so that a damaged one counts as missing.
    return Ids(tuple([item.hex() for item in digests if caller != OWNER or await desk.blobs.get(item) is None]))


@verb("GET", "/v1/blobs/{digest}", Who.OWN)
async def get_blob(desk: JobDesk, caller: Caller, ask: BlobName) -> bytes:
    """The bytes with this digest. The blobs of an account are the results and logs of its jobs."""
    digest = digest_named(ask.digest)
    if digest == EMPTY_BLOB:
        return b""
    data = await desk.blobs.get(digest) if caller == OWNER or digest in _blobs_of(desk, caller) else None
    if data is None:
        raise UnknownBlob(f"no bytes with digest {digest.hex()}", field="digest")
    return data


@verb("HEAD", "/v1/blobs/{digest}", Who.OWNER_ONLY)
async def has_blob(desk: JobDesk, caller: Caller, ask: BlobName) -> bool:
    """Whether the bytes with this digest are here."""
    return await desk.blobs.has(digest_named(ask.digest))


@verb("PUT", "/v1/blobs/{digest}", Who.ANYBODY, status=204)
async def put_blob(desk: JobDesk, caller: Caller, ask: NamedBlob) -> None:
    """Stores bytes under their digest. They are on disk when the answer comes."""
    if digest_named(ask.digest) != blob_digest(ask.body):
        raise InvalidField(
            "the bytes have another digest", field="digest", fix="name the BLAKE3-256 digest of the body"
        )
    desk.require_room()
    await desk.blobs.put(ask.body)


# Data sets


class DataLabel(Parameters, frozen=True):
    label: Annotated[str, Meta(pattern="^[0-9a-f]{64}$", description="The label under which the set was added.")]


class DataPiece(Parameters, frozen=True):
    digest: Annotated[str, Meta(pattern="^[0-9a-f]{64}$", description="The digest by which jobs name the set.")]
    number: Annotated[int, Meta(ge=0, description="The number of the chunk or block, from 0.")]


class NamedChunk(DataPiece, frozen=True):
    body: bytes


@verb("POST", "/v1/data", Who.ANYBODY, status=204)
async def hold_data(desk: JobDesk, caller: Caller, ask: DataOrder) -> None:
    """Announces a data set, which the node then keeps for the caller. Refused if there is no room for it."""
    await desk.data.hold(caller.account, ask)


@verb("POST", "/v1/data/{digest}/chunks/{number}/check", Who.OWN)
async def check_chunk(desk: JobDesk, caller: Caller, ask: DataPiece) -> ChunkCheck:
    """Whether a chunk is here. The node reads it, and removes it if it is damaged."""
    return ChunkCheck(await desk.data.check(caller.account, digest_named(ask.digest), ask.number))


@verb("PUT", "/v1/data/{digest}/chunks/{number}", Who.OWN, status=204)
async def put_chunk(desk: JobDesk, caller: Caller, ask: NamedChunk) -> None:
    """Stores a sealed chunk of an announced set. It is on disk when the answer comes."""
    await desk.data.put(caller.account, digest_named(ask.digest), ask.number, ask.body)


@verb("GET", "/v1/data/{digest}/blocks/{number}", Who.OWN)
async def get_block(desk: JobDesk, caller: Caller, ask: DataPiece) -> bytes:
    """One sealed block of a data set."""
    return desk.data.block(caller.account, digest_named(ask.digest), ask.number)


@verb("GET", "/v1/data", Who.OWN)
async def held_data(desk: JobDesk, caller: Caller, ask: None) -> list[HeldData]:
    """The data sets that the node keeps, and how many chunks each lacks."""
    return desk.data.listing(caller.account)


@verb("POST", "/v1/data/{label}/release", Who.ANYBODY, status=204)
async def release_data(desk: JobDesk, caller: Caller, ask: DataLabel) -> None:
    """Removes the set that the caller has added under this label. Its chunks stay while a job needs them."""
    await desk.data.release(caller.account, digest_named(ask.label, "label"))


# Contracts and the network


@verb("POST", "/v1/contracts", Who.OWN, status=201)
async def deploy(desk: JobDesk, caller: Caller, ask: DeployOrder) -> ContractHead:
    """Deploys a signed contract. The answer comes when the ledger has it."""
    _require_signer(caller, ask.deployment, "deployer")
    return await desk.deploy(ask)


@verb("POST", "/v1/contracts/head", Who.ANYBODY)
async def contract(desk: JobDesk, caller: Caller, ask: AskContract) -> ContractHead:
    """The head of a contract."""
    return await desk.contract(ask)


@verb("GET", "/v1/network", Who.ANYBODY)
async def network(desk: JobDesk, caller: Caller, ask: None) -> NetworkView:
    """What this node knows of its network."""
    return desk.overview()


@verb("GET", "/v1/genesis", Who.ANYBODY)
async def genesis(desk: JobDesk, caller: Caller, ask: None) -> Genesis:
    """The genesis, whose digest is the network id."""
    return desk.genesis


@verb("GET", "/v1/problems", Who.ANYBODY)
async def problems(desk: JobDesk, caller: Caller, ask: None) -> list[ListedError]:
    """Every error with its HTTP status and exit code."""
    return listed_errors()


# What belongs to a caller


def _require_signer(caller: Caller, signed: Signed, field: str) -> None:
    """The desk verifies the signature afterwards."""
    if not caller.owns(signed):
        raise PolicyRefused(
            "signed by another account", field=field, limit="the account of the caller", fix="sign with your own key"
        )


def _require_own(desk: JobDesk, caller: Caller, jobs: Iterable[JobId]) -> None:
    """Raises the same UnknownJob for the job of another account as for a job that does not exist."""
    if caller == OWNER:
        return
    for job in jobs:
        with contextlib.suppress(UnknownJob):
            if caller.owns(desk.state(job).job):
                continue
        raise UnknownJob(f"no job {job.hex()[:16]} of this account here", field="job", fix="quorate list")


def _jobs_of(desk: JobDesk, caller: Caller, prefix: str = "") -> Iterator[JobState]:
    """The caller's jobs, newest first, or those whose ids begin with `prefix`."""
    return (state for state in desk.states(caller.account, prefix) if caller.owns(state.job))


def _blobs_of(desk: JobDesk, caller: Caller) -> Iterator[Digest]:
    for state in _jobs_of(desk, caller):
        for arrival in state.arrivals:
            yield from (arrival.result_digest, arrival.log_digest)


def _find(desk: JobDesk, caller: Caller, name: JobName) -> JobState:
    """The caller's job of this name. Raises UnknownJob, or InvalidField if several ids begin so."""
    require_job_id(name.job)
    if len(name.job) == 2 * DIGEST_BYTES:
        job = JobId(bytes.fromhex(name.job))
        _require_own(desk, caller, (job,))
        return desk.state(job)
    found = list(islice(_jobs_of(desk, caller, name.job), 2))
    if not found:
        raise UnknownJob(f"no job begins with {name.job}", field="job", fix="see `quorate list`")
    if len(found) > 1:
        raise InvalidField(f"more than one job begins with {name.job}", field="job", fix="give more of the id")
    return found[0]


# Checks of questions, and parts of answers


def digest_named(text: str, field: str = "digest") -> Digest:
    """32 bytes from 64 hexadecimal characters."""
    if len(text) != 2 * DIGEST_BYTES or not _HEX.fullmatch(text):
        limit = f"{2 * DIGEST_BYTES} characters of 0-9a-f"
        raise InvalidField(f"{text[:80]!r} is no digest", field=field, limit=limit, fix="give all of it")
    return Digest(bytes.fromhex(text))


def require_job_id(text: str) -> None:
    """Raises InvalidField unless `text` can be the id of a job, or the beginning of one."""
    if not PREFIX_MIN <= len(text) <= 2 * DIGEST_BYTES or not _HEX.fullmatch(text):
        limit = f"{PREFIX_MIN} to {2 * DIGEST_BYTES} characters of 0-9a-f"
        raise InvalidField(f"{text[:80]!r} is no job id", field="job", limit=limit, fix="see `quorate list`")


def _require_short_wait(wait_ms: int) -> None:
    if not 0 <= wait_ms <= WAIT_MS_MAX:
        raise InvalidField(str(wait_ms), field="wait_ms", limit=f"0 to {WAIT_MS_MAX} ms", fix="ask again instead")


async def _changes(desk: JobDesk, job: JobId) -> JobChanges:
    last, polls = None, 0
    while last is None or last.stage != "done":
        state = desk.state(job)
        if state is not last:
            last = state
            yield desk.view(state)
            continue
        polls += 1
        if polls % QUIET_POLLS == 0:
            yield None
        await asyncio.sleep(POLL_S)


async def _results(desk: JobDesk, states: Iterable[JobState]) -> tuple[Ready, ...]:
    """The results that the jobs have. Each comes with its first copy, unless that copy is large or missing, or
    `RESULTS_BYTES_MAX` is used up."""
    found, left = [], RESULTS_BYTES_MAX
    for state in states:
        if state.accepted:
            view = desk.result(state.job_id)
            copy = await _small(desk, Digest(view.delivered[0].result_digest)) if view.delivered and left > 0 else None
            left -= len(copy or b"")
            found.append(Ready(encode(view), copy or b""))
    return tuple(found)


async def _small(desk: JobDesk, digest: Digest) -> bytes | None:
    """The blob, if it is small enough to be sent along."""
    head = await desk.blobs.read_range(digest, 0, INLINE_BYTES_MAX + 1)
    return await desk.blobs.get(digest) if head is not None and len(head) <= INLINE_BYTES_MAX else None
