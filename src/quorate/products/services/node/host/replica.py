"""A member's copy of a service. It runs one slot (a block of messages) at a time, and commits the entry once that is
agreed. If it has missed many slots or computed a different result, it fetches the agreed state from other members. A
head summarizes the state after a slot. A native app's slot is first run as a draft, whose results are then decided."""

from __future__ import annotations

import asyncio
from collections import OrderedDict, deque
from collections.abc import Awaitable, Callable, Iterator, Sequence
from functools import partial
from typing import NamedTuple

from msgspec.structs import replace

from quorate.errors import MalformedBytes, NotServing, QuorateError
from quorate.hosting.head_chain import build_first_head, compute_milestone, list_roots
from quorate.hosting.merkle_dag import DATA, FOLDER, RELEASE, RELEASE_BRANCHES_MAX, Branch, find_missing_chunks
from quorate.model.protocols import RULES
from quorate.model.serialization.codec import decode, encode
from quorate.model.serialization.minimum_protocol import protocol_of
from quorate.model.services.service import ServiceRecord
from quorate.model.services.service_admin_calls import AskTrial, CallDeclined, TrialShown
from quorate.model.services.service_slot import (
    AgreedSlot,
    MessageSlot,
    Milestone,
    ServiceHead,
    ServiceMessage,
    SlotEntry,
)
from quorate.model.units import MIB, Digest, NodeId
from quorate.node.loop.loop_turn import Turn, Work
from quorate.node.node import Node
from quorate.products.services.node.host.chunk_store import ChunkStore, DraftChunks
from quorate.products.services.node.host.history import HistoryGap, ServiceHistory
from quorate.products.services.node.host.pending_messages import MESSAGES_MAX
from quorate.products.services.node.host.rows import OWN, ServiceRows
from quorate.products.services.node.host.state_transfer import StateTransfer, releases_in
from quorate.products.services.node.host.stored_bodies import list_bodies
from quorate.products.services.node.host.uploads import ServiceUploads
from quorate.products.services.rules.admission import message_bytes
from quorate.products.services.rules.draft_rules import DRAFT_BYTES, NOT_RUN, count_undone
from quorate.products.services.rules.owner_signatures import order_in
from quorate.products.services.rules.slot_execution import ServiceProgram, put_end, read_end
from quorate.products.services.runtime.runner_interface import AppRunner

RECENT_HEADS = 32
MISSED_MESSAGES_MAX = 128
MISSED_S = 10.0
"""The time limit for fetching missed slots. A malicious member could otherwise send them slowly for minutes."""
BACKLOG_SLOTS, BACKLOG_BYTES = 256, 32 * MIB
SNAPSHOT_MS, SNAPSHOT_BYTES = 5_000, 32 * MIB
SWEEP_BYTES_MIN = 64 * MIB
BEHIND_MS = 200
"""How long a member waits for a slot whose proof has arrived first."""
AGAIN_S = 0.25  # the pause after a background task has failed
_SNAPSHOT = b"snapshot"

OWN_RUN_S = 1.0
"""How long a member waits for its own run of an already decided draft, before it fetches the results from others."""


class RunningTrial(NamedTuple):
    """The owner's latest trial run. The chunks of `head` are kept until it finishes."""

    ask: AskTrial
    head: ServiceHead
    task: asyncio.Task[TrialShown | CallDeclined]


