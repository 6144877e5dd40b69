"""The network side of a session, in which three providers (at places 1 to 3) compute on secret shares. It drives the
state machine of `mpc/session.py`, and exchanges each round's messages in pieces, one to a frame."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

from quorate.errors import PeerError
from quorate.execute.parties.task import PartyTask
from quorate.model.shares.mpc_session import SessionRecord
from quorate.model.units import KIB, NodeId
from quorate.mpc import session
from quorate.mpc.frames import GREETING, PIECE_BYTES, FrameHead, SealedLine, head_of
from quorate.mpc.session import FrameLost, Greeted, PartyPeer, SessionEvent, SessionState, SessionTick, Worked
from quorate.ports import Transport

ONE_WAY_BYTES_MAX = 64 * KIB
ONE_WAY_ROUNDS_MAX = 8
"""In the packed engine, a round whose short message goes to one peer has no empty frame to the other. This many such
rounds may follow each other. Without a limit, a liar could drive one honest party ahead until it floods the other."""
WAITING_MAX = ONE_WAY_ROUNDS_MAX + 2
"""The most queued frames per peer. Outside those rounds, an honest peer awaits our piece before it sends its next."""


@dataclass
class _Inbox:
    """The frames received from one peer in the current attempt."""

    waiting: deque[bytes] = field(default_factory=deque)
    count: int = 0
    opened_bytes: int = 0  # the bytes decrypted so far


class PartySession:
    """One party's session. `seed` is fresh randomness. `awaited` lists the peers that the current round waits for.

    `unchecked` is our share of the result before the final check for cheating. If a cheater lets only the other peer
    finish that check, the client needs this share too.
    """

    def __init__(self, task: PartyTask, transport: Transport, seed: bytes) -> None:
        trio = self.trio = task.trio
        self._transport = transport
        self._bytes_max = task.sent_bytes
        self._is_packed = task.is_packed
        order = sorted((trio.place, *trio.peers), key=self._node)
        self.state = SessionState(
            plan=task.digest,
            place=trio.place,
            seed=seed,
            peers={place: PartyPeer() for place in order if place != trio.place},
            ahead=tuple(order[: order.index(trio.place)]),
            # A claim of failure must reach the requester before the requester's own timeout ends the job.
            ticks_left=task.transfer_ms * 3 // 4 // session.TICK_MS,
        )
        self.awaited: list[int] = []
        self.unchecked = b""
        self.nonces: tuple[bytes, ...] = ()
        self._attempt = self._rounds = self._sent_bytes = self._one_way_rounds = 0
        self._lines: dict[int, SealedLine] = {}
        self._inboxes = {peer: _Inbox() for peer in trio.peers}
        self._heard: set[int] = set()
        self._changed = asyncio.Event()

    def _node(self, place: int) -> NodeId:
        return self.trio.members[place - 1]

    # The state machine

    def step(self, event: SessionEvent) -> None:
        attempt = self.state.attempt
        self.state, greeted = session.step(self.state, event)
        if self.state.attempt != attempt or self.state.stage == "ended":
            self._inboxes = {peer: _Inbox() for peer in self._inboxes}
        for peer in greeted:
            frames = self._lines[peer].sealed if self._attempt == self.state.attempt else 0
            self._send(peer, self.trio.greet(peer, session.greeting_of(self.state, frames)))
        self._changed.set()

    def tick(self) -> None:
        reached = self._transport.peers()
        gone = frozenset(peer for peer in self.trio.peers if self._node(peer) not in reached)
        self.step(SessionTick(frozenset(self._heard), gone))
        self._heard.clear()

    async def until(self, holds: Callable[[], object]) -> bool:
        """Wait until `holds()` is true. Return False if the session has ended."""
        while self.state.stage != "ended" and not holds():
            self._changed.clear()
            await self._changed.wait()
        return self.state.stage != "ended"

    # Frames

    def _send(self, peer: int, frame: bytes) -> None:
        self._transport.send_frame(self._node(peer), frame)

    def arrived(self, sender: NodeId, frame: bytes) -> None:
        peer, head = next((peer for peer in self.trio.peers if self._node(peer) == sender), 0), head_of(frame)
        if not peer:
            return
        if head is None:
            self.step(Worked("garbled", peer))
        elif head.kind == GREETING:
            self._greeted(peer, frame)
        elif head.attempt == self.state.attempt and self.state.stage != "ended":
            self._queue(peer, head, frame)

    def _greeted(self, peer: int, frame: bytes) -> None:
        try:
            greeting = self.trio.greeting_in(peer, frame)
        except PeerError:
            self.step(Worked("garbled", peer))
            return
        self.step(Greeted(peer, greeting))
        if greeting.attempt == self.state.attempt and greeting.frames > self._inboxes[peer].count:
            self.step(FrameLost())

    def _queue(self, peer: int, head: FrameHead, frame: bytes) -> None:
        inbox = self._inboxes[peer]
        if head.number > inbox.count:
            self.step(FrameLost())
        elif head.number < inbox.count or len(inbox.waiting) >= WAITING_MAX:
            self.step(Worked("garbled", peer))
        else:
            inbox.count += 1
            inbox.waiting.append(frame)
            self._heard.add(peer)
            self._changed.set()

    # Rounds

    def begin_attempt(self) -> dict[int, bytes]:
        """Set up the encrypted lines for a new attempt, and return the seeds of its masks by peer."""
        assert self._attempt < self.state.attempt, "keys and masks serve once"
        self._attempt, self.nonces = self.state.attempt, session.nonces_of(self.state)
        self._lines = {peer: SealedLine(self.trio, peer, self._attempt, self.nonces) for peer in self.trio.peers}
        self._rounds = self._sent_bytes = self._one_way_rounds = 0
        return self.trio.masks(self.nonces)

    @property
    def _is_active(self) -> bool:
        return self.state.stage == "working" and self.state.attempt == self._attempt

    async def exchange(self, messages: Mapping[int, bytes]) -> dict[int, bytes]:
        """Exchange one round's messages with the peers, a piece at a time. Return {} if the attempt has ended."""
        if not self._is_active:
            return {}
        self._rounds += 1
        for peer, line in self._lines.items():
            line.mark_sent(messages[peer])
            self._sent_bytes += len(messages[peer])
        source, target = sorted(messages, key=lambda peer: len(messages[peer]))
        is_one_way = self._is_packed and not messages[source] and 0 < len(messages[target]) <= ONE_WAY_BYTES_MAX
        if is_one_way and self._one_way_rounds < ONE_WAY_ROUNDS_MAX:
            self._one_way_rounds += 1
            return await self._pass_on(messages[target], target, source)
        self._one_way_rounds = 0
        pieces: dict[int, list[bytes]] = {peer: [] for peer in self._lines}
        whole: dict[int, bytes] = {}
        start = 0
        while peers := [peer for peer in pieces if peer not in whole or start < len(messages[peer])]:
            for peer in peers:
                self._send(peer, self._lines[peer].seal(messages[peer], start))
            if not await self._receive(peers, pieces, whole):
                return {}
            start += PIECE_BYTES
        return whole

    async def _pass_on(self, message: bytes, target: int, source: int) -> dict[int, bytes]:
        """Run a round in which each party sends one frame around the ring."""
        self._send(target, self._lines[target].seal(message, 0))
        whole = {target: b""}
        if await self._receive([source], {source: []}, whole) and source not in whole:
            self.step(Worked("garbled", source))
        return whole if self._is_active else {}

    async def _receive(self, peers: list[int], pieces: dict[int, list[bytes]], whole: dict[int, bytes]) -> bool:
        """Wait for one piece from each of these peers. Return whether the attempt goes on."""
        self.awaited = peers
        await self.until(lambda: not self._is_active or self._take(pieces, whole))
        if self._is_active and self.awaited:
            self.step(Worked("left", self.awaited[0]))
        return self._is_active

    def _take(self, pieces: dict[int, list[bytes]], whole: dict[int, bytes]) -> bool:
        """Decrypt the awaited pieces that have arrived. Return whether there is nothing more to wait for."""
        for peer in [peer for peer in self.awaited if self._inboxes[peer].waiting]:
            inbox, line = self._inboxes[peer], self._lines[peer]
            try:
                piece, is_last = line.open(inbox.waiting.popleft())
                inbox.opened_bytes += len(piece)
                if inbox.opened_bytes > self._bytes_max:
                    raise PeerError("in a job on secret shares, a peer sent more bytes than the plan allows")
            except PeerError:
                self.step(Worked("garbled", peer))
                return True
            self.awaited.remove(peer)
            pieces[peer].append(piece)
            if is_last and peer not in whole:
                whole[peer] = b"".join(pieces[peer])
                line.mark_received(whole[peer])
        return all(self.state.peers[peer].has_ended for peer in self.awaited)

    def record(self, has_result: bool, out_of_range: int | None = None) -> SessionRecord:
        """Return the session's log record. A party with a checked result reports no error, even if a peer failed."""
        return SessionRecord(
            fault="" if has_result else self.state.fault,
            peer=0 if has_result else self.state.peer,
            nonces=self.nonces,
            lines=tuple(line.record() for line in self._lines.values()),
            rounds=self._rounds,
            sent_bytes=self._sent_bytes,
            out_of_range=out_of_range,
        )
