"""The scheduler of a provider's slots, which preempts stoppable jobs. `market/slots.py` has the rules."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Mapping

from cachetools import LRUCache
from msgspec.structs import replace

from quorate.execute.arrays import Arrays
from quorate.execute.engine import Execution, Saves, Task
from quorate.execute.kinds import KINDS
from quorate.jobs.member.lease import LeaseState
from quorate.market.slot_forecast import FREE, UNKNOWN, Duration, ForecastJob, estimate_duration, forecast_starts
from quorate.market.slot_waits import keeps_waiting_members
from quorate.market.slots import SlotUser, free_for, moves
from quorate.model.buying import FIRM, Hold
from quorate.model.job import JobCore
from quorate.model.market.preemption import NOTICE_MS, STOPPED_UNSAVED, StopCause, Stopping
from quorate.model.market.slot_queue import SlotEstimate
from quorate.model.runs.trap import RunStatus
from quorate.model.units import Digest
from quorate.node.loop.timers import wait_for_event
from quorate.node.node import Node
from quorate.node.roles.provider.selling.user_turns import UserTurns
from quorate.privacy.tiers import tier_of
from quorate.verify.methods import method_of

POLL_S = 0.5
CANCELLED = Execution(status=RunStatus.CANCELLED)
RECENT_RUNS_MAX = 15
RECENT_PROGRAMS_MAX = 256
SLOT_GROUPS = {kind.word: kind.slot_group for kind in KINDS}
_NEW_JOB = b"new"
_Likeness = tuple[bytes, bytes, str, int]


class NoSlot(Exception):
    """The job gets no slot or loses it, and is not billed. The message is sent to the requester."""


def _takes_turns(core: JobCore) -> bool:
    """Return whether the job may be held back for the jobs of other users.

    An array already runs in short turns. Members of a job on secret shares must start together, and a job with a short
    transfer timeout, such as a contract call, cannot wait.
    """
    return core.elements == 1 and keeps_waiting_members(core.timeouts) and not tier_of(core).is_joint


def _get_likeness(core: JobCore) -> _Likeness:
    """Return what jobs share if they probably take equally long. A script is sealed, so only its runtime is known."""
    return core.requester, core.program.digest, core.program.entry, core.limits.run_ms


class SlotScheduler:
    """Assigns slots to jobs. `kept` returns the provider's active reservations. A *firm* job cannot be preempted.
    Each engine has slots of its own, unless a limit on the provider's `cores` makes them share."""

    def __init__(self, node: Node, arrays: Arrays, cores: int) -> None:
        self.kept: Callable[[], Mapping[bytes, Hold]] = dict
        self.reservation_of: Callable[[LeaseState], bytes] = lambda state: b""
        self._node, self._arrays = node, arrays
        self._turns = UserTurns(arrays.slots)
        self._jobs: dict[bytes, SlotUser] = {}
        self._waiting: dict[bytes, asyncio.Future[str | None]] = {}
        self._notices: dict[bytes, asyncio.Future[StopCause]] = {}
        self._is_polling = False
        self._shares_slots = 0 < cores <= arrays.slots
        self._job_cores: dict[bytes, JobCore] = {}
        self._started_ms: dict[bytes, int] = {}
        self._recent_ms = LRUCache[_Likeness, deque[int]](RECENT_PROGRAMS_MAX)

    def free_for(self, wanted: Hold) -> int:
        return free_for(
            self._arrays.slots, self.kept(), list(self._jobs.values()), wanted, self._node.ports.clock.now_ms()
        )

    def takes_stoppable(self) -> bool:
        """Return whether one more stoppable job could start, now or after the other stoppable jobs."""
        others = [job for job in self._jobs.values() if not job.is_stoppable]
        jobs, now_ms = [*others, SlotUser(b"", True, b"", 1, 0)], self._node.ports.clock.now_ms()
        return b"" in moves(self._arrays.slots, self.kept(), jobs, now_ms, drains=not self._node.drain.takes_work).start

    async def run(self, task: Task, state: LeaseState) -> Execution:
        """Run a lease's task like `Engine.run`, or raise NoSlot. A preempted run returns its last saved state."""
        return await self.run_job(task, state.job.core, lambda: self.reservation_of(state))

    async def run_job(self, task: Task, core: JobCore, reserved: Callable[[], bytes] = bytes) -> Execution:
        """Like `run`, without a lease. The owner's own jobs use this, so that they take no slot that was paid for."""
        self._job_cores[task.id] = core
        try:
            execution = await self._run_in_slot(task, core, reserved)
        finally:
            self._job_cores.pop(task.id, None)
            self._started_ms.pop(task.id, None)
        # A job that hides its use of resources must not disclose its length through the estimates for others.
        if execution.status is RunStatus.SUCCESS and core.elements == 1 and not tier_of(core).step_ms:
            self._recent_ms.setdefault(_get_likeness(core), deque(maxlen=RECENT_RUNS_MAX)).append(execution.wall_ms)
        return execution

    async def _run_in_slot(self, task: Task, core: JobCore, reserved: Callable[[], bytes]) -> Execution:
        key, kind = task.id, core.buy.hold.kind if core.buy else FIRM.kind
        reservation = (reserved() or b"over") if kind == "reserved" else b""
        job = SlotUser(key, kind == "stoppable", reservation, core.elements, core.run_ms_most, user=core.requester)
        try:
            if job.is_firm and not self.kept():
                self._begin(job, min(core.elements, self._arrays.slots))
                self._reschedule()
                if _takes_turns(core) and not await self._turns.enter(key, core.requester):
                    return CANCELLED
                return await self._arrays.run(task, job.run_ms)
            if not await self._wait_for_slots(job):
                return CANCELLED
            if job.is_firm:
                return await self._arrays.run(task, job.run_ms, self._jobs[key].slots)
            return await self._run_until_stopped(task, core)
        finally:
            for table in (self._jobs, self._waiting, self._notices):
                table.pop(key, None)
            self._turns.leave(key)
            self._reschedule()

    def cancel(self, key: bytes) -> None:
        """Cancel a waiting job, even if it was just granted a slot and has not resumed yet."""
        if self._turns.is_waiting(key):
            self._turns.leave(key)
        if key in self._waiting:
            self._end_wait(key, None)
            self._waiting[key] = asyncio.get_running_loop().create_future()
            self._end_wait(key, None)

    def _end_wait(self, key: bytes, refusal: str | None) -> None:
        if (waiting := self._waiting.get(key)) is not None and not waiting.done():
            waiting.set_result(refusal)

    def _begin(self, job: SlotUser, slots: int) -> None:
        self._jobs[job.key] = job._replace(slots=slots, began_ms=self._node.ports.clock.now_ms())

    async def _wait_for_slots(self, job: SlotUser) -> bool:
        loop = asyncio.get_running_loop()
        self._jobs[job.key], self._waiting[job.key] = job, loop.create_future()
        if not job.is_firm:
            self._notices[job.key] = loop.create_future()
        self._reschedule()
        if not self._is_polling:
            self._is_polling = True
            self._node.spawn(self._poll())
        await self._waiting[job.key]
        refusal = self._waiting.pop(job.key).result()
        if refusal:
            raise NoSlot(refusal)
        return refusal is not None

    async def _poll(self) -> None:
        """Reschedule periodically, because reservations begin and end over time, and the node may be drained."""
        while self._waiting or self._notices:
            await asyncio.sleep(POLL_S)
            self._reschedule()
        self._is_polling = False

    def _reschedule(self) -> None:
        if not self._waiting and not self._notices:
            return  # only firm jobs are running, and the worker pool queues them
        node = self._node
        jobs, now_ms = list(self._jobs.values()), node.ports.clock.now_ms()
        found = moves(self._arrays.slots, self.kept(), jobs, now_ms, drains=not node.drain.takes_work)
        for key, slots in found.start.items():
            self._begin(self._jobs[key], slots)
            self._end_wait(key, "")
        for key, refusal in found.refuse.items():
            self._end_wait(key, refusal)
        for key, cause in found.stop.items():
            self._jobs[key] = self._jobs[key]._replace(has_notice=True)
            self._notices[key].set_result(cause)

    async def _run_until_stopped(self, task: Task, core: JobCore) -> Execution:
        key, saves, saved = task.id, Saves(), asyncio.Event()
        stopper = asyncio.create_task(self._stop(key, core, saves, saved))
        if method_of(core.proof).places == 1:  # with several providers, resuming from another's save copies its vote
            task = replace(task, saves=saves)
        try:
            execution = await self._arrays.run(task, core.run_ms_most, self._jobs[key].slots)
        finally:
            stopper.cancel()
        if execution.status is not RunStatus.CANCELLED or not saves.has_notice:
            return execution
        if (last := saves.last) is None:
            raise NoSlot(STOPPED_UNSAVED)
        kept = {name: getattr(last, name) for name in ("fuel_used", "output", "log", "files")}
        return replace(execution, status=RunStatus.STOPPED, **kept)

    async def _stop(self, key: bytes, core: JobCore, saves: Saves, saved: asyncio.Event) -> None:
        notice = Stopping(agreement=Digest(key), cause=await asyncio.shield(self._notices[key]), notice_ms=NOTICE_MS)
        self._node.send(core.node, notice)
        saves.on_save = saved.set
        saves.give_notice()
        if self._arrays.is_running(key):
            await wait_for_event(saved, NOTICE_MS)
        await self._arrays.cancel(key)

    # Estimates, which are only shown to users

    def note_start(self, key: bytes) -> None:
        """Record that the engine has just started the job."""
        if key in self._job_cores:
            self._started_ms[key] = self._node.ports.clock.now_ms()

    def estimate_waits(self) -> dict[bytes, SlotEstimate]:
        """Return the estimate for each job that waits for a slot, by its key."""
        starts = self._forecast()
        waits = {key: starts.get(key, UNKNOWN) for key in self._jobs if not self._arrays.is_running(key)}
        return {key: wait for key, wait in waits.items() if wait != FREE}

    def estimate_new_job(self, kind: str, user: bytes | None) -> SlotEstimate:
        """Return the estimate for one more firm job with a program of this `kind`. `user` is None for a new user."""
        if self.kept():
            jobs = [*self._jobs.values(), SlotUser(_NEW_JOB, False, b"", 1, 0)]
            found = moves(self._arrays.slots, self.kept(), jobs, self._node.ports.clock.now_ms(), drains=False)
            return FREE if _NEW_JOB in found.start else UNKNOWN
        job = ForecastJob(_NEW_JOB, user or _NEW_JOB, self._name_engine(kind), Duration(1, is_limit=False))
        return self._forecast(job).get(_NEW_JOB, UNKNOWN)

    def _forecast(self, new: ForecastJob | None = None) -> dict[bytes, SlotEstimate]:
        """Predict the starts of all jobs but those that wait for a reservation or for spare slots."""
        queues = {user: [self._describe(key, user) for key in keys] for user, keys in self._turns.list_queues().items()}
        queued = {job.key for jobs in queues.values() for job in jobs}
        users = {key: self._jobs[key].user for key in self._turns.list_entered()}
        others = (key for key, job in self._jobs.items() if job.slots and key not in users and key not in queued)
        keys = sorted((*users, *others), key=lambda key: not self._arrays.is_running(key))
        if new and new.user:
            queues.setdefault(new.user, []).append(new)
        return forecast_starts(self._arrays.slots, [self._describe(key, users.get(key)) for key in keys], queues)

    def _describe(self, key: bytes, user: bytes | None) -> ForecastJob:
        job = self._jobs[key]
        core = self._job_cores[key]
        elapsed_ms = 0
        if self._arrays.is_running(key):
            elapsed_ms = self._node.ports.clock.now_ms() - self._started_ms.get(key, job.began_ms)
        duration = estimate_duration(self._recent_ms.get(_get_likeness(core), ()), elapsed_ms, job.run_ms)
        if job.elements > 1:  # an array runs in short turns, and lets other jobs in between them
            duration = Duration(0, is_limit=False)
        elif job.is_stoppable and duration.ms > NOTICE_MS:  # a firm job would preempt it
            duration = Duration(NOTICE_MS, is_limit=False)
        return ForecastJob(key, user, self._name_engine(core.program.kind), duration)

    def _name_engine(self, kind: str) -> str:
        return "" if self._shares_slots else SLOT_GROUPS.get(kind, "")
