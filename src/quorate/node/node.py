"""The loop of every node: take everything from the inbox, step the machines, save, and carry out the effects.

One turn handles everything that has arrived. It has one save, one signature for all of its statements, and one envelope
for each peer. So a busy node needs less work for each job. While one turn is being saved, the next one is already
handled. A statement that must not be lost is sent after the save. A statement that a restarted node would repeat from
its old state may be sent at once.

What a node does is up to its roles (`node/role.py`). They share the loop, the keys and the disk.

Nothing that a peer or a user sends can end the node. If a message, a tick or a call of the API fails for any reason,
its changes are undone and only a line in the log remains. Only two things end the node: an error of its own disk (a
WorldError), and a bug in this loop.
"""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from collections.abc import Awaitable, Callable, Iterable, Iterator
from functools import partial
from itertools import islice
from typing import NamedTuple, TypeVar, cast

from quorate.crypto.checkpoints import ValidatorHistory
from quorate.crypto.data_sealing import public_digest
from quorate.crypto.digests import blob_digest
from quorate.crypto.signing import Identity
from quorate.errors import OtherVersion, QuorateError
from quorate.messaging.envelopes import EnvelopeCodec, Message, Outgoing
from quorate.model.network import Genesis
from quorate.model.network_membership import MemberNews
from quorate.model.networks.node_departure import Goodbye, Obligations
from quorate.model.protocols import rules_among
from quorate.model.serialization.codec import Value, decode, type_tag
from quorate.model.signing.signed_statements import Hello, Proven
from quorate.model.transaction import Answer
from quorate.model.units import CLOCK_SKEW_MS_MAX, MIB, Digest, Millis, NodeId
from quorate.node.disk_space import Disk
from quorate.node.drain_state import DrainState
from quorate.node.evidence_store import EvidenceStore
from quorate.node.loop.error_log import FaultLog, ends_node
from quorate.node.loop.loop_pacing import TURN_ITEMS_MAX, TURN_ITEMS_MIN, TURN_MS, Pacing
from quorate.node.loop.loop_turn import Turn, Work, attempted
from quorate.node.loop.outbox import Outbox
from quorate.node.loop.rows import SideRows
from quorate.node.loop.timers import Alarm, SteadyClock, TimerKey, Timers
from quorate.node.peers.contacts import Contacts
from quorate.node.peers.discovery import Discovery
from quorate.node.peers.membership import Membership
from quorate.node.peers.peer_clocks import PeerClocks
from quorate.node.peers.presence import Presence
from quorate.node.peers.quorum_reads import QuorumReads
from quorate.node.policies import NodePolicies
from quorate.node.ports import Ports
from quorate.node.retention.blobs import DatedBlobs
from quorate.node.retention.expiry_index import ExpiryIndex, blob_things
from quorate.node.retention.sweeper import SWEEP_EVERY_MS, Sweeper
from quorate.node.role import MessageHandler, Role
from quorate.node.telemetry.spans import Telemetry
from quorate.node.transactions import Transactions, signed_first
from quorate.node.transfers.blob_fetcher import Fetcher
from quorate.node.transfers.data_set_store import DataStore
from quorate.ports import BlobSource

log = logging.getLogger("quorate.node")
OneRole = TypeVar("OneRole", bound=Role)
SharedPart = TypeVar("SharedPart")

SAVES_IN_FLIGHT_MAX = 2
PEER_POLL_MS = 200
TICK_AGAIN_MS = 5_000
"""If a tick fails, it is repeated after this time."""
HEARTBEAT_MS = 1_000
LACK_AGAIN_MS, LACK_AFTER_MS = 5_000, 15_000
"""How often a node without room tells its peers, and how long it goes on when it has room again."""
DATES_WAIT_MS = 1_000
"""How long the date of a new blob waits for a save that it can share."""
STALL_MS = 1_000
"""If the clock loop wakes later than this, this process itself stalled: peers are not counted as silent."""

INBOX_BYTES_MAX = 256 * MIB
"""The most bytes of messages from all peers together. One peer alone can use half of it, two peers a third each."""
ITEM_BYTES = 4_096
"""The size that is added for each message. It is more than a message really needs, and so also limits the number of
messages."""


