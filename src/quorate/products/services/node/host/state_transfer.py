"""Fetches missed history entries and chunks from other members, verified against an agreed head (state summary)."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from functools import partial
from itertools import islice
from typing import TypeVar

from msgspec.structs import replace

from quorate.crypto.digests import blob_digest
from quorate.errors import MalformedBytes, NoNetwork, NotServing, PeerError
from quorate.hosting.head_chain import compute_milestone, is_entry_of, list_roots
from quorate.hosting.keys import ServiceKey
from quorate.hosting.merkle_dag import RELEASE, Branch, HeldPieces, find_missing_chunks
from quorate.model.serialization.codec import V, Value
from quorate.model.services.service import ServiceRecord
from quorate.model.services.service_admin_calls import CALL_PIECES_MAX, AskPieces, HistoryPart, PiecesGiven
from quorate.model.services.service_slot import Milestone, SlotEntry
from quorate.model.services.web import ChunkedBody
from quorate.model.units import AMOUNT_MAX, DIGEST_BYTES, Digest, NodeId
from quorate.node.loop.loop_turn import Turn, in_turn
from quorate.node.node import Node
from quorate.products.services.node.body_transfer import BodyTransfer
from quorate.products.services.node.host.chunk_store import ChunkStore
from quorate.products.services.node.host.history import HistoryGap, ServiceHistory
from quorate.products.services.node.host.uploads import ServiceUploads
from quorate.products.services.node.member_calls import MemberCalls
from quorate.products.services.rules.owner_signatures import order_in
from quorate.products.services.rules.sealed_calls import answer_in, entries_from, sealed_call

T = TypeVar("T")
ASK_S = 3.0  # the timeout of one call to a member
TURN_MS = 3_000
PIECES_AHEAD_MAX = 16 * CALL_PIECES_MAX
ENTRIES_A_SAVE = 64
MEMBER_ERRORS = (NoNetwork, NotServing, PeerError)
"""The errors that a request to a member can raise."""


def releases_in(entry: SlotEntry) -> tuple[Digest, ...]:
    """Return the releases that the entry's messages order, including those that failed to start."""
    return tuple(order.release for order in map(order_in, entry.slot.messages) if order)


