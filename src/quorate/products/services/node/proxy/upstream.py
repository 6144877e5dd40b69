"""A gateway's view of one service, and the logic by which the gateway queries its members."""

from __future__ import annotations

import asyncio
import contextlib
from collections import deque
from collections.abc import Callable, Collection, Iterable
from functools import partial

from cachetools import FIFOCache

from quorate.model.serialization.codec import Value
from quorate.model.services.service import ServiceRecord
from quorate.model.services.service_reads import (
    AskOutlook,
    AskRead,
    OutlookShown,
    ReadPassed,
    ReadServed,
    SitePiecesGiven,
)
from quorate.model.services.service_replication import MessageRefused, MessageServed
from quorate.model.services.service_traffic import ReadWithdrawn
from quorate.model.units import DIGEST_BYTES, NodeId
from quorate.node.loop.loop_turn import Turn
from quorate.node.loop.timers import wait_for_event
from quorate.node.node import Node
from quorate.node.peers.peer_requests import PeerRequests, Request
from quorate.products.services.rules.draft_rules import compute_call_wait_ms
from quorate.products.services.rules.member_selection import (
    SHOWN_FOR_MS,
    SLOW_FOR_MS,
    MemberGauges,
    SiteVersion,
    confirmed_halt,
    confirmed_version,
    patience_ms,
    smoothed,
)

LOOK_MS = 1_000
"""How often the gateway polls all members for their status ("outlook") while visitors are active."""
POLLS_KEPT = 4  # only responses to this many latest polls are accepted
CURRENT_MS = 2_500  # how long a confirmed version counts as current
ASK_AGAIN_MS = 1_000
LAST_WAIT_MS = 1_500  # the remaining wait once all were asked and an honest one has declined
_Answer = MessageServed | MessageRefused | ReadServed | ReadPassed | SitePiecesGiven


def _member_requests(node: Node) -> PeerRequests[_Answer]:
    requests = PeerRequests[_Answer](node)
    for kind in (MessageServed, MessageRefused, ReadServed, ReadPassed, SitePiecesGiven):
        requests.listen(kind, _key_of)
    return requests


def _key_of(answer: _Answer) -> bytes:
    if isinstance(answer, MessageServed):
        return answer.answered.message
    return answer.message if isinstance(answer, MessageRefused) else answer.nonce


