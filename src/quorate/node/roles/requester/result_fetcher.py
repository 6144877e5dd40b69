"""Downloads the large files of accepted results and serves their sealed chunks to the user (docs/adr/jobs.md).

The node cannot decrypt a result, so it requests the chunk list from the agreeing members and uses the most common one.
A download is saved together with the end of its job, resumes after a restart, and needs no client. The members keep
their copies until this node has all chunks of a list that a majority has confirmed, or for a week.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections import Counter
from collections.abc import Callable, Mapping
from functools import partial

import msgspec

from quorate.crypto.data_sealing import use_of
from quorate.crypto.digests import blob_digest, value_digest
from quorate.errors import DiskFull, InvalidField, NotFinished, QuorateError, ResultGone, WorldError
from quorate.jobs.large_files import allows_large_results
from quorate.jobs.requester.state import JobState
from quorate.jobs.requester.statements import collect_reveals
from quorate.model.job_parts.dataset import SEALED_CHUNK_BYTES, ChunkList
from quorate.model.responses.views import ResultData
from quorate.model.runs.large_files import INLINE_TOTAL_BYTES_MAX
from quorate.model.serialization.codec import decode
from quorate.model.units import DAY_MS, HOUR_MS, MIB, Digest, NodeId
from quorate.node.loop.loop_turn import Turn
from quorate.node.loop.rows import pack, unpack
from quorate.node.loop.timers import wait_for_event
from quorate.node.node import Node
from quorate.node.roles.provider.data_sets import DataUnavailable, MemberData, WantedSet
from quorate.node.roles.requester.retention import RESULT_DAYS
from quorate.node.transfers.bandwidth import bandwidth_of
from quorate.node.transfers.data_set_store import FETCHED_DAYS, KeepTerms
from quorate.node.transfers.kept_results import name_release, name_spare
from quorate.ports import Row

log = logging.getLogger("quorate.node")

LIST_BYTES_MAX = MIB
"""This exceeds the size of the chunk list of the largest data set."""
RETRY_MS_MIN = 1_000
RETRY_MS_MAX = 600_000
CHUNK_WAIT_MS = 5_000
"""How long a user's request waits for a chunk that has not arrived yet."""
MEMBER_ABSENCE_S = 1.0
"""The timeout for an unresponsive member. It is short because the other members have the same chunks."""
_ROW = "result_download"


class DownloadOrder(msgspec.Struct, frozen=True):
    """The saved state of a download. The `agreed` members have the result; any of the `asked` may have a copy."""

    agreement: Digest
    agreed: tuple[NodeId, ...]
    asked: tuple[NodeId, ...]
    size_bytes_max: int
    bandwidth_bytes_per_s: int
    until_ms: int
    is_segment: bool = False


class _Download:
    """A download in progress. `fault` is the error that ended its last attempt. `wants_spares` is true if a later
    job will read these files, and `is_removed` if the user no longer wants them."""

    def __init__(self, order: DownloadOrder) -> None:
        self.order = order
        self.fault: QuorateError | None = None
        self.is_demanded = asyncio.Event()
        self.has_advanced = asyncio.Event()
        self.has_ended = asyncio.Event()
        self.wants_spares = order.is_segment
        self.is_removed = False

    def announce(self) -> None:
        """Wake the requests that wait for a chunk."""
        self.has_advanced.set()
        self.has_advanced = asyncio.Event()


class _Attempt:
    """The chunks that one attempt still lacks, shared by the tasks that fetch them from one member each."""

    def __init__(self, missing: list[int], members: int) -> None:
        self.missing = dict.fromkeys(missing)
        self.unasked = dict.fromkeys(missing)
        self.members = members
        self.has_ended = asyncio.Event()
        self.disk_error: WorldError | None = None

    def take_number(self) -> int:
        """Return the first unrequested chunk, or else the first missing one, so that a slow member delays nothing."""
        number = min(self.unasked or self.missing)
        self.unasked.pop(number, None)
        return number


def compute_keep_until_ms(node: Node) -> int:
    """Return the expiry time for the large files of a job that ends now: just after the rest of its result."""
    return node.ports.clock.now_ms() + max(RESULT_DAYS, node.sweeper.keep_days) * DAY_MS + 2 * HOUR_MS