class StateTransfer:
    """Fetches from the members and from a `former` one. Methods raise NotServing if none of them has the data."""

    def __init__(
        self,
        node: Node,
        key: ServiceKey,
        record: Callable[[], ServiceRecord],
        chunks: ChunkStore,
        history: ServiceHistory,
    ) -> None:
        self._node = node
        self._key = key
        self._record = record
        self._chunks = chunks
        self._history = history
        self._asked = 0
        self.former: NodeId | None = None

    async def entries(self, start: Milestone, target: Milestone) -> list[SlotEntry]:
        """Fetch the entries from `start` to `target`. The last one proves the others, so none may go beyond it."""

        async def entries_at(member: NodeId) -> list[SlotEntry]:
            found, head = list[SlotEntry](), start.head
            async for entry in entries_from(partial(self._ask, member, HistoryPart), start.count):
                if entry.head.before != head or entry.slot.number + len(entry.slot.messages) > target.count:
                    break
                found.append(self._verify(entry, head := compute_milestone(entry.head).head))
                if head == target.head:
                    return found
            raise NotServing(
                "another provider that hosts the service does not have the requested entries of its request history",
                field="member",
            )

        return await self._from_anyone(entries_at)

    async def snapshot(self, target: Milestone) -> SlotEntry:
        """Fetch the entry that ends at `target` and all chunks of its head, and return the entry."""

        async def entry_at(member: NodeId) -> SlotEntry:
            async for entry in entries_from(partial(self._ask, member, HistoryPart), target.count - 1):
                return self._verify(entry, target.head)
            raise NotServing(
                "another provider that hosts the service does not have the requested entry of its request history",
                field="member",
            )

        entry = await self._from_anyone(entry_at)
        await self.pieces([*list_roots(entry.head), *(Branch(one, RELEASE) for one in releases_in(entry))])
        return entry

    async def pieces(
        self, roots: Sequence[Branch], most: int = AMOUNT_MAX, unpaid: ServiceUploads | None = None
    ) -> None:
        """Fetch the missing chunks under `roots`. For a release that is not yet agreed, `unpaid` limits the size."""
        while wanted := dict.fromkeys(islice(find_missing_chunks(self._chunks, roots, most), PIECES_AHEAD_MAX)):
            while wanted:
                await self._from_anyone(partial(self._fetch_batch, wanted, unpaid))
                await self._save()

    async def _fetch_batch(self, wanted: dict[Digest, None], unpaid: ServiceUploads | None, member: NodeId) -> None:
        before = len(wanted)
        for piece in (await self._ask(member, PiecesGiven, AskPieces(tuple(islice(wanted, CALL_PIECES_MAX))))).pieces:
            if piece and (digest := blob_digest(piece)) in wanted:
                if unpaid is None:
                    self._chunks.store(piece)
                else:
                    unpaid.store([piece])
                del wanted[digest]
        if len(wanted) == before:
            raise NotServing(
                "another provider that hosts the service does not have the requested chunks of its files",
                field="member",
            )

    async def fetch_body(self, body: ChunkedBody) -> None:
        """Fetch an upload's body from the other members, and store it. Raises DiskFull if disk space is low."""
        self._node.disk.require_room()

        def list_sources() -> list[NodeId]:
            return self._node.contacts.list_reachable(self._record().members)

        await self.store_body(body, await self._node.part(BodyTransfer).fetch(body, list_sources, self.ask_chunks))

    async def ask_chunks(self, member: NodeId, digests: tuple[Digest, ...]) -> Sequence[bytes]:
        """Request chunks from a member, and return those that it sends, unverified."""
        return (await self._ask(member, PiecesGiven, AskPieces(digests))).pieces

    async def store_body(self, body: ChunkedBody, chunks: HeldPieces) -> None:
        """Store a body's verified chunks in one step, so that garbage collection never sees only some of them."""
        for chunk in chunks.values():
            self._chunks.store(chunk)
        self._history.bodies.add(body)
        await self._save()

    async def history(self) -> None:
        """Fill the gaps in the history, newest first."""
        while self._history.gaps:
            await self._from_anyone(partial(self._fill, self._history.gaps[-1]))

    async def _fill(self, gap: HistoryGap, member: NodeId) -> None:
        """Fill a gap from one member. Stop after `TURN_MS`, so that the next member continues."""
        history = self._history
        count = 0
        until_ms = self._node.now() + TURN_MS
        async for sent in entries_from(partial(self._ask, member, HistoryPart), gap.end - 1, backwards=True):
            entry = self._verify(sent, gap.head)
            await self.pieces([Branch(one, RELEASE) for one in releases_in(entry)])
            history.add(entry, releases_in(entry))
            rest = HistoryGap(gap.start, entry.slot.number, entry.head.before, entry.slot.time_ms)
            history.set_gaps(tuple(rest if one == gap else one for one in history.gaps))
            gap, count = rest, count + 1
            if gap.end <= gap.start or self._node.now() > until_ms:
                return await self._save()
            if count % ENTRIES_A_SAVE == 0:
                await self._save()
        raise NotServing(
            "another provider that hosts the service does not have the requested entries of its request history",
            field="member",
        )

    def _verify(self, entry: SlotEntry, head: Digest) -> SlotEntry:
        if not is_entry_of(self._key, entry, head):
            raise MalformedBytes(
                "an entry of the service's request history that another provider sent does not lead to the agreed "
                "state",
                field="entries",
            )
        return replace(entry, agreed=None)

    async def _from_anyone(self, work: Callable[[NodeId], Awaitable[T]]) -> T:
        """Try `work` on the members in rotation until it succeeds, so that a slow one does not delay everything."""
        members = dict.fromkeys((*self._record().members, *((self.former,) if self.former else ())))
        others = self._node.contacts.list_reachable(members)
        for _ in others:
            self._asked += 1
            with suppress(*MEMBER_ERRORS):
                return await work(others[self._asked % len(others)])
        raise NotServing(
            "this provider cannot catch up with the service, because no other member has the data that it is missing",
            field="service",
        )

    async def _ask(self, member: NodeId, kind: type[V], question: Value) -> V:
        node = self._node
        call = sealed_call(self._key, self._record().service, member, node.ports.entropy.draw(DIGEST_BYTES), question)
        return answer_in(self._key, call, await node.part(MemberCalls).call(call, ASK_S), kind)

    async def _save(self) -> None:
        await in_turn(self._node.put, save_rows)


def save_rows(turn: Turn) -> None:
    turn.saves_side_rows = True
