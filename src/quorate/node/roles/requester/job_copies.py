"""Stores an encrypted copy of each paid job with one of its providers, and fetches the copies back after a restore.

A copy has the job's state, the rows that its receipt needs, and small results; providers keep large ones anyway. A job
is copied before its payment is requested, and again with its settlement, which the ledger resends for only a day.
Copies are sent in batches, because jobs share most signatures. If all providers reveal the same result, the first copy
is sent early, while the result is still being downloaded.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

import msgspec
from cachetools import TTLCache

from quorate.crypto.copy_sealing import CopyKey
from quorate.crypto.digests import EMPTY_BLOB, blob_digest
from quorate.errors import BadSeal, QuorateError
from quorate.files.keys import read_secret, write_secrets
from quorate.home.keys import KEY_RECORDS, name_key_record
from quorate.jobs.events import Restarted
from quorate.jobs.requester.endings import ABANDONED
from quorate.jobs.requester.receipt import list_shown_members
from quorate.jobs.requester.state import Arrival, JobEvent, JobState, find_slot, replace
from quorate.jobs.requester.statements import collect_reveals
from quorate.ledger.escrows.result_parts import is_large
from quorate.messaging.envelopes import Outgoing
from quorate.model.effects import Effect
from quorate.model.nodes.job_copies import COPY_BYTES_MAX, COPY_DAYS, AskJobCopy, JobCopyNews, KeepJobCopy
from quorate.model.nodes.ledger_copies import NO_ID
from quorate.model.units import DAY_MS, KIB, Digest, NodeId
from quorate.node.loop.loop_turn import Turn, in_turn
from quorate.node.loop.rows import pack, unpack
from quorate.node.loop.timers import wait_for_event
from quorate.node.node import Node
from quorate.node.peers.peer_requests import PeerRequests
from quorate.node.retention.expiry_index import YEAR_DAYS, Thing
from quorate.node.roles.requester.job_counters import count_restored, uncount
from quorate.node.roles.requester.job_history import final_listing
from quorate.node.roles.requester.result_fetcher import LargeResults
from quorate.node.roles.requester.retention import drop_unused_wraps, outputs_of
from quorate.node.roles.requester.views import quoted_by
from quorate.node.state_machines import Machines
from quorate.verify.methods import method_of

PAUSE_S = 2
RETRY_S = 5
REQUEST_S = 15
PAYMENT_WAIT_MS = 3_000
"""How long a payment waits for its job's copy."""
RESULT_BYTES_MAX = 64 * KIB
BATCH_BYTES = 256 * KIB
REFUSED_MS = 60_000
"""After a provider fails to store a copy, it is sent none for this long."""
RETRY_REFUSED_MS = 10 * REFUSED_MS
"""How long refused copies are retried. A longer refusal suggests a spent quota, and jobs would pile up in memory."""
RETRIES_AT_ONCE = 100
SHARED_ROWS_MS = 30 * 60_000
"""For this long, later copies omit a row that the provider already has. It keeps each copy an hour longer for that."""
SHARED_ROWS_MAX = 20_000
RECENT_MS = 60_000
"""A copy may refer to earlier ones only this long after the provider's reveal, which proved that its store is
intact."""
FIRST_COPIES_MAX = 2_000
_WANTED = ("service", b"job copies wanted until")  # the row with the time until which a restored node asks for copies
_UNCOPIED = "job_uncopied"  # the table of ended jobs whose final copy is still due
_KEY_RECORD = "job_key_record"  # the table with the name of the client's file for a job's idempotency key
_PURPOSE = b"jobs"  # the label with which batches are encrypted

_STAGES = ("delivering", "settling", "done")