def choose_list(answers: Mapping[NodeId, ChunkList | None], agreed: int) -> tuple[ChunkList | None, bool]:
    """Return the most common chunk list (None on a tie), and whether a majority of the `agreed` members sent it."""
    ranked = Counter(filter(None, answers.values())).most_common(2)
    if not ranked or (len(ranked) > 1 and ranked[0][1] == ranked[1][1]):
        return None, False
    return ranked[0][0], 2 * ranked[0][1] > agreed


class LargeResults:
    """Downloads and serves the large result files of a requester's node, which are stored under their job's id. If
    `wants_spares()` is true, members keep their copies as backups after the download, while they have room."""

    def __init__(self, node: Node, wants_spares: Callable[[], bool]) -> None:
        self._wants_spares = wants_spares
        self._node = node
        self._store = node.data
        self._data = MemberData(node)
        self._ranges = node.fetcher.ranges
        self._downloads: dict[bytes, _Download] = {}

    def restore(self, turn: Turn) -> None:
        for job, row in self._node.ports.store.scan(_ROW):
            self._begin(job, unpack(row, DownloadOrder), turn)

    def knows(self, job: bytes) -> bool:
        """Return whether the node has the large files of this job, or is fetching them."""
        return job in self._downloads or job in self._store.kept

    def note_state(self, state: JobState, turn: Turn) -> None:
        """Start the download in the turn that saves the job's end, so that a crash cannot separate the two."""
        self.start_download(state, turn)

    def start_download(self, state: JobState, turn: Turn) -> None:
        job = state.job_id
        if not state.accepted or not state.agreement or self.knows(job):
            return
        core = state.value.core
        tally = state.current.tally
        if tally is None or not allows_large_results(core):
            return
        claims = [opening.body for member, opening in collect_reveals(state.current).items() if member in tally.agreed]
        if 2 * sum(claim.out_bucket_bytes > INLINE_TOTAL_BYTES_MAX for claim in claims) < len(claims):
            return
        order = DownloadOrder(
            agreement=state.agreement_id,
            agreed=tally.agreed,
            asked=_list_asked(state),
            size_bytes_max=core.limits.output_bytes,
            bandwidth_bytes_per_s=core.resources.bandwidth_bytes_per_s,
            until_ms=compute_keep_until_ms(self._node),
            is_segment=bool(core.segment),
        )
        turn.save(_ROW, job, pack(order))
        self._begin(job, order, turn)

    def _begin(self, job: bytes, order: DownloadOrder, turn: Turn) -> None:
        download = _Download(order)
        turn.put(self._downloads, job, download)
        turn.after.append(partial(self._download, job, download))

    # Fetching

    async def _download(self, job: bytes, download: _Download) -> None:
        order = download.order
        pause_ms = RETRY_MS_MIN
        is_whole = is_confirmed = False
        while not download.is_removed:
            download.is_demanded.clear()
            answers = await self._gather_lists(order)
            chosen, is_confirmed = choose_list(answers, len(order.agreed))
            # A list without a majority is used only if none is stored yet, and does not release the members' copies.
            chosen = chosen if is_confirmed else self._read_list(job) or chosen
            is_whole = chosen is not None and await self._fetch_set(job, download, chosen, answers, is_confirmed)
            have_all_answered = len(answers) == len(order.agreed)
            if is_whole and (is_confirmed or have_all_answered):
                break
            if (have_all_answered and not any(answers.values())) or self._node.ports.clock.now_ms() >= order.until_ms:
                break
            if chosen is None:
                download.fault = _explain_delay("its providers list different chunks, or do not respond")
            await asyncio.sleep(RETRY_MS_MIN / 1000)
            await wait_for_event(download.is_demanded, pause_ms)
            pause_ms = min(2 * pause_ms, RETRY_MS_MAX)
        if not is_whole or download.is_removed:
            await self._store.drop_kept(job)
        # Delete the row first: once honest members drop their copies, a resumed download would reach only liars.
        await self._node.ports.store.save([Row(_ROW, job, None)])
        del self._downloads[job]
        download.announce()
        download.has_ended.set()
        if is_whole and is_confirmed:
            name = name_spare if download.wants_spares or self._wants_spares() else name_release
            await asyncio.gather(*(self._release(member, name(order.agreement)) for member in order.asked))

    async def _gather_lists(self, order: DownloadOrder) -> dict[NodeId, ChunkList | None]:
        """Request the agreeing members' chunk lists. Return once a majority matches or all requests have ended."""
        answers: dict[NodeId, ChunkList | None] = {}

        async def ask(member: NodeId) -> None:
            with contextlib.suppress(QuorateError):
                listing = await self._ranges.fetch(member, order.agreement, 0, LIST_BYTES_MAX)
                answers[member] = _decode_list(listing, order.size_bytes_max)

        tasks = [asyncio.ensure_future(ask(member)) for member in order.agreed]
        try:
            async for done in asyncio.as_completed(tasks):
                await done
                if choose_list(answers, len(order.agreed))[1]:
                    break
        finally:
            for task in tasks:
                task.cancel()
        return dict(answers)

    async def _release(self, member: NodeId, request: Digest) -> None:
        with contextlib.suppress(QuorateError):  # A member that misses this removes its copy after a week.
            await self._ranges.fetch(member, request, 0, 1)

    async def _fetch_set(
        self,
        job: bytes,
        download: _Download,
        chunks: ChunkList,
        answers: Mapping[NodeId, ChunkList | None],
        is_confirmed: bool,
    ) -> bool:
        """Fetch the missing chunks from all members in parallel. Return whether all chunks are now stored."""
        order = download.order
        use = use_of(chunks)
        members = [member for member in order.agreed if answers.get(member, chunks) == chunks]
        try:
            await self._store.keep(job, chunks, KeepTerms(order.until_ms, is_confirmed=is_confirmed))
            attempt = _Attempt(self._store.missing(use), len(members))
        except WorldError as error:
            self._note_disk_error(job, download, error, chunks)
            return False
        download.fault = None
        download.announce()
        if attempt.missing and members:
            address = value_digest(chunks)
            cap = bandwidth_of(order.bandwidth_bytes_per_s)
            for member in members:
                wanted = WantedSet(use, address, chunks.chunks, None, member, lambda: bool(attempt.missing), cap)
                wanted = wanted._replace(absence_s=MEMBER_ABSENCE_S)
                self._node.spawn_contained(job, self._fetch_from_member(wanted, attempt, download))
            await attempt.has_ended.wait()
        if attempt.missing and attempt.disk_error:
            self._note_disk_error(job, download, attempt.disk_error, chunks)
        return not attempt.missing

    async def _fetch_from_member(self, wanted: WantedSet, attempt: _Attempt, download: _Download) -> None:
        """Fetch chunks until none is missing or this member fails, in which case the others take over its chunk."""
        try:
            while attempt.missing:
                number = attempt.take_number()
                await self._data.fetch_chunk(wanted, number)
                attempt.missing.pop(number, None)
                attempt.unasked.pop(number, None)
                download.announce()
        except DataUnavailable:
            if number in attempt.missing:
                attempt.unasked[number] = None
        except WorldError as error:
            attempt.disk_error = error
        finally:
            attempt.members -= 1
            if not attempt.missing or not attempt.members:
                attempt.has_ended.set()

    def _note_disk_error(self, job: bytes, download: _Download, error: WorldError, chunks: ChunkList) -> None:
        kind, cause = (
            (DiskFull, "has no disk space for") if isinstance(error, DiskFull) else (WorldError, "cannot store")
        )
        message = (
            f"the node {cause} the {chunks.size_bytes:,} bytes of large files of job {job.hex()[:12]}, so the "
            "download is paused"
        )
        if not isinstance(download.fault, WorldError):
            log.warning("%s: %s", message, error)
        fix = f"free space on the node's disk or increase its data_bytes_max, then run quorate result {job.hex()[:12]}"
        download.fault = kind(message, field="result", limit=f"providers keep them for {FETCHED_DAYS} days", fix=fix)

    # Serving

    async def read_chunk(self, job: bytes, number: int) -> bytes:
        """Return a sealed chunk, after a short wait if necessary. Raise NotFinished while it may still arrive, DiskFull
        while this node has no room for it, and ResultGone if it will never arrive."""
        end_ms = self._node.now() + CHUNK_WAIT_MS
        while True:
            download = self._downloads.get(job)
            advance = download.has_advanced if download else None
            if (chunk := await self._read_valid_chunk(job, number)) is not None:
                return chunk
            if download is None or advance is None:
                raise _explain_loss(job, number)
            if self._node.now() >= end_ms:
                raise (download.fault or _explain_delay("no provider has sent the next part yet")).with_traceback(None)
            download.is_demanded.set()
            await wait_for_event(advance, end_ms - self._node.now())

    async def share_set(self, job: bytes, space: bytes) -> ResultData:
        """Describe the large files as a data set, after a short wait for missing chunks. Once the set is complete, the
        tenant `space` can hold it without an upload. Raise DiskFull and ResultGone like `read_chunk`."""
        if download := self._downloads.get(job):
            download.wants_spares = True
            download.is_demanded.set()
            await wait_for_event(download.has_ended, CHUNK_WAIT_MS)
        chunks = self._read_list(job)
        missing = self._store.missing(use_of(chunks)) if chunks else [0]
        if chunks and not missing:
            is_confirmed = self._store.kept[job].is_confirmed
            await self._store.show_all(use_of(chunks), space)
            digests = tuple(chunk.hex() for chunk in chunks.chunks)
            return ResultData(use_of(chunks).digest.hex(), digests, 0, is_confirmed)
        if download is None or download.has_ended.is_set():
            raise _explain_loss(job, missing[0])
        if isinstance(download.fault, WorldError):
            raise download.fault.with_traceback(None)
        return ResultData(use_of(chunks).digest.hex() if chunks else "", (), len(missing), False)

    async def remove(self, state: JobState) -> None:
        """Remove a job's large files here and at its members. Chunks stay while a user holds them as a data set, or
        another job or result needs them."""
        job = state.job_id
        if download := self._downloads.get(job):
            download.is_removed = True
            download.is_demanded.set()
        await self._store.drop_kept(job)
        for member in _list_asked(state):  # in the background, because some members may be gone
            self._node.spawn_contained(job, self._release(member, name_release(state.agreement_id)))

    async def _read_valid_chunk(self, job: bytes, number: int) -> bytes | None:
        if (chunks := self._read_list(job)) is None:
            return None
        if number >= len(chunks.chunks):
            raise InvalidField(
                f"the large files of the job's result have no chunk {number}",
                field="number",
                fix="number the chunks from 0",
            )
        data = self._store.kept[job].data
        listed = chunks.chunks[number]
        return await asyncio.to_thread(self._read_if_listed, data, number, listed)

    def _read_if_listed(self, data: Digest, number: int, listed: Digest) -> bytes | None:
        chunk = self._store.chunks.read(data, number, 0, SEALED_CHUNK_BYTES)
        self._store.chunks.drop_cached(data, number)  # most results are downloaded once
        return chunk if chunk is not None and blob_digest(chunk) == listed else None

    def _read_list(self, job: bytes) -> ChunkList | None:
        listing = self._store.load_kept_list(job)
        return decode(listing, ChunkList) if listing else None


def _list_asked(state: JobState) -> tuple[NodeId, ...]:
    return tuple(slot.member for past in state.rounds for slot in past.slots)


def _decode_list(listing: bytes | None, size_bytes_max: int) -> ChunkList | None:
    """Decode a member's chunk list. Return None if it is missing, invalid, or too large for the job."""
    with contextlib.suppress(QuorateError):
        if listing and (chunks := decode(listing, ChunkList)).size_bytes <= size_bytes_max:
            return chunks
    return None


def _explain_loss(job: bytes, number: int) -> ResultGone:
    message = f"the node does not have chunk {number} of the large files of job {job.hex()[:12]}"
    limit = f"providers keep them until the node has them, or for {FETCHED_DAYS} days"
    return ResultGone(message, field="result", limit=limit, fix="run the job again")


def _explain_delay(cause: str) -> NotFinished:
    message = f"the node is still fetching the large files of the result: {cause}"
    return NotFinished(message, field="result", fix="run `quorate result` again later; the node keeps trying")
