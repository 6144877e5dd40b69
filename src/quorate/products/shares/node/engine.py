"""The engine with which a provider acts as one of the three parties of a job on secret shares.

It connects the party's worker to the two other members, and delegates all other tasks (docs/adr/secret-shares.md).
Their joint run of the job's plan is a *session*. Its messages (frames) bypass the node's queue, and nothing of it is
saved before the provider's claim. A result share is `unchecked` until the parties' final check has passed.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator
from heapq import nlargest

from cachetools import FIFOCache

from quorate.errors import InvalidField, WorldError
from quorate.execute.core_limit import NO_CORE_LIMIT, CoreLimit
from quorate.execute.engine import Engine, Execution, Glimpse, Task
from quorate.execute.parties.task import (
    RUNS_PLANS,
    CallParty,
    PartyEnded,
    PartyRound,
    PartyTask,
    PartyWorkers,
    RunParty,
)
from quorate.execute.parties.workers import JailedParties
from quorate.model.offer import Offer
from quorate.model.runs.trap import RunStatus
from quorate.model.serialization.codec import encode
from quorate.model.units import DIGEST_BYTES, NodeId
from quorate.mpc.failures import SENTENCES
from quorate.mpc.session import TICK_MS, SlotHeld, Worked
from quorate.node.node import Node
from quorate.node.plugins import LocalWorkers, ProviderPlugin
from quorate.node.ports import Ports
from quorate.products.shares.node.session import PartySession

log = logging.getLogger("quorate.node")

ENDED_MAX = 64
"""This many ended sessions still respond to a late peer, so that it need not wait for its timeout."""


def party_host(local: LocalWorkers, node: Node) -> PartyHost:
    return PartyHost(node, JailedParties(local.settings), local.cores)


class PartyHost(ProviderPlugin):
    """The plugin that lets a provider compute on shares."""

    def __init__(self, node: Node, workers: PartyWorkers, cores: CoreLimit = NO_CORE_LIMIT) -> None:
        self.workers = workers
        self._cores = cores
        self._node = node

    def wrap(self, engine: Engine, offer: Offer) -> Engine:
        return WithSessions(engine, self.workers, self._node.ports, offer, self._cores)

    def capabilities(self) -> tuple[str, ...]:
        return () if self.workers.lack else (RUNS_PLANS,)


class WithSessions:
    """An `Engine` that runs party tasks, at most one per slot of the offer, and passes other tasks to `others`."""

    def __init__(self, others: Engine, workers: PartyWorkers, ports: Ports, offer: Offer, cores: CoreLimit) -> None:
        self._others, self._workers, self._ports = others, workers, ports
        self._slots = asyncio.Semaphore(offer.slots)
        self._cores = cores
        self._memory = OfferedMemory(offer.slots, offer.memory_bytes_max)
        self._runs: dict[bytes, asyncio.Task[PartyEnded]] = {}
        self._sessions: dict[bytes, PartySession] = {}
        self._ended = FIFOCache[bytes, PartySession](ENDED_MAX)
        self._begun: set[bytes] = set()
        ports.transport.hear_frames(self._on_frame)

    async def start(self) -> None:
        await self._others.start()

    async def run(self, task: Task) -> Execution:
        if isinstance(task, PartyTask):
            return await self._session(task)
        return await self._memory.run_guest(self._others, task)

    def is_running(self, task_id: bytes) -> bool:
        return task_id in self._begun or self._others.is_running(task_id)

    def glimpse(self, task_id: bytes) -> Glimpse | None:
        return Glimpse() if task_id in self._begun else self._others.glimpse(task_id)

    async def cancel(self, task_id: bytes) -> bool:
        if task_id not in self._runs:
            return self._memory.cancel(task_id) or await self._others.cancel(task_id)
        if not self._runs[task_id].cancelling():  # a second cancel would interrupt the wait for its worker
            self._runs[task_id].cancel()
        await asyncio.wait([self._runs[task_id]])
        return True

    async def close(self) -> None:
        await asyncio.gather(*map(self.cancel, self._runs))
        await self._workers.close()
        await self._others.close()

    def _on_frame(self, sender: NodeId, frame: bytes) -> None:
        """Pass a frame to its session, or drop it if that has not begun here. Peers resend when they hear from us."""
        agreement = frame[:DIGEST_BYTES]
        if session := self._sessions.get(agreement) or self._ended.get(agreement):
            session.arrived(sender, frame)

    async def _session(self, task: PartyTask) -> Execution:
        if task.id in self._runs:
            raise InvalidField(
                "this provider is already running its part of a job on secret shares under this task id", field="id"
            )
        session = self._sessions[task.trio.agreement] = PartySession(
            task, self._ports.transport, self._ports.entropy.draw(32)
        )
        running = self._runs[task.id] = asyncio.create_task(self._take_part(task, session))
        try:
            while not running.done() and (session.state.slot == "held" or session.state.stage != "ended"):
                session.tick()
                await asyncio.wait([running], timeout=TICK_MS / 1000)
            if running.cancelled():
                return Execution(status=RunStatus.CANCELLED)
            return _execution(task, session, running.result() if running.done() else PartyEnded())
        finally:
            session.unchecked = b""
            session.step(Worked("worker"))  # notifies the peers, unless the session has already ended
            if not running.done():
                await self.cancel(task.id)
            self._forget(task)

    def _forget(self, task: PartyTask) -> None:
        del self._runs[task.id]
        self._begun.discard(task.id)
        self._ended[task.trio.agreement] = self._sessions.pop(task.trio.agreement)

    async def _take_part(self, task: PartyTask, session: PartySession) -> PartyEnded:
        if not await session.until(lambda: session.state.slot):
            return PartyEnded()
        # The core is acquired with the slot. All providers take slots in one order, so sessions cannot deadlock.
        async with self._slots, self._memory.for_party(task), self._cores.hold():
            session.step(SlotHeld())
            is_working = await session.until(lambda: session.state.stage == "working")
            if task.sent_bytes and not is_working:
                return PartyEnded()
            if not task.sent_bytes and is_working:
                session.begin_attempt()
            self._begun.add(task.id)
            try:
                async with asyncio.timeout(task.limits.run_ms / 1000), self._workers.worker(task) as ask:
                    return await (_run_attempts if task.sent_bytes else _without_rounds)(task, session, ask)
            except TimeoutError:
                session.step(Worked("stalled", session.awaited[0]) if session.awaited else Worked("worker"))
            except WorldError as error:
                log.error("party of %s failed: %s", task.id.hex()[:8], error)
                session.step(Worked("worker"))
            return PartyEnded()


async def _run_attempts(task: PartyTask, session: PartySession, ask: CallParty) -> PartyEnded:
    """Run the plan with the peers. An interrupted attempt is retried, but a failed check ends the session."""
    ended, now_s = PartyEnded(), asyncio.get_running_loop().time
    while await session.until(lambda: session.state.stage == "working"):
        began_s = now_s()
        reply = await ask(RunParty(task.module, task.trio.place, task.stdin, session.begin_attempt()))
        was_dropped = False
        while isinstance(reply, PartyRound):
            session.unchecked = reply.unchecked or session.unchecked
            answers = await session.exchange(reply.messages)
            reply, was_dropped = await ask(PartyRound(answers)), not answers
        ended = reply
        log.info("attempt of %s took %d ms", task.id.hex()[:8], 1000 * (now_s() - began_s))
        if not was_dropped:
            session.step(Worked("" if ended.opened else "check"))
    return ended


async def _without_rounds(task: PartyTask, session: PartySession, ask: CallParty) -> PartyEnded:
    """Run a plan that needs no communication, and so no masks. A peer can finish as soon as this party has reported
    that it is ready, so the party computes its share even if its own session never began."""
    ended = await ask(RunParty(task.module, task.trio.place, task.stdin, dict.fromkeys(task.trio.peers, bytes(32))))
    if not isinstance(ended, PartyEnded):
        raise WorldError(
            "in a job on secret shares, this provider's worker process began a round of communication that the job's "
            "plan does not contain",
            field="worker",
        )
    session.unchecked = ended.result
    session.step(Worked("" if ended.opened else "check"))
    return ended if session.nonces else PartyEnded()


def _execution(task: PartyTask, session: PartySession, ended: PartyEnded) -> Execution:
    record = session.record(bool(ended.opened), ended.out_of_range)
    if record.fault:
        detail = SENTENCES[ended.aborted] if ended.aborted else f"place {record.peer}"
        log.info("session of %s failed: %s, %s", task.id.hex()[:8], record.fault, detail)
    return Execution(
        status=RunStatus.SUCCESS if ended.opened else RunStatus.SESSION_FAILED,
        output=ended.result or session.unchecked,
        log=encode(record),
        opened=ended.opened,
        fuel_used=task.fuel if ended.opened else 0,
        memory_peak_bytes=ended.memory_peak_bytes,
        cpu_ms=ended.cpu_ms,
        in_bytes=len(task.stdin),
        layers=ended.layers,
    )


class OfferedMemory:
    """Divides the offer's memory between parties, which have separate slots, and all other guests.

    Each task counts at its memory limit. Other guests wait here only while a party holds or awaits memory.
    """

    def __init__(self, slots: int, slot_bytes: int) -> None:
        self._slots = slots
        self._bytes_max = slots * slot_bytes
        self._guests: list[int] = []
        self._party_bytes = 0
        self._waiting: dict[bytes, asyncio.Event] = {}
        self._freed = asyncio.Event()

    def _fits(self, *more: int) -> bool:
        """Return whether all tasks and `more` fit, assuming that the engine runs its largest guests at once."""
        used = self._party_bytes
        return not used or used + sum(nlargest(self._slots, (*self._guests, *more))) <= self._bytes_max

    def _wake(self) -> None:
        self._freed.set()
        if self._waiting:
            next(iter(self._waiting.values())).set()

    @contextlib.asynccontextmanager
    async def for_party(self, task: Task) -> AsyncIterator[None]:
        """Reserve memory for a party. It counts while it waits, so that later guests cannot starve it."""
        self._party_bytes += task.limits.memory_bytes
        try:
            while not self._fits():
                self._freed.clear()
                await self._freed.wait()
            yield
        finally:
            self._party_bytes -= task.limits.memory_bytes
            self._wake()

    async def run_guest(self, engine: Engine, task: Task) -> Execution:
        size = task.limits.memory_bytes
        if not self._fits(size) and not await self._await_memory(task):
            return Execution(status=RunStatus.CANCELLED)
        self._guests.append(size)
        try:
            return await engine.run(task)
        finally:
            self._guests.remove(size)
            self._wake()

    async def _await_memory(self, task: Task) -> bool:
        turn = self._waiting[task.id] = asyncio.Event()
        try:
            while task.id in self._waiting and not self._fits(task.limits.memory_bytes):
                turn.clear()
                await turn.wait()
            return task.id in self._waiting
        finally:
            self._waiting.pop(task.id, None)
            self._wake()

    def cancel(self, task_id: bytes) -> bool:
        """Cancel a guest that is waiting for memory, and return whether it was waiting."""
        if turn := self._waiting.pop(task_id, None):
            turn.set()
        return turn is not None