class ServiceReplica:
    """`at` is the position of `head`, and `target` the furthest position known to be agreed. `ran` is the next entry,
    computed but not yet agreed. `make_progress` is queued on the node's loop whenever a background task ends."""

    def __init__(
        self, node: Node, rows: ServiceRows, runner: AppRunner, record: Callable[[], ServiceRecord], make_progress: Work
    ) -> None:
        self._node = node
        self._rows = rows
        self._make_progress = make_progress
        self.chunks, self.history = ChunkStore(rows), ServiceHistory(rows)
        self.program = ServiceProgram(rows.key, runner, self.chunks)
        saved = rows.load(OWN, _SNAPSHOT)
        self.head = self._saved = decode(saved, ServiceHead) if saved else build_first_head(record().service)
        self.at = self.target = compute_milestone(self.head)
        self.recent = deque([self.head], RECENT_HEADS)
        self.ran: SlotEntry | None = None
        self.trial: RunningTrial | None = None
        self.uploads = ServiceUploads(node, self.chunks, record().owner)
        self._malformed = deque[Digest](maxlen=MESSAGES_MAX)
        self.moved_ms = self._saved_ms = node.now()
        self._behind_ms: int | None = None
        self._others = StateTransfer(node, rows.key, record, self.chunks, self.history)
        self.ends = DecidedEnds(self.program, self.chunks, self._others)
        self._held: MessageSlot | None = None
        self._drafted: MessageSlot | None = None
        self._backlog: OrderedDict[Digest, MessageSlot] = OrderedDict()
        self._backlog_bytes = 0
        self._proofs: OrderedDict[Digest, AgreedSlot] = OrderedDict()
        self._tasks: dict[str, asyncio.Task[None]] = {}

    @property
    def is_running(self) -> bool:
        return "run" in self._tasks

    @property
    def is_running_draft(self) -> bool:
        return "draft" in self._tasks

    @property
    def is_behind(self) -> bool:
        return self.target.count > self.at.count

    def head_at(self, count: int) -> ServiceHead | None:
        """Return the head after `count` messages, if it is recent enough that its chunks are still stored."""
        return next((head for head in self.recent if head.count == count), None)

    def slot(self, digest: Digest) -> MessageSlot | None:
        return self._backlog.get(digest)

    def proof(self, slot: Digest) -> AgreedSlot | None:
        return self._proofs.get(slot)

    def offer(self, digest: Digest, slot: MessageSlot) -> None:
        """Cache a slot in case it is agreed later."""
        if digest not in self._backlog:
            self._backlog[digest] = slot
            self._backlog_bytes += _count_bytes(slot)
        while len(self._backlog) > BACKLOG_SLOTS or self._backlog_bytes > BACKLOG_BYTES:
            self._backlog_bytes -= _count_bytes(self._backlog.popitem(last=False)[1])

    def learn(self, place: Milestone, agreed: AgreedSlot | None = None) -> None:
        """Record that a position is agreed, and cache its proof."""
        self.target = max(self.target, place, key=lambda one: one.count)
        if agreed is not None:
            self._proofs[agreed.result.slot] = agreed
            if len(self._proofs) > BACKLOG_SLOTS:
                self._proofs.popitem(last=False)

    @property
    def others(self) -> StateTransfer:
        return self._others

    def has_body(self, message: ServiceMessage) -> bool:
        """Return whether the body of a message is stored here, and begin to fetch it if it is not."""
        if (body := message.request.chunked) is None:
            return True
        self.history.bodies.renew([body])
        if not self.history.bodies.has(body):
            self._begin("body", partial(self._others.fetch_body, body))
        return self.history.bodies.has(body)

    def can_run(self, message: ServiceMessage) -> bool:
        """Return whether this machine has the body or release that a message needs, and can run it. Fetch if not."""
        if (order := order_in(message)) is None:
            return self.has_body(message)
        roots = [Branch(order.release, RELEASE)]
        try:
            if order.release in self._malformed:
                return False
            if any(find_missing_chunks(self.chunks, roots, RELEASE_BRANCHES_MAX)):
                self._begin("release", partial(self._others.pieces, roots, RELEASE_BRANCHES_MAX, self.uploads))
                return False
        except MalformedBytes:
            self._malformed.append(order.release)
            return False
        release = self.program.release(replace(self.head, release=order.release))
        if release is None or release.app_edition > RULES[self._node.members.protocol].service_edition:
            return False
        if protocol_of(release) > self._node.members.protocol:
            return False
        return release.kind == "site" or not self.program.runner.lacks(release)

    def begin_draft(self, draft: MessageSlot, *, is_urgent: bool) -> None:
        """Start running a draft that follows the head; the result goes to `ends.own`. An earlier run is cancelled only
        if this draft `is_urgent`, because cancelling restarts the app."""
        if (task := self._tasks.get("draft")) is None:
            self._drafted = draft
            self._begin("draft", partial(self.ends.run_draft, self.head, draft))
        elif is_urgent and self._drafted is not None and self._drafted is not draft:
            self._drafted = None
            task.add_done_callback(self._forget_draft)
            task.cancel()

    def _forget_draft(self, task: asyncio.Task[None]) -> None:
        if self._tasks.get("draft") is task:
            del self._tasks["draft"]
            self._node.put(self._make_progress)

    def has_ends(self, slot: MessageSlot) -> bool:
        """Return whether a slot's call results are stored, so that it may be accepted. Start fetching them if not."""
        if slot.decision is None or slot.number < self.at.count:
            return True
        if slot.before != self.at.head:
            return False
        if not (is_stored := self.ends.store_own(slot)):
            self._begin("ends", partial(self.ends.store, slot))
        return is_stored

    def note_former_member(self, member: NodeId) -> None:
        """Record the ex-member that sent the slot with which a new term must begin. Only it may have its results."""
        self._others.former = member

    def follows_undone_tick(self) -> bool:
        """Return whether the last message is a rolled-back timer tick. The next slot then needs no tick, because a
        timer on whose result the members always differ would block all other messages."""
        entry = self.history.entry_of(self.at.count - 1)
        return entry is not None and count_undone(entry.slot) > 0 and entry.slot.messages[-1].origin == "timer"

    def advance(self, held: MessageSlot | None, turn: Turn) -> Iterator[SlotEntry]:
        """Commit and yield an agreed entry, and start the next task. The slot `held` may run before it is agreed."""
        self._held = held
        if self.history.gaps:
            self._begin("history", self._others.history)
        if missing := next(reversed(self.history.bodies.missing), None):
            self._begin("missing body", partial(self._others.fetch_body, missing))
        self.history.bodies.renew(list_bodies(held))
        if self.is_running or "snapshot" in self._tasks:
            return
        if self.ran is not None and self._is_agreed(self.ran):
            yield self._commit(self.ran)
        self._save_if_due(turn)
        slot = self._agreed_slot() or (held if held and held.before == self.at.head else None)
        if slot and (self.ran is None or self.ran.slot != slot) and all(map(self.can_run, slot.messages)):
            self._behind_ms = None
            self._begin("run", partial(self._run, slot))
        elif not self.is_behind:
            self._behind_ms = None
        elif self._behind_ms is None:
            self._behind_ms = self._node.now()
        elif self._node.now() - self._behind_ms >= BEHIND_MS:
            self._begin("snapshot", self._catch_up)

    def _agreed_slot(self) -> MessageSlot | None:
        """Return the next agreed slot, if known. After a restart, it may be in this member's own history."""
        if entry := self.history.entry_from(self.at.count):
            self.learn(compute_milestone(entry.head))
            return entry.slot
        for digest, proof in reversed(self._proofs.items()) if self.is_behind else ():
            slot = self._backlog.get(digest)
            if slot is not None and slot.before == self.at.head and proof.result.after.count > self.at.count:
                return slot
        return None

    def _is_agreed(self, entry: SlotEntry) -> bool:
        position, proof = compute_milestone(entry.head), self._proofs.get(entry.head.slot)
        if position == self.target or (proof is not None and proof.result.after == position):
            return True
        known = self.history.entry_from(entry.slot.number)
        return known is not None and known.head == entry.head

    def _commit(self, entry: SlotEntry) -> SlotEntry:
        """Commit an entry. No save is needed: it reaches the disk no later than the next slot that is accepted."""
        known = self.history.entry_from(entry.slot.number)
        entry = known or replace(entry, agreed=self._proofs.get(entry.head.slot))
        if known is None:
            self.history.add(entry, releases_in(entry))
        self._reach(entry.head)
        return entry

    def _reach(self, head: ServiceHead) -> None:
        self.head = head
        self.at = compute_milestone(head)
        self.ran = None
        self._behind_ms = None
        self.recent.append(head)
        self.moved_ms = self._node.now()

    async def _run(self, slot: MessageSlot) -> None:
        self.ran = None
        self.ran = await (self._take_decided(slot) if slot.decision else self.program.apply(self.head, slot))
        self.moved_ms = self._node.now()

    async def _take_decided(self, slot: MessageSlot) -> SlotEntry:
        """Fetch the results and state of an already decided slot, and return its entry. No app code runs."""
        known = self.history.entry_from(slot.number)
        if known is not None and known.slot == slot:
            await self.ends.fetch([Branch(known.head.state, FOLDER)])
            return known
        await self.ends.store(slot)
        return await self.program.apply(self.head, slot)

    def _is_deciding(self) -> bool:
        """Return whether a draft or an accepted native slot may need chunks that no local head refers to."""
        held = self._held
        is_held = held is not None and held.decision is not None and held.number >= self.at.count
        return (
            is_held or self.ends.is_needed_after(self.at.head) or not self._tasks.keys().isdisjoint(("draft", "ends"))
        )

    async def _catch_up(self) -> None:
        """Fetch the missed slots if they are few, so that streams keep their events. Otherwise fetch the state."""
        if self.target.count - self.at.count > MISSED_MESSAGES_MAX or self.history.entry_from(self.at.count):
            return await self._take_snapshot()
        try:
            entries = await asyncio.wait_for(self._others.entries(self.at, self.target), MISSED_S)
        except TimeoutError:
            return await self._take_snapshot()
        for entry in entries:
            self.history.add(replace(entry, agreed=self._proofs.get(entry.head.slot)), releases_in(entry))
        return None

    async def _take_snapshot(self) -> None:
        entry = await self._others.snapshot(self.target)
        start = self.at.count
        while known := self.history.entry_from(start):  # skip stored entries whose rerun gave a different result
            start = known.head.count
        self.history.add(replace(entry, agreed=self._proofs.get(entry.head.slot)), releases_in(entry))
        gap = HistoryGap(start, entry.slot.number, entry.head.before, entry.slot.time_ms)
        self.history.set_gaps((*self.history.gaps, gap))
        self._reach(entry.head)
        self._save(is_whole=True)

    def _save_if_due(self, turn: Turn) -> None:
        self.uploads.age()
        self.uploads.is_due |= self.history.bodies.drop_unused(self._node.now())
        is_due = self._node.now() - self._saved_ms >= SNAPSHOT_MS or self.chunks.loose_bytes >= SNAPSHOT_BYTES
        if (self.head is not self._saved or self.uploads.is_due) and is_due and not self._is_deciding():
            self._save(is_whole=self.head.version != self._saved.version)
            turn.saves_side_rows = True

    def _save(self, *, is_whole: bool) -> None:
        tried = (self.trial.head,) if self.trial and not self.trial.task.done() else ()
        heads = (*self.recent, *tried, *((self.ran.head,) if self.ran else ()))
        recent = [root for head in heads for root in list_roots(head)]
        releases = [Branch(one, RELEASE) for one in self.history.releases]
        self.chunks.snapshot([*list_roots(self.head), *(releases if is_whole else ())], recent, is_whole=is_whole)
        self._rows.put(OWN, _SNAPSHOT, encode(self.head))
        self._saved, self._saved_ms = self.head, self._node.now()
        has_grown = self.chunks.stored_bytes > max(SWEEP_BYTES_MIN, self.head.state_bytes)
        # After a restart, the history may continue with entries whose states cannot be recomputed.
        is_at_end = not self._is_deciding() and self.history.entry_from(self.at.count) is None
        if (has_grown or self.uploads.is_due) and "history" not in self._tasks and is_at_end:
            self.chunks.sweep([*recent, *releases, *self.history.bodies.roots], self.uploads.spared)
            self.uploads.is_due = False

    # Background tasks

    def _begin(self, name: str, work: Callable[[], Awaitable[None]]) -> None:
        if name not in self._tasks:
            self._tasks[name] = asyncio.ensure_future(self._work(name, work))

    async def _work(self, name: str, work: Callable[[], Awaitable[None]]) -> None:
        """Run a background task. `advance` retries it after a failure; a disk error stops the node at its next save."""
        try:
            await work()
        except Exception as error:
            if (name in ("run", "draft") and not isinstance(error, NotServing)) or not isinstance(error, QuorateError):
                self._node.fault_log.note(self.head.service, error)
            await asyncio.sleep(AGAIN_S)
            if name == "run" and self.is_behind:
                await self._work("snapshot", self._take_snapshot)
        if self._tasks.pop(name, None):
            self._node.put(self._make_progress)

    async def close(self) -> None:
        tasks = [*self._tasks.values(), *((self.trial.task,) if self.trial else ())]
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
        await self.program.runner.close()


