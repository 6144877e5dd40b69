"""An engine that prepares packages on this machine, and has Slurm run each sandbox.

Tasks that arrive together become one job array, or several if Slurm's limits require it. The limits are inferred from
Slurm's rejections, because they have many sources, which a user often cannot read.

The spool directory has a subdirectory for each array. For each task, a symlink named after the task's digest points to
its array element. A later process can therefore find the jobs and results of one that was killed.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import pickle
import shutil
import sys
import tempfile
import time
from collections import Counter
from dataclasses import dataclass
from pathlib import Path

import msgspec

from quorate.crypto.digests import digest
from quorate.errors import WorldError
from quorate.execute.engine import Execution, Glimpse, Task
from quorate.execute.native.editions import require_edition
from quorate.execute.native.engine import NativeScripts
from quorate.execute.native.store import NativeStore
from quorate.execute.slurm import commands, worker
from quorate.execute.slurm.cluster import Cluster
from quorate.execute.slurm.commands import ARRAY_LIMIT, CLUSTER_LIMIT, ENDS, JobState, LimitReached, NoResponse
from quorate.files.file_formatting import plural, printable, some
from quorate.files.user_cache import cache_folder
from quorate.model.runs.step_array import ELEMENTS_MAX
from quorate.model.runs.trap import RunStatus
from quorate.model.units import MIB

WORKER_MIB = 512
"""The memory that a job needs in addition to its script's."""
POLL_S = 0.2
POLLS_PER_QUERY = 10
POLL_S_MAX = 3
"""The longest poll interval. With it, Slurm's controller is queried only twice a minute."""
REPORT_S = 30
_NEVER_STARTED = "left the queue before it started, as a cancelled one does"
LATE_FILE_S = 90
"""How long to wait for a result file. An NFS client may cache for a minute that a file was missing."""
LATE_JOB_S = 90
"""How long to wait for an array to appear, because a busy controller may accept it after sbatch has timed out."""
TIMEOUTS_MAX = 10
"""The limit on consecutive sbatch timeouts. If the command is then repeated, it adopts the jobs that Slurm accepted."""
WINDOW_S_MAX = 300
"""How long an inferred queue limit stays valid at most, because other jobs enter and leave the queue."""


@dataclass
class _Job:
    """A task that a caller is waiting for. `place` is DIRECTORY/INDEX of its array element, once submitted."""

    task: Task
    link: Path  # a symbolic link to `place`, by which a later process finds the job
    end: asyncio.Future[Execution]
    place: Path | None = None
    is_adopted: bool = False  # submitted by an earlier process or a timed-out sbatch, and not yet seen queued
    seen: JobState | None = None  # the last state that Slurm listed
    ended_at: float = 0.0  # the monotonic time at which its end was first seen, or 0