class Upstream:
    """One service at a gateway. `count` is the number of messages seen agreed. `refresh` reloads the ledger record."""

    def __init__(self, node: Node, record: ServiceRecord, refresh: Callable[[Upstream], None]) -> None:
        self.node, self.record = node, record
        self.refresh = partial(refresh, self)
        self.refreshed_ms: int = node.now()
        self.gauges = MemberGauges()  # statistics of each member
        self.count = 0
        self.is_forgotten = False
        self.message_ms: float | None = None
        self.version: SiteVersion | None = None
        self._polls = FIFOCache[bytes, tuple[int, set[NodeId]]](POLLS_KEPT)
        self._polled_ms = self._confirmed_ms = -CURRENT_MS
        self._shown = asyncio.Event()

    @property
    def seats(self) -> list[NodeId]:
        return [seat.member for seat in self.record.seats]

    @property
    def halted(self) -> str:
        return confirmed_halt(self.gauges.outlooks(self.record, self.node.now()), self.record.liars_max)

    def nonce(self) -> bytes:
        return self.node.ports.entropy.draw(DIGEST_BYTES)

    def request(self, key: bytes) -> contextlib.AbstractContextManager[Request[_Answer]]:
        """Collect the members' responses. `key` is the nonce of a request, or the id of a message."""
        return self.node.part(_member_requests).open(key, lambda sender: sender in self.record.members)

    def send(self, members: Iterable[NodeId], value: Value) -> None:
        def send(turn: Turn) -> None:
            for member in members:
                turn.send(member, value, after_save=False)

        self.node.put(send)

    def is_away(self, member: NodeId) -> bool:
        return member != self.node.node_id and bool(self.node.presence.absence(member))

    def poll(self, *, at_once: bool = False) -> None:
        now = self.node.now()
        if at_once or now >= self._polled_ms + LOOK_MS:
            self._polled_ms = now
            request = AskOutlook(self.record.service, self.nonce())
            self._polls[request.nonce] = now, set()
            self.send(self.record.members, request)

    def extend_wait(self, usual_until: int, members: Iterable[NodeId], needed: int) -> int:
        """Return the deadline for responses from `needed` of these members. Call it again after each timeout.
        A native call may outlast the usual deadline. It gets more time only while enough members respond to polls, so a
        service whose members are down fails as early as any other.
        """
        now = self.node.now()
        if now < usual_until - SHOWN_FOR_MS or (self.version and self.version.site):
            return usual_until
        self.poll()
        gauges = (self.gauges[member] for member in members)
        responding = sum(gauge.shown is not None and now - gauge.shown_ms <= SHOWN_FOR_MS for gauge in gauges)
        if self.version and self.version.run_ms and responding >= needed:
            return usual_until + compute_call_wait_ms(self.version.run_ms)
        return usual_until

    def doubt_version(self) -> None:
        """Mark the known version as stale, so that `current` waits for new status reports."""
        if self.node.now() < self._confirmed_ms + CURRENT_MS:
            self._confirmed_ms = -CURRENT_MS
            self.poll(at_once=True)

    async def current(self) -> None:
        """Wait briefly until enough members have reported their status, unless recent reports exist."""
        self.poll()
        until = self._polled_ms + LOOK_MS
        while (now := self.node.now()) >= self._confirmed_ms + CURRENT_MS and now < until:
            self._shown.clear()
            await wait_for_event(self._shown, until - now)
        if now >= self._confirmed_ms + CURRENT_MS:
            self.refresh()

    def shown(self, member: NodeId, shown: OutlookShown) -> None:
        if member not in self.record.members or shown.nonce not in self._polls:
            return
        now = self.node.now()
        gauge = self.gauges[member]
        asked_ms, answered = self._polls[shown.nonce]
        if member not in answered:
            answered.add(member)
            gauge.trip_ms = smoothed(gauge.trip_ms, now - asked_ms)
        if gauge.shown is None or shown.version >= gauge.shown.version:
            gauge.shown, gauge.shown_ms = shown, now
        if shown.revision > self.record.revision:
            self.refresh()
        version = confirmed_version(self.gauges.outlooks(self.record, now), self.record.liars_max)
        if version and (self.version is None or version.version >= self.version.version):
            self.version = version
            if self._is_settled(answered.intersection(self.seats), version):
                self._confirmed_ms = max(self._confirmed_ms, asked_ms)
                self._shown.set()

    def _is_settled(self, answered: Collection[NodeId], version: SiteVersion) -> bool:
        """Return whether enough members responded. If one reports a newer version, wait for a further response."""
        is_one_ahead = any((shown := self.gauges[one].shown) and shown.version > version.version for one in answered)
        return len(answered) >= (self.record.needed if is_one_ahead else self.record.liars_max + 1)

    async def in_turn(
        self, members: Iterable[NodeId], nonce: bytes, question: Value, takes: Callable[[NodeId, Value], bool], ms: int
    ) -> None:
        """Query members, best first, moving on after each timeout or response, until `takes` returns True."""
        now, members = self.node.now, list(members)
        ahead = deque(self.gauges.ranked(members, [one for one in members if self.is_away(one)], now()))
        silent: list[NodeId] = []
        until = usual_until = now() + ms
        declined = 0
        with self.request(nonce) as request, contextlib.ExitStack() as counted:
            while (ahead or silent) and now() < until:
                wait_ms: float = ASK_AGAIN_MS
                if ahead:
                    silent.append(member := ahead.popleft())
                    gauge = self.gauges[member]
                    gauge.asked += 1
                    counted.callback(self._end_request, member)
                    wait_ms = patience_ms((gauge.trip_ms or 0) + gauge.asked * self.gauges.work_ms)
                    self.send([member], question)
                else:
                    self.send(silent.copy(), question)
                if (got := await self._receive(request, silent, min(until, now() + wait_ms))) is None:
                    self.refresh()
                    until = until if declined > self.record.liars_max else self.extend_wait(usual_until, silent, 1)
                    continue
                overtaken = silent[: silent.index(got[0])]
                silent.remove(got[0])
                if takes(*got):
                    for member in overtaken:
                        self.gauges[member].slow_until = max(self.gauges[member].slow_until, now() + SLOW_FOR_MS)
                    self._withdraw_read(question, nonce, silent)
                    return
                if (declined := declined + 1) > self.record.liars_max and not ahead:
                    until = min(until, now() + LAST_WAIT_MS)

    def _withdraw_read(self, question: Value, nonce: bytes, members: list[NodeId]) -> None:
        """Notify the members whose response was not used, so that they do not count the read a second time."""
        is_visit = isinstance(question, AskRead) and not question.again
        if members and is_visit and self.node.members.protocol >= ReadWithdrawn.first_protocol:
            self.send(members, ReadWithdrawn(self.record.service, nonce))

    async def _receive(
        self, request: Request[_Answer], members: list[NodeId], until_ms: float
    ) -> tuple[NodeId, Value] | None:
        while (got := await request.answer(until_ms - self.node.now())) and got[0] not in members:
            pass
        return got

    def _end_request(self, member: NodeId) -> None:
        self.gauges[member].asked -= 1
