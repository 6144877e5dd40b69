"""Runs the state machines of all cases: saves each change with its log entries, and opens waiting cases by rank."""

from __future__ import annotations

import asyncio
import contextlib
import heapq
from collections.abc import Callable, Iterator, Sequence

import msgspec

from quorate.errors import InvalidField, QueueFull, UnknownCase
from quorate.ports import Row
from quorate.products.clauses.agent.context import AgentContext
from quorate.products.clauses.rules import case as machine
from quorate.products.clauses.rules.case_state import CaseEvent, CaseOpened, CaseState, CaseTick
from quorate.products.clauses.rules.log_entries import Entry, entry_of

CASES, LIVE, NEWEST = "case", "live case", "newest case"
OPEN_MAX, WAITING_MAX = 1_000, 10_000
RETRY_AFTER_S = 30
_DECODER = msgspec.msgpack.Decoder(CaseState)


class Cases:
    """The cases of an agent. `live` has those that have not ended; one that only owes a payment does not count against
    `open_max`. Each of the `watchers` is called with every changed case and its new entries before the save, so
    anything that it adds to the journal is in the same transaction."""

    def __init__(self, tools: AgentContext) -> None:
        self._tools = tools
        self.open_max, self.waiting_max = OPEN_MAX, WAITING_MAX
        self.watchers: list[Callable[[CaseState, Sequence[Entry]], None]] = []
        self.live: dict[str, CaseState] = {}
        self.open: set[str] = set()
        self.waiting: set[str] = set()
        self._early: list[tuple[int, str]] = []  # waiting cases by their start time; due ones move to `_queue`
        self._queue: list[tuple[int, str]] = []
        self._changed: dict[str, asyncio.Event] = {}
        for key, _ in tools.store.scan(LIVE):
            self._update_indexes(self.named(key.decode()))

    def get(self, case_id: str) -> CaseState | None:
        if case_id in self.live:
            return self.live[case_id]
        row = self._tools.journal.load(CASES, case_id.encode())
        return None if row is None else _DECODER.decode(row)

    def named(self, beginning: str) -> CaseState:
        """Return the case with this id prefix. Raise UnknownCase, or InvalidField if the prefix is ambiguous."""
        if case := self.get(beginning):
            return case
        rows = self._tools.store.scan(CASES, after=beginning.encode(), limit=2)
        found = [key.decode() for key, _ in rows if key.startswith(beginning.encode())]
        if len(found) > 1:
            raise InvalidField(
                f"the ids of several cases begin with {beginning}", field="case", fix="give more digits of the case id"
            )
        if not found:
            raise UnknownCase(
                f"this agent has no case {beginning[:64]}", field="case", fix="find the id with quorate case list"
            )
        return self.named(found[0])

    def short_id(self, case_id: str) -> str:
        """Return the shortest prefix, of at least four digits, that identifies this saved case."""
        for digits in range(4, len(case_id)):
            prefix = case_id[:digits].encode()
            rows = self._tools.store.scan(CASES, after=prefix, limit=2)
            if sum(key.startswith(prefix) for key, _ in rows) <= 1:
                return case_id[:digits]
        return case_id

    def newest(self) -> Iterator[CaseState]:
        return (self.named(case_id.decode()) for _, case_id in self._tools.store.scan(NEWEST))

    def entries(self, case: CaseState) -> list[Entry]:
        return [entry_of(self._tools.journal.entry(place)) for place in case.entries]

    def require_room(self, more: int) -> None:
        if more and len(self.waiting) + more > self.waiting_max:
            message, limit = (
                f"the agent's queue is full: {len(self.waiting):,} cases are waiting to start",
                f"{self.waiting_max:,}",
            )
            fix = f"send the event again in {RETRY_AFTER_S} s"
            raise QueueFull(message, field="queue", limit=limit, fix=fix).after(RETRY_AFTER_S)

    def add(self, case: CaseState) -> None:
        """Add a new case. Await `journal.saved` before reporting it."""
        self._save(case, [case.start])
        place = self.live[case.id].entries[0]
        self._tools.journal.add(rows=[Row(NEWEST, (2**63 - place).to_bytes(8), case.id.encode())])
        self._open_waiting()

    def apply(self, case_id: str, event: CaseEvent) -> CaseState:
        """Apply an event to a case. Await `journal.saved` before reporting or acting on the new state."""
        self._step(self.named(case_id), event)
        self._open_waiting()
        return self.named(case_id)

    def tick(self) -> None:
        now_ms = self._tools.now_ms()
        for case_id in sorted(self.live.keys() - self.waiting):
            if (due_ms := machine.deadline(self.live[case_id])) is not None and due_ms <= now_ms:
                self._step(self.live[case_id], CaseTick())
        self._open_waiting()

    async def changed(self, case_id: str, changes: int, wait_s: float) -> None:
        """Wait until the case has had more than `changes` changes or has ended, or until the timeout."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(wait_s):
                while case_id in self.live and self.live[case_id].changes <= changes:
                    await self._changed.setdefault(case_id, asyncio.Event()).wait()

    def _step(self, case: CaseState, event: CaseEvent) -> None:
        after, entries = machine.step(case, event, self._tools.now_ms())
        if after is not case:
            self._save(after, entries)

    def _save(self, case: CaseState, entries: Sequence[Entry]) -> None:
        journal, key = self._tools.journal, case.id.encode()
        case = msgspec.structs.replace(case, entries=(*case.entries, *journal.add(entries)))
        journal.add(rows=[Row(CASES, key, msgspec.msgpack.encode(case))])
        if case.ended_ms or case.id not in self.live:
            journal.add(rows=[Row(LIVE, key, None if case.ended_ms else b"1")])
        self._update_indexes(case)
        if changed := self._changed.pop(case.id, None):
            changed.set()
        for watcher in self.watchers:
            watcher(case, entries)

    def _update_indexes(self, case: CaseState) -> None:
        if case.is_waiting and case.id not in self.waiting:
            heapq.heappush(self._early, (case.due_ms, case.id))
        is_open = not (case.is_waiting or case.ended_ms or case.is_owed)
        for group, belongs in ((self.waiting, case.is_waiting), (self.open, is_open)):
            (group.add if belongs else group.discard)(case.id)
        self.live[case.id] = case
        if case.ended_ms:
            del self.live[case.id]

    def _open_waiting(self) -> None:
        while self._early and self._early[0][0] <= self._tools.now_ms():
            case = self.live[heapq.heappop(self._early)[1]]
            heapq.heappush(self._queue, (machine.rank(case), case.id))
        while self._queue and len(self.open) < self.open_max:
            self._step(self.live[heapq.heappop(self._queue)[1]], CaseOpened())