class SlurmScripts(NativeScripts):
    def __init__(self, store: NativeStore, cluster: Cluster) -> None:
        super().__init__(store, ELEMENTS_MAX)
        self._cluster = cluster
        self._jobs: list[_Job] = []
        self._polling: asyncio.Task[None] | None = None
        self._last_report = ("", time.monotonic())
        self._began = time.monotonic()
        self._array_max = ELEMENTS_MAX
        self._limit = "throttle" if cluster.options.throttle else ""
        """The name of the limit, if any, that requires querying the queue before each submission."""
        self._window = ELEMENTS_MAX
        """The maximum number of this run's jobs that fit into the queue. It is valid until `_window_ends_at`."""
        self._window_ends_at = 0.0
        self._paused_until = 0.0
        self._timeouts = 0

    async def close(self) -> None:
        """Stop waiting. The Slurm jobs keep running, so that their work is not lost."""
        await super().close()
        if self._polling:
            self._polling.cancel()
            await asyncio.wait([self._polling])

    async def _run_step(self, task: Task) -> Execution:
        await self._load_starter(require_edition(task.entry))
        job = _Job(task, self._cluster.spool / _identify(task), asyncio.get_running_loop().create_future())
        if job.link.is_symlink():
            job.place = self._cluster.spool / job.link.readlink()
            job.is_adopted = True
        self._jobs.append(job)
        if self._polling is None or self._polling.done():
            self._polling = asyncio.create_task(self._poll())
        try:
            return await job.end
        finally:
            self._jobs.remove(job)
            self.glimpses.pop(task.id, None)

    def _list_waiting(self) -> list[_Job]:
        return [job for job in self._jobs if not job.end.done()]

    def _list_unsubmitted(self) -> list[_Job]:
        return [job for job in self._list_waiting() if not job.place]

    async def _poll(self) -> None:
        began = time.monotonic()
        count = 0
        try:
            while before := len(self._list_waiting()):
                await asyncio.sleep(min(POLL_S_MAX, POLL_S + (time.monotonic() - began) / 200))
                is_settled = len(self._list_waiting()) <= before  # no further tasks are arriving
                if time.monotonic() > self._paused_until:  # unpause first, so the query reveals a lost array
                    self._paused_until = 0.0
                states = await self._query() if count % POLLS_PER_QUERY == 0 and (count or self._limit) else None
                count += 1
                for job in self._list_waiting():
                    self._check(job, states)
                if is_settled and not (self._limit and states is None):
                    await self._fill_queue(states)
        except Exception as error:  # otherwise the callers would wait forever
            for job in self._list_waiting():
                job.end.set_exception(error)

    async def _fill_queue(self, states: dict[tuple[str, int], JobState] | None) -> None:
        """Submit as many of the waiting tasks as the known limits allow."""
        if time.monotonic() > self._window_ends_at:
            self._window = ELEMENTS_MAX
        if states is None:
            queued = sum(job.place is not None for job in self._list_waiting())
        else:  # a job whose result has arrived may still be in the queue
            queued = sum(one.state not in ENDS for one in states.values())
        arrays: dict[str, int] = {}
        count_max = ELEMENTS_MAX
        earlier_limit = self._limit
        while jobs := self._choose_batch(queued)[:count_max]:
            try:
                arrays[await self._submit(jobs)] = len(jobs)
                queued += len(jobs)
                self._timeouts = 0
            except LimitReached as error:
                await self._learn_limit(error, len(jobs), queued)
                count_max = len(jobs) // 2
            except NoResponse as error:
                self._timeouts += 1
                if self._timeouts > TIMEOUTS_MAX:
                    raise
                self._cluster.progress("slurm", f"{error.message}; looking for the jobs before submitting them again")
                self._paused_until = time.monotonic() + LATE_JOB_S
                for job in jobs:
                    job.is_adopted = True
        if self._limit != earlier_limit:
            self._cluster.progress("slurm", f"the queue is full ({self._limit}), so jobs are submitted as others end")
        if total := sum(arrays.values()):
            line = f"submitted as {'jobs' if len(arrays) > 1 else 'job'} {some([*arrays])}"
            self._cluster.progress("slurm", line + (f", with {total:,} elements" if total > 1 else ""))

    def _choose_batch(self, queued: int) -> list[_Job]:
        """Return the tasks of the next array, or none while it must wait."""
        # Slurm applies a throttle to each array, so it holds for the run only if one array is queued at a time.
        if self._paused_until or (queued and self._cluster.options.throttle):
            return []
        jobs = self._list_unsubmitted()
        room = self._window - queued
        if room < min(len(jobs), self._window / 4):  # many small arrays would overload the controller
            return []
        return jobs[: min(room, self._array_max)]

    async def _submit(self, jobs: list[_Job]) -> str:
        """Submit the jobs as one array, and return its id. After NoResponse they still count as submitted."""
        cluster = self._cluster
        cluster.spool.mkdir(mode=0o700, exist_ok=True)
        folder = Path(tempfile.mkdtemp(prefix="array-", dir=cluster.spool))
        variables = {"XDG_CACHE_HOME": str(cache_folder().parent), "QUORATE_RUNTIMES": str(self.store.folder.parent)}
        tasks = [job.task for job in jobs]
        (folder / worker.BATCH).write_bytes(pickle.dumps(worker.Batch(tasks, variables, cluster.needs_walls)))
        for index, job in enumerate(jobs):  # link before sbatch, so that a crash cannot lose a job
            job.place = folder / str(index)
            job.link.unlink(missing_ok=True)
            job.link.symlink_to(job.place.relative_to(cluster.spool))
        memory_mib = max(task.limits.memory_bytes for task in tasks) // MIB + WORKER_MIB
        options = commands.add_resources(cluster.options, max(task.limits.cpu_cores for task in tasks), memory_mib)
        command = (sys.executable, "-P", "-m", worker.__name__, str(folder))
        try:
            return await asyncio.to_thread(commands.submit_array, command, folder, len(jobs), cluster.name, options)
        except WorldError as error:
            if not isinstance(error, NoResponse):
                for job in jobs:
                    job.place = None
                    job.link.unlink(missing_ok=True)
                shutil.rmtree(folder)
            raise

    async def _learn_limit(self, error: LimitReached, count: int, queued: int) -> None:
        """Record that Slurm has rejected `count` more jobs. Re-raise `error` if waiting cannot help."""
        if error.limit == ARRAY_LIMIT:
            if count == 1:
                raise error
            self._array_max = count // 2
            return
        # The limit may be 0, unless Slurm has accepted a job of this run (`sandboxes` is filled when one ends), or
        # other jobs explain the rejection.
        may_be_zero = count == 1 and not (queued or self._cluster.sandboxes or error.limit == CLUSTER_LIMIT)
        if may_be_zero and not await asyncio.to_thread(commands.has_queued_jobs, self._cluster.options.clusters):
            raise error
        self._limit = error.limit
        self._window = queued + count - 1
        self._window_ends_at = time.monotonic() + min(WINDOW_S_MAX, (time.monotonic() - self._began) / 2)

    async def _query(self) -> dict[tuple[str, int], JobState] | None:
        """Return the states of the jobs, or None while the controller is down. The jobs keep running then."""
        try:
            states = await asyncio.to_thread(commands.list_jobs, self._cluster.name, self._cluster.options.clusters)
        except WorldError as error:
            if not (self._cluster.sandboxes or self._window_ends_at or any(job.place for job in self._jobs)):
                raise  # Slurm has never responded, so an option such as -M may be wrong
            self._report(f"{error.message}; still waiting")
            return None
        active = (one for one in states.values() if one.state not in ENDS)
        counts = Counter(one.state.lower() + (f" ({one.reason})" if one.reason != "None" else "") for one in active)
        if self._limit:
            counts.update(f"waiting for room in the queue ({self._limit})" for _ in self._list_unsubmitted())
        self._report(", ".join(f"{plural(count, 'job')} {text}" for text, count in sorted(counts.items())))
        return states

    def _report(self, line: str) -> None:
        if line and line != self._last_report[0] and time.monotonic() > self._last_report[1] + REPORT_S:
            self._last_report = (line, time.monotonic())
            self._cluster.progress("slurm", line)

    def _check(self, job: _Job, states: dict[tuple[str, int], JobState] | None) -> None:
        if not job.place:
            return
        result = None
        with contextlib.suppress(FileNotFoundError):
            result = msgspec.msgpack.decode(job.place.with_suffix(".result").read_bytes(), type=worker.NodeResult)
        with contextlib.suppress(OSError, msgspec.MsgspecError):
            seen = job.place.with_suffix(".glimpse").read_bytes()
            self.glimpses[job.task.id] = msgspec.msgpack.decode(seen, type=Glimpse)
        # Slurm signals all processes of a job that it stops, so a death by signal may not be the script's own result.
        if result and not result.done.failure and result.done.exit_code < 128:
            self._deliver(job, job.place, result)
        elif states is not None:
            self._track_job(job, job.place, states.get((job.place.parent.name, int(job.place.name))), result)

    def _track_job(self, job: _Job, place: Path, listed: JobState | None, result: worker.NodeResult | None) -> None:
        """Track a job without a reliable result. Its end must be seen twice, because Slurm may still requeue it."""
        earlier, job.seen = job.seen, listed or job.seen
        if listed and listed.state not in ENDS:
            if earlier and earlier.state != listed.state == "PENDING":
                self._cluster.progress("slurm", f"job {listed.job} was requeued ({listed.reason}), and starts again")
            job.ended_at = 0.0
            job.is_adopted = False
        elif job.is_adopted:  # it failed before this command started, or was never accepted: resubmit it
            if not self._paused_until:
                job.place = job.seen = None
                job.is_adopted = False
        elif not job.ended_at:
            job.ended_at = time.monotonic()
        else:
            state = listed.state if listed else ""
            if job.seen and not listed:
                state = commands.recall_state(job.seen.job, self._cluster.name, self._cluster.options.clusters)
            # Slurm keeps no record of an element that is cancelled while pending. listdir refreshes the NFS cache.
            if not (state or result) and f"{place.name}.log" not in os.listdir(place.parent):
                state = _NEVER_STARTED
            may_be_complete = state in ("COMPLETED", "")
            if result and may_be_complete:
                self._deliver(job, place, result)
            elif not may_be_complete or time.monotonic() > job.ended_at + LATE_FILE_S:
                job.link.unlink(missing_ok=True)
                job.end.set_exception(_make_job_error(job.seen, state, place))

    def _deliver(self, job: _Job, place: Path, result: worker.NodeResult) -> None:
        self._cluster.sandboxes.add(result.sandbox)
        if result.processor and result.processor.status is RunStatus.SUCCESS:
            self._cluster.processors.append(result.processor)
        if result.done.status is not RunStatus.SUCCESS:  # do not reuse a failure: higher limits may fix it
            job.link.unlink(missing_ok=True)
        if job.task.result_folder and place.with_suffix(".files").exists():
            shutil.copytree(place.with_suffix(".files"), job.task.result_folder, dirs_exist_ok=True)
        job.end.set_result(result.done)