class Node:
    """One node. Everything runs on one event loop, one turn at a time. Give it its roles before the start. It
    keeps everything for at least `keep_days`."""

    def __init__(self, genesis: Genesis, network: Digest, identity: Identity, ports: Ports, keep_days: int = 0) -> None:
        self.genesis = genesis
        self.network = network
        self.identity = identity
        self.node_id = identity.node_id
        self._wake, self._restored = asyncio.Event(), asyncio.Event()
        self.expiry_index = ExpiryIndex(SideRows(ports.store), ports.clock, genesis.created_ms)
        self.sweeper = Sweeper(self.expiry_index, keep_days, self._wake.set)
        self.ports = ports._replace(
            blobs=DatedBlobs(ports.blobs, self.expiry_index, self.sweeper, self._save_dates_soon)
        )
        self.roles: list[Role] = []
        self._parts: dict[object, object] = {}
        self.steady = SteadyClock(ports.clock)
        self.disk = Disk(ports.store, ports.blobs, ports.lacking, lambda: self.put(self._on_disk_space_changed))
        self.data = DataStore(ports.chunks, ports.store, ports.clock, keep_days)
        self.timers = Timers()
        self.policies = NodePolicies(ports.store)
        self.fetcher = Fetcher(self.ports.blobs, ports.transport, genesis.caps.blob_bytes)
        self.package_sources: list[BlobSource] = []
        self.heard: dict[NodeId, Millis] = {}
        self.skewed: dict[NodeId, int] = {}
        self.clocks = PeerClocks(ports.clock)
        pinned = [*genesis.ledger, *(account.bundle for account in genesis.accounts), identity.bundle]
        self.evidence = EvidenceStore(self.expiry_index, pinned)
        self.stamps = self.evidence.stamps
        self.envelope_codec = EnvelopeCodec(identity, network, self.evidence.directory, self.stamps, ports.entropy.draw)
        self.validator_history = ValidatorHistory(genesis)
        self.members = Membership(genesis, ports.store, self.envelope_codec, self.validator_history)
        self._members_told = self.members.ids
        self.contacts = Contacts(self.node_id, ports.transport, self.members, self.validator_history)
        self.discovery = Discovery(self.node_id, ports.transport, self.members, self.now)
        self.fault_log = FaultLog(self.now)
        self._ticks: dict[str, Callable[[bytes, Turn], None]] = {}
        self.drain = DrainState(self, ports.store, self.ports.chain, ports.entropy)
        self._restores: list[Work] = [self.drain.begin]
        self.quorum_reads = QuorumReads(self, ports.chain, ports.store)
        self.transactions = Transactions(
            self.validator_history,
            ports.chain,
            self.envelope_codec,
            self.evidence,
            self.now,
            self.alarm("transactions", self._resend),
        )
        self.sweeper.needs.append(self.transactions.needs)
        self._next_sweep = self.alarm("sweep", self._begin_sweep)
        self._dates = self.alarm("dates", self._save_dates)
        self._readers = self._own_handlers()
        self._inbox = Inbox()
        self.telemetry = Telemetry({"quorate_inbox_items": lambda: len(self._inbox)})
        self.pacing = Pacing(self.now)
        self._outbox = Outbox(
            self.envelope_codec,
            ports.transport,
            ports.chain,
            self.validator_history,
            self.fault_log,
            self._arrived,
            self.pacing,
        )
        self._idle_saves = asyncio.Semaphore(SAVES_IN_FLIGHT_MAX)
        self._signing = asyncio.Lock()
        self._background: set[asyncio.Task[None]] = set()
        self.presence = Presence(self.peers, ports.transport.follow)
        self._lacked_ms = self._lack_told_ms = Millis(0)
        self.before_sending: Callable[[Turn], Awaitable[None]] | None = None
        """Delays what follows the save of a turn, while later turns go on. It must return in the order of its calls."""
        self._closing = False
        self._failed: BaseException | None = None

    def _own_handlers(self) -> dict[str, list[MessageHandler]]:
        return {
            type_tag(Hello): [self._greeted],
            type_tag(Goodbye): [self._on_peer_departed],
            type_tag(Obligations): [self.drain.answered],
            type_tag(Answer): [self.transactions.answered],
            type_tag(MemberNews): [self.members.heard],
            type_tag(Proven): [self._proven],
        }

    # Roles

    def take(self, role: OneRole) -> OneRole:
        """Gives the node one more role."""
        self.roles.append(role)
        self.pacing.gives_way &= role.gives_way
        for kind, reader in role.message_handlers().items():
            self.read(kind, reader)
        return role

    def role(self, kind: type[OneRole]) -> OneRole | None:
        return next((role for role in self.roles if isinstance(role, kind)), None)

    def part(self, kind: Callable[[Node], SharedPart]) -> SharedPart:
        """The one object of this kind that roles and handlers share. It is made at its first use."""
        if kind not in self._parts:
            self._parts[kind] = kind(self)
        return cast(SharedPart, self._parts[kind])

    def read(self, kind: type[Value], reader: MessageHandler) -> None:
        self._readers.setdefault(type_tag(kind), []).append(reader)

    def keep(self, name: str, tick: Callable[[bytes, Turn], None], restore: Work) -> None:
        """Hosts machines: calls `restore` in the first turn, and `tick` for each timer with this name."""
        self.alarm(name, tick)
        self._restores.append(restore)

    def alarm(self, name: str, tick: Callable[[bytes, Turn], None]) -> Alarm:
        """An alarm that calls `tick`. Alarms and kinds of machines of all roles need different names."""
        assert name not in self._ticks, f"this node already has an alarm or a kind of machine called {name}"
        self._ticks[name] = tick
        return Alarm(name, self.timers)

    def require_room(self, *, ledger: bool = True) -> None:
        """Raises NotAMember, DiskFull, NotServing or LedgerHalted while this node or the ledger takes no new work."""
        self.members.require_own("join again with a new invitation, under another QUORATE_HOME")
        self.drain.require_serving()
        self.disk.require_room()
        if ledger:
            self.quorum_reads.require_quorum()
            self.transactions.require_room()

    def _restore(self, turn: Turn) -> None:
        for role in self.roles:
            role.restore(turn)
        for restore in self._restores:
            restore(turn)
        self._next_sweep.set(Millis(self.now() + SWEEP_EVERY_MS))

    def _on_disk_space_changed(self, turn: Turn) -> None:
        self.spawn(self.data.sweep())
        for role in self.roles:
            role.on_disk_space_changed(turn)

    def _on_members_changed(self, turn: Turn) -> None:
        self._members_told = self.members.ids
        # After the messages of this turn, because the transport may have to open its connections anew.
        turn.after.append(lambda: self.ports.transport.set_members(self.members.ids))
        for role in self.roles:
            self.attempt(self.node_id, role.on_members_changed, turn)

    def _resend(self, key: bytes, turn: Turn) -> None:
        self.transactions.resend(key, turn)

    # Retention

    def _begin_sweep(self, key: bytes, turn: Turn) -> None:
        self._next_sweep.set(Millis(self.now() + SWEEP_EVERY_MS))
        self.sweeper.begin()
        self.spawn(self.data.sweep())

    def _save_dates_soon(self) -> None:
        if not self._dates.is_set:
            self._dates.set(Millis(self.now() + DATES_WAIT_MS))

    def _save_dates(self, key: bytes, turn: Turn) -> None:
        turn.saves_side_rows = True

    def _retain(self, turn: Turn) -> None:
        """Notes how long the things of this turn stay, removes old ones, and adds the side rows if the turn saves."""
        if turn.blobs:
            self.expiry_index.use(blob_things(map(blob_digest, turn.blobs)), self.expiry_index.usual_days)
        self.sweeper.sweep(turn)
        if turn.rows or turn.blobs or turn.saves_side_rows:
            self.expiry_index.write_pages()
            turn.rows = self.expiry_index.rows.take() | turn.rows
            turn.saves_side_rows = True
            self._dates.set(None)

    # Running

    async def start(self) -> None:
        for role in self.roles:
            await role.open()
        self.ports.transport.set_members(self.members.ids)
        self._seal_links()
        self.members.on_upgraded.append(lambda turn: turn.after.append(self._seal_links))
        await self.ports.transport.start(self._arrived, self._blob_range)
        self.spawn(self._turns())
        self.spawn(self._clockwork())

    def _seal_links(self) -> None:
        if rules_among([self.members.protocol]).seals_links:
            self.ports.transport.require_seals()

    async def close(self) -> None:
        self._closing = True
        for task in list(self._background):
            task.cancel()
        await asyncio.gather(*self._background, return_exceptions=True)
        goodbye = Goodbye(now_ms=self.ports.clock.now_ms())
        messages = [Outgoing(peer, goodbye) for peer in self.to_notify(self.peers())]
        await self._outbox.deliver(self.envelope_codec.seal(messages, {}))
        for role in self.roles:
            await role.close()
        self.pacing.close()
        await self.ports.transport.close()
        await self.ports.store.close()

    def spawn_contained(self, source: bytes, work: Awaitable[None]) -> None:
        """Runs `work` beside the loop, for one job or one peer. Only an error of the node's own disk ends the node."""
        self.spawn(self._contained(source, work))

    async def _contained(self, source: bytes, work: Awaitable[None]) -> None:
        try:
            await work
        except Exception as fault:
            if ends_node(fault):
                raise
            self.fault_log.note(source, fault)

    def spawn(self, work: Awaitable[None]) -> None:
        """Runs `work` beside the loop, for the whole node. Any error in it ends the node, because a half-working node
        would be worse."""
        task = asyncio.ensure_future(work)
        assert isinstance(task, asyncio.Task)
        self._background.add(task)
        task.add_done_callback(self._ended)

    def _ended(self, task: asyncio.Task[None]) -> None:
        self._background.discard(task)
        if not task.cancelled() and task.exception() is not None:
            self._failed = task.exception()
            trace = None if isinstance(self._failed, OtherVersion) else self._failed
            log.error("the node is stopping because of an error: %r", self._failed, exc_info=trace)
            self._wake.set()

    async def failed(self) -> BaseException:
        """Waits until a task of the node fails, and returns its error."""
        while self._failed is None:
            await asyncio.sleep(0.2)
        return self._failed

    def put(self, work: Work) -> None:
        """Adds work for the next turn."""
        self._inbox.put(work)
        self._wake.set()

    def send(self, peer: NodeId, value: Value) -> None:
        """Sends a message in the next turn, before its save."""
        self.put(lambda turn: turn.send(peer, value, after_save=False))

    def attempt(self, source: bytes, work: Work, turn: Turn) -> bool:
        """Does `work` for `turn`. If it fails, undoes all of its changes and returns False. `source` is the peer or job
        that it belongs to."""
        return all(attempted(self.fault_log, source, work, turn))

    async def _turns(self) -> None:
        await self._turn(self._restore)
        self._restored.set()
        while not self._closing:
            await self._wake.wait()
            self._wake.clear()
            await self._turn(self._drain)

    def _drain(self, turn: Turn) -> Iterator[object]:
        """Handles only a part of a long queue at a time, so that signs of life and clocks are not delayed."""
        until = self.now() + TURN_MS
        for done, item in enumerate(self._inbox.take(TURN_ITEMS_MAX), 1):
            if isinstance(item, RawEnvelope):
                yield from self._open(item.sender, item.data, turn)
            else:
                yield from attempted(self.fault_log, self.node_id, item, turn)
            if done >= TURN_ITEMS_MIN and self.now() >= until:
                break
        if self._inbox:
            self._wake.set()

    async def _turn(self, fill: Callable[[Turn], Iterable[object] | None]) -> None:
        await self._idle_saves.acquire()
        turn = Turn()
        await self.pacing.work_through(fill(turn) or ())
        self.telemetry.count("quorate_turns_total")
        for role in self.roles:
            role.on_turn_end(turn)
        if self.members.ids is not self._members_told:
            self._on_members_changed(turn)
        for key, due in turn.due.items():
            self.timers.set(key, due())
        await self._post_now(turn.now, turn.inline_blobs_now)
        self.stamps.drop_unverified()
        await self.pacing.each(note_end() for note_end in turn.ended.values())
        self._retain(turn)
        if turn.saves_side_rows or turn.later or turn.posts or turn.after or turn.answers:
            self.spawn(self._finish(turn))
        else:
            self._idle_saves.release()
        await asyncio.sleep(self.pacing.linger_ms(len(turn.due), len(self._inbox)) / 1000)

    async def _post_now(self, messages: list[Outgoing], inline_blobs: dict[NodeId, list[bytes]]) -> None:
        if messages:
            signed = await self._outbox.sign_evidence(message.value for message in messages)
            self.spawn(self._outbox.deliver(self._outbox.sealed(messages, signed, inline_blobs)))

    async def _finish(self, turn: Turn) -> None:
        try:
            # Wait for earlier turns too, because a turn may repeat a statement whose state is still being saved.
            await self.disk.save(turn.rows, turn.blobs, turn.removed)
            if turn.saves_side_rows:
                self.expiry_index.rows.saved()
        except QuorateError as fault:
            # Tell everybody who waits for this turn. Then stop the node, because its memory no longer matches its disk.
            for told in turn.failed:
                told(fault)
            raise
        finally:
            self._idle_saves.release()
        if self.before_sending:
            await self.before_sending(turn)
        for answer in turn.answers:
            answer()
        if turn.later or turn.posts:
            async with self._signing:  # or the messages of a later turn would overtake these
                if turn.answers:
                    await self.pacing.give_way()
                own = (value for wish in turn.posts for value in signed_first(wish.post))
                signed = await self._outbox.sign_evidence((*(message.value for message in turn.later), *own))
                for listener in turn.signed:
                    listener(signed)
                messages = (*turn.later, *await self.transactions.messages(turn.posts, signed, self._outbox))
            await self._outbox.deliver(self._outbox.sealed(messages, signed, turn.inline_blobs_later))
        await self.pacing.work_through(map(self._run_after_save, turn.after))

    def _run_after_save(self, work: Callable[[], Awaitable[None] | None]) -> None:
        if (pending := work()) is not None:
            self.spawn_contained(self.node_id, pending)

    async def _clockwork(self) -> None:
        """Sends due ticks to machines, and notices peers that come and go."""
        beat, pulse = Millis(0), Millis(0)
        while not self._closing:
            now = self.now()
            if beat and now > beat + STALL_MS:
                # This process stood still and could not hear anybody, so no peer counts as silent.
                self.heard = dict.fromkeys(self.heard, now)
            if now >= pulse:
                pulse = Millis(now + HEARTBEAT_MS)
                self._send_heartbeats()
                self.disk.poll()
                self._announce_room(now)
            due = self.timers.pop(now)
            if due:
                self.put(lambda turn, keys=due: self._tick_all(keys, turn))  # type: ignore[misc]
            if now >= beat:
                beat = Millis(now + PEER_POLL_MS)
                self._watch_peers()
            until = min(self.timers.next() or beat, beat)
            await asyncio.sleep(max(0.001, (until - self.now()) / 1000))

    def _send_heartbeats(self) -> None:
        """Sends signs of life. They do not wait in the queue of the inbox, so a busy node is not taken for dead. They
        come from the event loop, so a node whose loop hangs is."""
        if awaiting := {peer for role in self.roles for peer in role.list_awaiting_peers()}:
            hello = self.hello()
            messages = [Outgoing(peer, hello) for peer in sorted(awaiting)]
            self.spawn(self._outbox.deliver(self.envelope_codec.seal(messages, {})))

    def _announce_room(self, now: Millis) -> None:
        """A save that does not fit holds up all turns, so these messages need neither a turn nor the disk."""
        if self.disk.lack:
            self._lacked_ms = now
        if self._lack_told_ms + LACK_AGAIN_MS <= now <= self._lacked_ms + LACK_AFTER_MS:
            self._lack_told_ms = now
            hello = self.hello()
            messages = [Outgoing(peer, hello) for peer in self.to_notify(self.peers())]
            for role in self.roles if self.disk.is_stuck else ():
                messages += [Outgoing(self.ports.chain.address, value) for value in role.list_retractions()]
            self.spawn(self._post_now(messages, {}))

    def _tick_all(self, keys: Iterable[TimerKey], turn: Turn) -> None:
        for name, key in keys:
            if not self.attempt(key, partial(self._ticks[name], key), turn):
                again = Millis(self.now() + TICK_AGAIN_MS)
                turn.due[name, key] = lambda again=again: again  # type: ignore[misc]

    def peers(self) -> frozenset[NodeId]:
        """The nodes that can be reached now. A node with several roles is a peer of its own."""
        return self.contacts.peers(itself=len(self.roles) > 1)

    def to_notify(self, peers: frozenset[NodeId]) -> list[NodeId]:
        return self.contacts.to_notify(peers, self.heard)

    def _watch_peers(self) -> None:
        self.contacts.follow_needed(self.now(), is_requester=any(role.name == "requester" for role in self.roles))
        self.quorum_reads.watch_sequencer()
        fresh = self.presence.poll(self.now())
        if self.clocks.has_leapt():  # all compare their clocks anew
            self.skewed.clear()
            fresh = self.peers()
        if fresh:
            # A peer that gets no greeting takes this node for one that serves.
            self.put(lambda turn: self._greet(self.to_notify(fresh) if self.drain.takes_work else sorted(fresh), turn))

    def _greet(self, peers: Iterable[NodeId], turn: Turn) -> None:
        hello = self.hello()
        for peer in peers:
            turn.send(peer, hello, after_save=False)
            for role in self.roles:
                role.on_peer_connected(peer, turn)

    def hello(self) -> Hello:
        service = "drained" if self.disk.lack and self.drain.takes_work else self.drain.state
        return Hello(self.identity.bundle, self.role_names, self.ports.clock.now_ms(), service)

    @property
    def role_names(self) -> str:
        return "+".join(role.name for role in self.roles)

    def now(self) -> Millis:
        return self.steady.now()

    # Messages

    async def _arrived(self, sender: NodeId, message: bytes) -> None:
        if sender not in self.members.ids:
            return
        # Note the time here and not when the message is read: a long inbox must not make a peer look silent.
        self.heard[sender] = self.now()
        if self._inbox.post(RawEnvelope(sender, message)):
            self._wake.set()

    def _open(self, sender: NodeId, message: bytes, turn: Turn) -> Iterator[None]:
        try:
            opened = self.envelope_codec.open(sender, message)
        except Exception as fault:
            if ends_node(fault):
                raise
            self.fault_log.note(sender, fault)
            return
        for inline_blob in opened.inline_blobs:
            for role in self.roles:
                role.on_inline_blob(sender, inline_blob)
        for received in opened.messages:
            yield
            if counter := self.quorum_reads.readers.get(received.type_tag):
                self.attempt(sender, partial(counter, received), turn)
            else:
                self.dispatch(received, turn)
        self.transactions.note_envelope(sender)

    def dispatch(self, message: Message, turn: Turn) -> None:
        for reader in self._readers.get(message.type_tag, ()):
            self.attempt(message.sender, partial(reader, message), turn)

    def _greeted(self, message: Message, turn: Turn) -> None:
        """Checks the clock of a peer. Offers and jobs have dates, so the clocks of nodes must roughly agree."""
        said = decode(message.body, Hello)
        self.presence.hello(message.sender, self._dated(said.now_ms), said.service)
        skew = said.now_ms - self.ports.clock.now_ms()
        is_news = abs(skew) > CLOCK_SKEW_MS_MAX and message.sender not in self.skewed
        if is_news:
            log.warning("the clock of %s differs by %d ms; synchronise the clocks", message.sender.hex()[:8], skew)
        if self.clocks.heard(message.sender, said.now_ms) or is_news:
            # A peer that has started again between two looks got no greeting, and would never know.
            turn.send(message.sender, self.hello(), after_save=False)
        if abs(skew) > CLOCK_SKEW_MS_MAX:
            self.skewed[message.sender] = skew
        else:
            self.skewed.pop(message.sender, None)

    def _dated(self, said_ms: int) -> int:
        """A peer's date far ahead would make all that it says later, with a right clock, look older."""
        now_ms = self.ports.clock.now_ms()
        return now_ms if said_ms > now_ms + CLOCK_SKEW_MS_MAX else said_ms

    def _on_peer_departed(self, message: Message, turn: Turn) -> None:
        if self.presence.goodbye(message.sender, self._dated(decode(message.body, Goodbye).now_ms), self.now()):
            for role in self.roles:
                role.on_peer_departed(message.sender, turn)

    def _proven(self, message: Message, turn: Turn) -> None:
        proven = self.transactions.proven(message)
        if proven is not None:
            for role in self.roles:
                self.attempt(message.sender, partial(role.on_ledger_event, proven.event, proven), turn)

    # Blobs

    async def _blob_range(self, peer: NodeId, digest: Digest, offset: int, size: int) -> bytes | None:
        def may_download(name: Digest) -> bool:
            return any(role.may_download(peer, name) for role in self.roles)

        await self._restored.wait()  # a peer that hears no does not ask again
        found = await self.ports.blobs.read_range(digest, offset, size) if may_download(digest) else None
        if found is None:
            found = self.data.read_range(digest, offset, size, may_download)
            if found:
                self.data.sent_until[peer, public_digest(digest)] = offset + len(found)
        for source in self.package_sources:
            if found is None:
                found = await source(peer, digest, offset, size)
        return found


