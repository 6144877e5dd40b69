"""How a run keeps to the limits of a cluster. The queue is simulated, with the messages of Slurm's programs."""

import asyncio
import pickle
import subprocess
from pathlib import Path
from types import SimpleNamespace

import msgspec
import pytest
from msgspec.structs import replace

from quorate.errors import InvalidField, WorldError
from quorate.execute.engine import Execution
from quorate.execute.native.own_tasks import make_processor_task
from quorate.execute.native.store import NativeStore
from quorate.execute.slurm import commands, engine, worker
from quorate.execute.slurm.cluster import Cluster
from quorate.model.runs.trap import RunStatus

pytestmark = pytest.mark.slow

TASK = make_processor_task()
FAILED = "sbatch: error: Batch job submission failed: "
POLICY = f"{FAILED}Job violates accounting/QOS policy (job submit limit, user's size and/or time limits)"
USER_LIMIT = f"sbatch: error: AssocMaxSubmitJobLimit\n{POLICY}"
RETRYING = "sbatch: error: Slurm temporarily unable to accept job, sleeping and retrying\n"
CLUSTER_LIMIT = f"{RETRYING}{FAILED}Resource temporarily unavailable"
TIMED_OUT = f"{FAILED}Socket timed out on send/recv operation"


class Queue:
    """At each listing, the oldest `ends_per_query` jobs write their results. They leave the queue at the next one."""

    def __init__(self, spool):
        self.spool = spool
        self.array_max = 1000
        self.queued_max = 1000
        self.rejection = USER_LIMIT
        self.foreign_jobs = 0
        self.ends_per_query = 10
        self.lost_responses = []
        """For each response that will be lost, whether its array is accepted."""
        self.queued = []
        self.accepted = []
        self.calls = []
        self.notes = []

    def call(self, words, **options):
        self.calls.append(words)
        named = dict(word.split("=", 1) for word in words if "=" in word)
        printed, error = self._submit(named) if words[0] == "sbatch" else (self._list(named), "")
        return subprocess.CompletedProcess(words, int(bool(error)), printed.encode(), error.encode())

    def _submit(self, named):
        count = int(named["--array"].removeprefix("0-").partition("%")[0]) + 1
        if count > self.array_max:
            return "", f"{FAILED}Invalid job array specification"
        if count + len(self.queued) + self.foreign_jobs > self.queued_max:
            return "", self.rejection
        if not self.lost_responses or self.lost_responses[0]:
            self.accepted.append(SimpleNamespace(count=count, array=named["--array"], beside=len(self.queued)))
            self.queued += [Path(named["--chdir"], str(index)) for index in range(count)]
        if self.lost_responses:
            self.lost_responses.pop(0)
            return "", TIMED_OUT
        return f"{len(self.accepted)};north\n", ""

    def _list(self, named):
        if "--name" not in named:
            return "CLUSTER: north\n" + "99\n" * (self.foreign_jobs + len(self.queued))
        self.foreign_jobs = max(0, self.foreign_jobs - 1)
        self.queued = [place for place in self.queued if not place.with_suffix(".result").exists()]
        for place in self.queued[: self.ends_per_query]:
            task = pickle.loads((place.parent / worker.BATCH).read_bytes()).tasks[int(place.name)]
            result = worker.NodeResult(Execution(status=RunStatus.SUCCESS, output=task.stdin), "tracer")
            place.with_suffix(".result").write_bytes(msgspec.msgpack.encode(result))
        return "CLUSTER: north\n" + "".join(f"{place.name}|7|RUNNING|None|{place.parent}\n" for place in self.queued)

    async def run(self, count, options=""):
        """Run so many tasks, and check that each was accepted once and got its own result."""
        cluster = Cluster(commands.parse_options(options), "on-1", self.spool, lambda _, line: self.notes.append(line))
        scripts = engine.SlurmScripts(NativeStore(), cluster)
        inputs = [b"%d" % number for number in range(count)]
        try:
            steps = (scripts._run_step(replace(TASK, stdin=one)) for one in inputs)
            ends = await asyncio.wait_for(asyncio.gather(*steps), 120)
        finally:
            await scripts.close()
        assert [one.output for one in ends] == inputs
        assert sum(one.count for one in self.accepted) == count


@pytest.fixture
def queue(tmp_path, monkeypatch):
    fake = Queue(tmp_path / "spool")
    monkeypatch.setattr(commands, "subprocess", SimpleNamespace(**vars(subprocess) | {"run": fake.call}))
    monkeypatch.setattr(engine, "POLL_S_MAX", 0)
    monkeypatch.setattr(engine, "POLLS_PER_QUERY", 2)
    monkeypatch.setattr(engine.SlurmScripts, "_load_starter", lambda *_: asyncio.sleep(0))
    return fake


@pytest.mark.parametrize(("array_max", "count", "arrays"), [(5, 5, 1), (5, 6, 2), (1, 3, 3), (100, 250, 5)])
async def test_an_array_that_is_too_large_is_queued_at_once_in_parts(queue, array_max, count, arrays):
    queue.array_max = array_max
    queue.ends_per_query = count
    await queue.run(count)
    assert len(queue.accepted) == arrays
    assert queue.accepted[-1].beside + queue.accepted[-1].count == count
    assert len(queue.notes) == 1