def _count_bytes(slot: MessageSlot) -> int:
    return sum(map(message_bytes, slot.messages))


class DraftRun(NamedTuple):
    """This member's run of `draft`: the digest of each call's result, and each call's log."""

    draft: MessageSlot
    ends: tuple[Digest, ...]
    logs: tuple[bytes, ...]


class DecidedEnds:
    """A member's store for the results ("ends") of native calls. These calls are never rerun, so results and state are
    written to disk before the member accepts their block. A result is a chunk, which members fetch from each other by
    digest. `own` is this member's latest run of a draft, whose chunks are only in memory."""

    def __init__(self, program: ServiceProgram, chunks: ChunkStore, others: StateTransfer) -> None:
        self._program = program
        self._chunks = chunks
        self._others = others
        self.own: DraftRun | None = None
        self._stored: MessageSlot | None = None
        self._running: tuple[Digest, asyncio.Event] | None = None

    def is_needed_after(self, head: Digest) -> bool:
        """Return whether the block after `head` may need chunks that no head refers to yet."""
        slots = (self.own.draft if self.own else None, self._stored)
        return any(slot is not None and slot.before == head for slot in slots)

    async def run_draft(self, head: ServiceHead, draft: MessageSlot) -> None:
        self.own, done = None, asyncio.Event()
        self._running = draft.before, done
        try:
            chunks = DraftChunks(self._chunks)
            program = ServiceProgram(self._program.key, self._program.runner, chunks)
            ends = await program.run_draft(head, draft, lambda: chunks.made_bytes > DRAFT_BYTES)
            left = len(draft.messages) - len(ends)
            digests = tuple(put_end(chunks, end) for end in ends) + (NOT_RUN,) * left
            self.own = DraftRun(draft, digests, tuple(end.log for end in ends) + (b"",) * left)
        finally:
            self._running = None
            done.set()

    def store_own(self, slot: MessageSlot) -> bool:
        """Store a block's results if this member computed them itself, and return whether they are stored.
        They reach the disk with the node's next save, which is the save that records the block.
        """
        assert slot.decision is not None
        ends, own = slot.decision.ends, self.own
        is_own = own is not None and own.draft.before == slot.before and own.ends[: len(ends)] == ends
        if slot != self._stored and (is_own or not ends):
            self._chunks.persist(self._list_roots(ends), is_whole=False)
            self._stored = slot
        return slot == self._stored

    async def store(self, slot: MessageSlot) -> None:
        """Store a block's results and state, fetching them if needed. Raises NotServing if no member has them."""
        assert slot.decision is not None
        if slot != self._stored and self._running is not None and self._running[0] == slot.before:
            await asyncio.wait([waiting := asyncio.ensure_future(self._running[1].wait())], timeout=OWN_RUN_S)
            waiting.cancel()
        if not self.store_own(slot):
            await self._others.pieces([Branch(end, DATA) for end in slot.decision.ends])
            await self.fetch(self._list_roots(slot.decision.ends))
            self._stored = slot

    async def fetch(self, roots: Sequence[Branch]) -> None:
        """Store all chunks under `roots`, fetching those that are missing."""
        await self._others.pieces(roots)
        self._chunks.persist(roots, is_whole=True)

    def _list_roots(self, ends: Sequence[Digest]) -> list[Branch]:
        """Return the roots of the results and of the final state. The intermediate states are never needed."""
        state = [Branch(read_end(self._chunks, ends[-1]).state.folder, FOLDER)] if ends else []
        return [*(Branch(end, DATA) for end in ends), *state]