class RawEnvelope(NamedTuple):
    """An unopened envelope."""

    sender: NodeId
    data: bytes


class Inbox:
    """The queue of everything that waits for a turn of the node's loop.

    There is one queue for the node's own work (clocks, results of runs, calls of its API) and one for the messages
    of each peer. Each turn takes items from all queues in rotation. So a peer that sends a flood delays only its own
    messages. No queue may be longer than the memory that is still free, so one peer cannot fill the memory that
    others need. `refused` counts messages without room. They are lost, and their senders send them again, as after
    any loss.
    """

    def __init__(self) -> None:
        self._own: deque[Work] = deque()
        self._envelopes: dict[NodeId, deque[RawEnvelope]] = {}
        self._bytes: dict[NodeId, int] = {}
        self._all_bytes = 0
        self.refused = 0

    def __len__(self) -> int:
        return len(self._own) + sum(len(line) for line in self._envelopes.values())

    def __bool__(self) -> bool:
        return bool(self._own or self._envelopes)

    def put(self, work: Work) -> None:
        self._own.append(work)

    def post(self, message: RawEnvelope) -> bool:
        """Adds a message. Returns False if there was no room."""
        sender, size = message.sender, len(message.data) + ITEM_BYTES
        waiting, all_waiting = self._bytes.get(sender, 0) + size, self._all_bytes + size
        if waiting > INBOX_BYTES_MAX - all_waiting:
            self.refused += 1
            return False
        self._bytes[sender], self._all_bytes = waiting, all_waiting
        self._envelopes.setdefault(sender, deque()).append(message)
        return True

    def take(self, most: int) -> Iterator[Work | RawEnvelope]:
        """Takes up to `most` of the items that wait now: one of each queue in turn, starting with the node's own work.
        If the caller stops early, the others stay."""
        return islice(self._in_turn(), min(most, len(self)))

    def _in_turn(self) -> Iterator[Work | RawEnvelope]:
        while self:
            if self._own:
                yield self._own.popleft()
            for sender in list(self._envelopes):
                yield self._next_of(sender)

    def _next_of(self, sender: NodeId) -> RawEnvelope:
        """Takes a message of `sender`, and moves its queue to the end, so that the next turn starts with another
        one."""
        line = self._envelopes.pop(sender)
        message = line.popleft()
        size = len(message.data) + ITEM_BYTES
        self._all_bytes -= size
        self._bytes[sender] -= size
        if line:
            self._envelopes[sender] = line
        else:
            del self._bytes[sender]
        return message