@pytest.mark.parametrize(
    ("rejection", "limit"),
    [
        (USER_LIMIT, "AssocMaxSubmitJobLimit"),
        (f"sbatch: error: QOSMaxSubmitJobPerUserLimit\n{POLICY}", "QOSMaxSubmitJobPerUserLimit"),
        (f"sbatch: error: AssocGrpSubmitJobsLimit\n{POLICY}", "AssocGrpSubmitJobsLimit"),
        (CLUSTER_LIMIT, "MaxJobCount"),
    ],
)
async def test_a_limited_queue_is_refilled_before_it_is_empty(queue, rejection, limit):
    queue.rejection = rejection
    queue.queued_max = 40
    await queue.run(100)
    assert all(one.beside for one in queue.accepted[1:])
    assert len(queue.accepted) < 25
    assert sum(limit in line for line in queue.notes) == 1


async def test_a_limit_that_other_jobs_fill_is_awaited(queue):
    queue.queued_max = 2
    queue.foreign_jobs = 9
    await queue.run(3)
    assert queue.notes[0] == "the queue is full (AssocMaxSubmitJobLimit), so jobs are submitted as others end"


@pytest.mark.parametrize(
    ("settings", "words"),
    [
        ({"queued_max": 0}, "AssocMaxSubmitJobLimit .* another --account"),
        ({"array_max": 0}, "Invalid job array specification"),
        ({"queued_max": 0, "foreign_jobs": 9, "rejection": f"QOSMaxWallDurationPerJobLimit\n{POLICY}"}, "MaxWall"),
    ],
)
async def test_a_rejection_that_waiting_cannot_cure_stops_and_leaves_no_job_to_wait_for(queue, settings, words):
    vars(queue).update(settings)
    with pytest.raises(WorldError, match=words):
        await queue.run(4)
    assert len(queue.calls) <= 4
    assert not queue.notes
    assert not list(queue.spool.iterdir())


@pytest.mark.parametrize("is_accepted", [True, False])
async def test_after_a_timeout_only_jobs_that_never_appear_are_submitted_again(queue, monkeypatch, is_accepted):
    monkeypatch.setattr(engine, "LATE_JOB_S", 0.2)
    queue.lost_responses = [is_accepted]
    queue.ends_per_query = 1
    await queue.run(4)
    assert sum(words[0] == "sbatch" for words in queue.calls) == (1 if is_accepted else 2)


async def test_endless_timeouts_stop_the_run(queue, monkeypatch):
    monkeypatch.setattr(engine, "LATE_JOB_S", 0)
    queue.lost_responses = [False] * (engine.TIMEOUTS_MAX + 1)
    with pytest.raises(WorldError):
        await queue.run(1)


async def test_an_array_that_appears_late_is_not_submitted_again(queue, monkeypatch):
    queue.lost_responses = [True]
    listing = queue._list
    monkeypatch.setattr(queue, "_list", lambda named: listing(named) if len(queue.calls) > 5 else "")
    await queue.run(2)


async def test_a_throttle_holds_over_all_arrays_and_runs(queue):
    queue.array_max = 5
    queue.ends_per_query = 2
    await queue.run(12, "--array=%2")
    assert [(one.array, one.beside) for one in queue.accepted] == [("0-2%2", 0)] * 4
    assert queue.queued, "the last jobs have delivered their results, but are still listed"
    queue.accepted.clear()
    queue.spool = queue.spool.with_name("other")
    await queue.run(1, "-a %2")
    assert queue.accepted[0].beside == 0


@pytest.mark.parametrize("text", ["-M north", "-Mnorth", "--clusters=north", "--cluster north", ""])
async def test_all_programs_ask_the_chosen_cluster(queue, monkeypatch, text):
    monkeypatch.setenv("SBATCH_CLUSTERS", "south" if text else "north")
    queue.queued_max = queue.foreign_jobs = 1
    await queue.run(1, f"-p long {text}")
    commands.cancel_jobs("on-1", commands.parse_options(text).clusters)
    commands.recall_state("7_0", "on-1", commands.parse_options(text).clusters)
    assert {words[0] for words in queue.calls} == {"sbatch", "squeue", "scancel", "sacct"}
    assert all("--clusters=north" in words for words in queue.calls)


async def test_a_misspelt_cluster_stops_a_throttled_run(queue, monkeypatch):
    unknown = subprocess.CompletedProcess([], 1, b"", b"squeue: error: No cluster 'nroth' known")
    monkeypatch.setattr(commands.subprocess, "run", lambda *_, **__: unknown)
    with pytest.raises(WorldError, match="nroth"):
        await queue.run(1, "-M nroth --array=%2")


@pytest.mark.parametrize("text", ["--array=1-9%2", "--array=%0", "-a", "-M", "-HMnorth", "-vJmine"])
def test_an_array_of_the_user_or_a_hidden_option_is_refused(text):
    with pytest.raises(InvalidField):
        commands.parse_options(text)


def test_other_options_reach_sbatch_unchanged():
    others = ("-A", "lab", "--account=a", "-pMain", "-c", "4", "--cluster-constraint=x", "--comment", "a b")
    text = "-A lab --account=a -pMain -M north,south -c 4 --cluster-constraint=x -a%3 --comment 'a b'"
    assert commands.parse_options(text) == (others, "north,south", "%3")