class JobCopies:
    """Sends and restores job copies. `is_enabled` is false in a local network, whose nodes share one disk."""

    def __init__(
        self, node: Node, jobs: Machines[JobState, JobEvent, Effect], large_results: LargeResults, home: Path | None
    ) -> None:
        self._node = node
        self._client_folder = home / "client" if home else None
        self._jobs = jobs
        self._key = CopyKey(node.identity, node.network, node.ports.entropy.draw)
        self._large_results = large_results
        self._settled: list[bytes] = []
        self._retries: deque[bytes] = deque()
        self._may_pay: dict[bytes, asyncio.Event] = {}
        self._queues: dict[NodeId, deque[bytes]] = {}
        self._refused_until_ms: dict[NodeId, int] = {}
        self._requests = PeerRequests[JobCopyNews](node, RETRY_S)
        self._requests.listen(JobCopyNews, lambda response: response.nonce)
        # The first part of the keys of both caches is the result of `_identify_store`.
        self._shared_rows: TTLCache[tuple[bytes, Thing], Digest] = TTLCache(SHARED_ROWS_MAX, SHARED_ROWS_MS, node.now)
        self._first_copies: TTLCache[tuple[bytes, bytes], JobState] = TTLCache(FIRST_COPIES_MAX, RECENT_MS, node.now)
        self._former_tenants: dict[bytes, str] = {}
        self.name_tenant: Callable[[NodeId], str] = lambda signer: ""
        self.is_enabled = False

    def restore(self, turn: Turn) -> None:
        if self.is_enabled:
            self._settled += (job for job, _ in self._node.ports.store.scan(_UNCOPIED))
            self._node.spawn_contained(self._node.node_id, self._keep_copying())
            self._node.spawn(self._restore_all(is_restored=self._node.drain.is_recovering))

    def note_key(self, job: bytes, key: str, turn: Turn) -> None:
        """Have the job's copy carry its idempotency key, so that a restored client finds the job and pays no other."""
        if self.is_enabled:
            turn.save(_KEY_RECORD, job, name_key_record(key).encode())
            self._node.expiry_index.use([(_KEY_RECORD, job)], YEAR_DAYS)

    def note_state(self, state: JobState, turn: Turn) -> None:
        job = state.job_id
        if state.stage not in ("delivering", "settling", "done") or not self.is_enabled:
            return
        if state.stage == "done":
            turn.drop(self._may_pay, job)
            if state.agreement and state.rounds and state.detail != ABANDONED:
                turn.save(_UNCOPIED, job, b"")
                turn.after.append(partial(self._settled.append, job))
        elif job not in self._may_pay and self._is_decided(state):
            turn.put(self._may_pay, job, asyncio.Event())
            turn.after.append(partial(self._enqueue, job))

    def _is_decided(self, state: JobState) -> bool:
        if state.stage == "settling":
            return state.verdict is not None and not state.terms.channel
        return self._choose_early_holder(state) is not None

    def _choose_early_holder(self, state: JobState) -> NodeId | None:
        holders = list_early_holders(state)
        return provider if holders and (provider := self._choose_provider(state)) in holders else None

    def delays_payment(self, job: bytes) -> bool:
        return job in self._may_pay and not self._may_pay[job].is_set()

    async def await_copy(self, job: bytes) -> None:
        """Wait until a provider has saved the job's copy, none accepts it, or `PAYMENT_WAIT_MS` has passed."""
        if self.delays_payment(job):
            await wait_for_event(self._may_pay[job], PAYMENT_WAIT_MS)

    # Copying

    async def _keep_copying(self) -> None:
        while True:
            await asyncio.sleep(PAUSE_S)
            retries = [self._retries.popleft() for _ in range(min(RETRIES_AT_ONCE, len(self._retries)))]
            jobs = dict.fromkeys((*self._settled, *retries))
            self._settled.clear()
            for job in jobs:
                self._enqueue(job)

    def _enqueue(self, job: bytes) -> None:
        """Queue a job for copying. Each provider has its own queue, so that a slow one delays only its own jobs."""
        state = self._jobs.get(job)
        provider = self._choose_provider(state) if state else None
        if provider is None and state and state.stage == "delivering":
            self._may_pay.pop(job, None)  # retried when its result has arrived
            return
        if provider is None:
            self._warn("none of its providers takes one")
            if state and self._is_worth_retry(state):
                self._retries.append(job)
            else:
                self._finish(job, is_final=True)
            return
        if provider not in self._queues:
            self._queues[provider] = deque()
            self._node.spawn_contained(provider, self._send_queue(provider))
        self._queues[provider].append(job)

    def _is_worth_retry(self, state: JobState) -> bool:
        others = _collect_members(state) - {self._node.node_id}
        patience_ms = COPY_DAYS * DAY_MS if not self._node.contacts.list_reachable(others) else RETRY_REFUSED_MS
        return bool(others) and state.stage == "done" and self._node.now() < state.ended_ms + patience_ms

    def _choose_provider(self, state: JobState) -> NodeId | None:
        node = self._node
        reached = set(node.contacts.list_reachable(_collect_members(state)))
        willing = {one for one in reached if self._refused_until_ms.get(one, 0) <= node.now()}
        # Prefer providers that revealed a result: one that dropped out of the job is probably still offline.
        return min(willing & {slot.member for slot in state.current.live if slot.opening} or willing, default=None)

    def _finish(self, job: bytes, *, is_final: bool) -> None:
        if job in self._may_pay:
            self._may_pay[job].set()
        elif is_final:
            self._node.expiry_index.rows.put(_UNCOPIED, job, None)

    async def _send_queue(self, provider: NodeId) -> None:
        queue = self._queues[provider]
        try:
            while queue:
                batch, states = await self._take_batch(provider, queue)
                if states and not await self._send(provider, batch, states):
                    self._refused_until_ms[provider] = self._node.now() + REFUSED_MS
                    queue.extendleft(state.job_id for state in states)
                    break
                for state in states:
                    self._finish(state.job_id, is_final=state.stage == "done")
        finally:
            del self._queues[provider]
        for job in queue:
            self._enqueue(job)

    async def _take_batch(self, provider: NodeId, queue: deque[bytes]) -> tuple[Batch, list[JobState]]:
        batch = Batch()
        states = []
        while queue and batch.size_bytes < BATCH_BYTES:
            state = self._jobs.get(queue.popleft())
            if state is None:
                continue
            if state.stage in ("settling", "done") or provider in list_early_holders(state):
                states.append(drop_unused_wraps(state))
                await self._add(states[-1], self._identify_store(state, provider), batch)
            else:  # an early copy is no longer possible, so the job is copied when it settles
                self._may_pay.pop(state.job_id, None)
        return batch, states

    def _identify_store(self, state: JobState, provider: NodeId) -> bytes:
        """Return an id for the provider's store, or b"" if the copy must be self-contained.

        The id is the offer under which the provider has just worked. A provider works only under offers from its
        current store, so it still has the earlier copies that it accepted under the same offer.
        """
        slot = find_slot(state.current, provider) if state.rounds else None
        if slot is None or state.roster is None or self._node.now() > slot.opened_ms + RECENT_MS:
            return b""
        return next(entry.offer for entry in state.roster.entries if entry.provider == provider)

    def _list_blobs(self, state: JobState) -> list[Digest]:
        needs = self._jobs.machine.retention_rule.remains_need(replace(state, roster=None))
        return [digest for digest in dict.fromkeys((*outputs_of(state), *needs.blobs)) if digest != EMPTY_BLOB]

    async def _add(self, state: JobState, store: bytes, batch: Batch) -> None:
        node = self._node
        first = self._first_copies.pop((store, state.job_id), None)
        left_bytes = RESULT_BYTES_MAX
        for digest in self._list_blobs(state):
            data = await node.ports.blobs.read_range(digest, 0, left_bytes + 1)
            if data and len(data) <= left_bytes:
                left_bytes -= len(data)
                if not (first and digest in outputs_of(first)):
                    batch.blobs.append(data)
        if first:
            batch.updates.append(build_update(first, state))
        else:
            batch.states.append(pack(state))
            self._add_client_files(state.job_id, batch)
        if tenant := self.name_tenant(state.job.signer):
            batch.tenants[state.job.signer] = tenant
        self._add_rows(state, store, batch)

    def _add_client_files(self, job: bytes, batch: Batch) -> None:
        """Add the client's files with the job's name and its idempotency key, which would be lost with the same disk.
        As in a backup, the node only transports them, and never lists the job under that name."""
        if folder := self._client_folder:
            with contextlib.suppress(QuorateError):  # A tenant's job has no such files.
                batch.names[job.hex()] = read_secret(folder / "names" / job.hex())
            if record := (self._node.ports.store.load(_KEY_RECORD, job) or b"").decode():
                with contextlib.suppress(QuorateError):
                    batch.key_records[record] = read_secret(folder / KEY_RECORDS / record)

    def _add_rows(self, state: JobState, store: bytes, batch: Batch) -> None:
        node = self._node
        needs = self._jobs.machine.retention_rule.remains_need(narrow_roster(state))
        # A restored node may post the settlement before it has read the provider's other copies.
        unpaid = quoted_by(state) if state.stage != "done" else []
        posted = {("stamp", signed.stamp) for signed in unpaid if signed.noun in ("commit", "ack")}
        for thing in (*node.evidence.things(needs.statements), *needs.rows):
            if thing in batch.rows or (row := node.expiry_index.rows.load(*thing)) is None:
                continue
            if thing in posted or self._shared_rows.get((store, thing)) != blob_digest(row):
                batch.rows[thing] = row

    async def _send(self, provider: NodeId, batch: Batch, states: list[JobState]) -> bool:
        """Encrypt and send a batch. Return False if another provider should be tried."""
        sealed = self._key.seal(_PURPOSE, pack(batch))
        if len(sealed) > COPY_BYTES_MAX:
            self._warn("its evidence is too large")
            return True
        response = await self._requests.ask(Outgoing(provider, KeepJobCopy(sealed)), blob_digest(sealed), REQUEST_S)
        if response and response.is_kept:
            self._note_kept(provider, batch, states)
        return bool(response and response.is_kept)

    def _note_kept(self, provider: NodeId, batch: Batch, states: list[JobState]) -> None:
        stores = [self._identify_store(state, provider) for state in states]
        updated = {update.job for update in batch.updates}
        for store, state in zip(stores, states, strict=True):
            if store and state.stage != "done" and state.job_id not in updated:
                self._first_copies[store, state.job_id] = state
        for store in dict.fromkeys(filter(None, stores)):
            self._shared_rows.update({(store, thing): blob_digest(row) for thing, row in batch.rows.items()})

    def _warn(self, cause: str) -> None:
        text = f"a paid job has no copy on another machine, because {cause}"
        self._node.fault_log.write(logging.WARNING, "job copies", text, kind=cause)

    # After a restore

    async def _restore_all(self, *, is_restored: bool) -> None:
        """After a restore, request the copies from each member that connects, for as long as copies are kept."""
        node = self._node
        now_ms = node.ports.clock.now_ms
        until_ms = int.from_bytes(node.ports.store.load(*_WANTED) or b"")
        if is_restored:
            until_ms = now_ms() + COPY_DAYS * DAY_MS
            node.put(lambda turn: turn.save(*_WANTED, until_ms.to_bytes(8)))
        asked = {node.node_id}
        while now_ms() < until_ms:
            await node.contacts.look_for(node.members.ids - asked)
            for peer in sorted(node.peers() - asked) if self.is_enabled else ():
                if (member := node.members.get(peer)) and member.role not in ("sequencer", "validator"):
                    asked.add(peer)
                    node.spawn_contained(peer, self._restore_from(peer, until_ms))
            await asyncio.sleep(PAUSE_S)

    async def _restore_from(self, provider: NodeId, until_ms: int) -> None:
        after: bytes | None = NO_ID
        found = FoundJobs()
        pause_s = PAUSE_S
        while (after or found.latest) and self._node.ports.clock.now_ms() < until_ms:
            if after:
                after = await self._read_copies(provider, after, found)
            for state in list(found.latest.values()):
                if await self._restore_job(state, provider):
                    del found.latest[state.job_id]
            await asyncio.sleep(pause_s)
            pause_s = min(2 * pause_s, REFUSED_MS // 1000)

    async def _read_copies(self, provider: NodeId, after: bytes, found: FoundJobs) -> bytes | None:
        """Read a provider's copies into `found`. Return where to resume after a timeout, or None when finished."""
        while response := await self._requests.ask(Outgoing(provider, AskJobCopy(after)), after, REQUEST_S):
            if not response.is_kept or blob_digest(response.sealed) <= after:
                return None
            after = blob_digest(response.sealed)
            try:
                batch = unpack(self._key.open(_PURPOSE, response.sealed), Batch)
            except BadSeal:
                error = BadSeal("a provider has returned a damaged copy of this node's jobs", field="copy")
                self._node.fault_log.note(provider, error)
                return None
            for folder, files in (("names", batch.names), (KEY_RECORDS, batch.key_records)):
                if files and self._client_folder:
                    await asyncio.to_thread(_restore_files, self._client_folder / folder, files)
            states = found.add(batch)
            for state in states:
                self._former_tenants[state.job_id] = batch.tenants.get(state.job.signer, "")
            is_updated = any(self._lacks_end(update.job) for update in batch.updates)
            if is_updated or any(state.job_id in self._jobs.live or self._is_lost(state) for state in states):
                await in_turn(self._node.put, partial(self._save_needs, batch))
            elif shared := self._select_missing_rows(batch):  # the copies of lost jobs may rely on them
                await in_turn(self._node.put, partial(self._save_needs, Batch(rows=shared)))
        return after

    def _select_missing_rows(self, batch: Batch) -> dict[Thing, bytes]:
        return {thing: row for thing, row in batch.rows.items() if self._node.expiry_index.rows.load(*thing) is None}

    def _lacks_end(self, job: bytes) -> bool:
        known = self._jobs.get(job)
        return known is None or known.stage != "done" or known.settlement is None or known.detail == ABANDONED

    async def _restore_job(self, state: JobState, provider: NodeId) -> bool:
        """Restore a job even if some blobs are unavailable. Return whether the job and its blobs are complete."""
        if state.job_id in self._jobs.live:  # wait until the job as restored from the backup has ended
            return False
        # A job belongs to its signer's tenant. Wait if the restored store has that key in no or another tenant.
        tenant = self._former_tenants[state.job_id]
        if tenant and self.name_tenant(state.job.signer) != tenant:
            text = f"the jobs of {state.job.signer.hex()[:8]} come back if that key joins {tenant} within two days"
            self._node.fault_log.write(logging.WARNING, "job copies", text, kind=text)
            return False
        members = sorted(self._node.contacts.list_reachable(_collect_members(state)))
        if self._is_lost(state) and provider in list_early_holders(state):
            # The job continues only once its result is here, so that it cannot time out after it was paid.
            body = collect_reveals(state.current)[provider].body
            outputs = [digest for digest in (body.result_digest, body.log_digest) if digest != EMPTY_BLOB]
            if await self._node.fetcher.fetch(outputs, (), members):
                return False
            state = replace(state, arrivals=(Arrival(provider, body.result_digest, body.log_digest, stored=False),))
        missing = await self._node.fetcher.fetch(self._list_blobs(state), (), members)
        if self._is_lost(state):
            await in_turn(self._node.put, partial(self._adopt, state))
        return not missing and state.job_id not in self._jobs.live

    def _save_needs(self, batch: Batch, turn: Turn) -> None:
        turn.blobs += batch.blobs
        turn.rows.update(batch.rows)
        self._node.expiry_index.use(batch.rows, YEAR_DAYS)

    def _adopt(self, state: JobState, turn: Turn) -> None:
        if not self._is_lost(state):
            return
        expiry_index = self._node.expiry_index
        if known := self._jobs.get(state.job_id):
            turn.ended["uncounted", state.job_id] = partial(uncount, expiry_index, known)
        if state.stage == "done":
            turn.ended["counts", state.job_id] = partial(count_restored, expiry_index, state)
            self._jobs.adopt_ended(state.job_id, state, turn)
            self._large_results.note_state(state, turn)
            turn.save(*final_listing(state))
        else:
            # The job has made all its decisions, so it signs nothing that contradicts an earlier statement.
            self._jobs.begin(state.job_id, state, (), turn)
            self._jobs.step(state.job_id, Restarted(), turn)

    def _is_lost(self, copy: JobState) -> bool:
        known = self._jobs.get(copy.job_id)
        if known is None:
            return not self._jobs.knows(copy.job_id)
        lacks_settlement = known.settlement is None and copy.settlement is not None
        return known.stage == "done" and (known.detail == ABANDONED != copy.detail or lacks_settlement)


def _restore_files(folder: Path, files: dict[str, bytes]) -> None:
    with contextlib.suppress(QuorateError):  # A job must be restored even if these cannot be written.
        write_secrets(folder, {name: data for name, data in files.items() if not (folder / name).exists()})


def _collect_members(state: JobState) -> set[NodeId]:
    return {slot.member for past in state.rounds for slot in past.slots}


# The format of job copies, and how a job's state is rebuilt from them. From protocol 13 on, a copy omits the offers
# that its receipt does not show, and the data that the provider already has in earlier copies.


class Update(msgspec.Struct, frozen=True):
    """The fields of a job that have changed since the copy whose packed state has the digest `base`."""

    job: bytes
    base: bytes
    fields: dict[str, bytes]


class Batch(msgspec.Struct, omit_defaults=True):
    states: list[bytes] = []
    rows: dict[Thing, bytes] = {}
    blobs: list[bytes] = []
    tenants: dict[NodeId, str] = {}  # the tenant of each job's signer
    updates: list[Update] = []
    names: dict[str, bytes] = {}  # the names that the user gave the jobs, by job id in hex
    key_records: dict[str, bytes] = {}  # the client's files that link idempotency keys to the jobs, by file name

    @property
    def size_bytes(self) -> int:
        changes = (value for update in self.updates for value in update.fields.values())
        return sum(map(len, (*self.states, *self.rows.values(), *self.blobs, *changes)))


@dataclass
class FoundJobs:
    """Collects the `latest` state of each job from one provider's copies, which arrive in any order."""

    latest: dict[bytes, JobState] = field(default_factory=dict)
    _bases: dict[bytes, bytes] = field(default_factory=dict)  # packed states of unfinished jobs, by digest
    _updates: dict[bytes, Update] = field(default_factory=dict)

    def add(self, batch: Batch) -> list[JobState]:
        """Merge a batch into `latest`, and return the states that it contains in full and not as updates."""
        states = [unpack(row, JobState) for row in batch.states]
        for row, state in zip(batch.states, states, strict=True):
            self._note(state)
            if state.stage != "done":
                self._bases[blob_digest(row)] = row
        self._updates.update((update.base, update) for update in batch.updates)
        for base in sorted(self._bases.keys() & self._updates.keys()):
            fields = unpack(self._bases.pop(base), dict[str, msgspec.Raw])
            fields.update((name, msgspec.Raw(value)) for name, value in self._updates.pop(base).fields.items())
            self._note(unpack(msgspec.msgpack.encode(fields), JobState))
        return states

    def _note(self, state: JobState) -> None:
        known = self.latest.get(state.job_id, state)
        if _rank(state) >= _rank(known):
            self.latest[state.job_id] = state


def _rank(state: JobState) -> int:
    return _STAGES.index(state.stage) if state.stage in _STAGES else -1


def build_update(base: JobState, state: JobState) -> Update:
    changed = (name for name in state.__struct_fields__ if getattr(state, name) != getattr(base, name))
    fields = {name: msgspec.msgpack.encode(getattr(state, name)) for name in changed}
    return Update(state.job_id, blob_digest(pack(base)), fields)


def narrow_roster(state: JobState) -> JobState:
    """Return the state with only the drawn providers in its roster of candidates, as its receipt needs no others."""
    if state.roster is None:
        return state
    drawn = list_shown_members(state)
    entries = tuple(entry for entry in state.roster.entries if entry.provider in drawn)
    return replace(state, roster=msgspec.structs.replace(state.roster, entries=entries))


def list_early_holders(state: JobState) -> tuple[NodeId, ...]:
    """Return the providers that can store the job's copy before its result has arrived.

    If all revealed the same result, the verdict is final, and each has saved what the copy lacks. If the results
    differ, as encrypted ones do, a restored node could acknowledge a second one, which would cost its bond.
    """
    if state.stage != "delivering" or state.settlement or state.current.tally is None:
        return ()
    terms = state.terms
    if (
        terms.channel
        or terms.is_joint
        or state.check
        or method_of(terms.proof).is_proved
        or state.value.core.effective_call
    ):
        return ()
    agreed = state.current.tally.agreed
    reveals = collect_reveals(state.current).values()
    is_unanimous = len(agreed) == len(state.current.live) and len({one.body.result_digest for one in reveals}) == 1
    return agreed if is_unanimous and not any(map(is_large, reveals)) else ()