def _identify(task: Task) -> str:
    """Return a digest of all that determines a successful result. `is_observed` tells a first run from its rerun."""
    large = [(file.path, file.size_bytes, file.modified_ns) for file in task.local_files]
    limits = (task.limits.memory_bytes, task.limits.cpu_cores, task.limits.disk_bytes)
    given = (task.digest, task.entry, task.args, task.stdin, task.workspace, large, limits, task.is_observed)
    return digest("slurm task", msgspec.msgpack.encode(given)).hex()


def _make_job_error(seen: JobState | None, state: str, place: Path) -> WorldError:
    message = f"Slurm's job {seen.job}" if seen else "Slurm's job"
    message += f" ended as {state}" if state in ENDS else f" {state or 'has ended'}"
    message += f" ({seen.reason})" if seen and seen.state == state and seen.reason != "None" else ""
    change = ENDS.get(state, "")
    try:
        last_line = place.with_suffix(".log").read_text(errors="replace").strip().rpartition("\n")[2]
        message += f": {printable(last_line[:300])}" if last_line else ""
    except OSError:
        if state in ("FAILED", "COMPLETED", ""):
            change = f"check that the compute nodes can write to {os.path.dirname(place.parent)}"
    return WorldError(message, fix=f"{change and f'{change}, and '}repeat the command; only what is missing runs again")
