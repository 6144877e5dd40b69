"""Which result of a Slurm job counts, and what Slurm's programs are asked. Those programs are simulated."""

import asyncio
import os
import pickle
import subprocess
from pathlib import Path
from types import SimpleNamespace

import msgspec
import pytest
from msgspec.structs import replace

from quorate.errors import InvalidField, WorldError
from quorate.execute import landlock
from quorate.execute.engine import Execution, Limits
from quorate.execute.native.editions import NEWEST_EDITION
from quorate.execute.native.own_tasks import make_own_task
from quorate.execute.native.store import NativeStore
from quorate.execute.sandbox.backend import TRACER, VARIABLE
from quorate.execute.slurm import commands, engine, worker
from quorate.execute.slurm.cluster import Cluster
from quorate.model.locks.environment_lock import EnvironmentLock
from quorate.model.runs.large_files import LocalFile
from quorate.model.runs.trap import RunStatus
from quorate.model.runs.workspace import NO_WORKSPACE, RunFile

TASK = make_own_task(
    NEWEST_EDITION.entry(), EnvironmentLock(conda=(), wheels=()), (RunFile("a.py", b""),), (), Limits()
)
SUCCESS = Execution(status=RunStatus.SUCCESS, output=b"42")
KILLED = Execution(status=RunStatus.NONZERO_EXIT, exit_code=137)


class Slurm:
    """Each job leaves `result` at once. `squeue` shows `states` in turn, and repeats the last one."""

    def __init__(self, spool):
        self.cluster = Cluster(commands.Options(), "on-1", spool, lambda label, line: None, needs_walls=True)
        self.result = SUCCESS
        self.states = ["COMPLETED"]
        self.arrays = []
        self.calls = []

    def call(self, words, env, **options):
        self.calls.append((words, env))
        printed = ""
        if words[0] == "sbatch":
            self.arrays.append(Path(next(word for word in words if word.startswith("--chdir=")).partition("=")[2]))
            self.leave_result()
            printed = "7\n"
        elif words[0] == "squeue":
            state = self.states.pop(0) if self.states[1:] else self.states[0]
            if state == "down":
                return subprocess.CompletedProcess(words, 1, b"", b"")
            printed = f"0|7|{state}|None|{self.arrays[-1]}\n" if state else ""
        return subprocess.CompletedProcess(words, 0, printed.encode(), b"")

    def leave_result(self):
        if self.result:
            (self.arrays[-1] / "0.result").write_bytes(msgspec.msgpack.encode(worker.NodeResult(self.result, TRACER)))

    async def run(self, task=TASK):
        scripts = engine.SlurmScripts(NativeStore(), self.cluster)
        try:
            return await asyncio.wait_for(scripts._run_step(task), 60)
        finally:
            await scripts.close()


@pytest.fixture
def slurm(tmp_path, monkeypatch):
    fake = Slurm(tmp_path / "spool")
    monkeypatch.setattr(commands, "subprocess", SimpleNamespace(**vars(subprocess) | {"run": fake.call}))
    monkeypatch.setattr(engine, "POLL_S_MAX", 0)
    monkeypatch.setattr(engine.SlurmScripts, "_load_starter", lambda *_: asyncio.sleep(0))
    return fake


async def test_a_repeated_command_takes_the_result_and_the_files_of_its_earlier_job(slurm, tmp_path):
    await slurm.run()
    (slurm.arrays[0] / "0.files/large").mkdir(parents=True)
    assert await slurm.run(replace(TASK, result_folder=str(tmp_path / "out"))) == SUCCESS
    assert (tmp_path / "out/large").exists()
    assert slurm.cluster.sandboxes == {TRACER}
    assert slurm.cluster.spool.stat().st_mode & 0o077 == 0


async def test_a_changed_task_never_takes_the_result_of_another(slurm):
    large = LocalFile("scan.tif", "scan.tif", 1, 1)
    changes = [
        {},
        {"digest": bytes(32)},
        {"args": ("2",)},
        {"stdin": b"2"},
        {"workspace": NO_WORKSPACE},
        {"is_observed": True},
        *({"limits": Limits(**{name: 2**20})} for name in ("memory_bytes", "cpu_cores", "disk_bytes")),
        *({"local_files": (one,)} for one in (large, large._replace(size_bytes=2), large._replace(modified_ns=2))),
    ]
    for count, change in enumerate(changes, 1):
        await slurm.run(replace(TASK, **change))
        assert len(slurm.arrays) == count, change


async def test_a_failed_script_runs_again(slurm):
    slurm.result = replace(KILLED, exit_code=1)
    await slurm.run()
    slurm.result = SUCCESS
    assert await slurm.run() == SUCCESS


async def test_a_job_that_has_died_before_this_command_runs_again(slurm):
    await slurm.run()
    (slurm.arrays[0] / "0.result").unlink()
    slurm.states = ["NODE_FAIL"]
    assert await slurm.run() == SUCCESS


@pytest.mark.parametrize(
    ("result", "states", "words"),
    [
        (KILLED, ["down", "down", "TIMEOUT"], "ended as TIMEOUT"),
        (Execution(status=RunStatus.WORKER_DEATH, failure="killed"), ["OUT_OF_MEMORY"], "increase --memory-mib"),
        (None, ["PENDING", ""], "left the queue before it started"),
        (None, ["COMPLETED", "COMPLETED", "FAILED"], "ended as FAILED"),
    ],
    ids=["killed script", "killed sandbox", "cancelled", "a late file is awaited"],
)
async def test_a_job_that_slurm_has_ended_has_no_result(slurm, result, states, words):
    slurm.result = result
    slurm.states = list(states)
    with pytest.raises(WorldError, match=words):
        await slurm.run()


async def test_a_missing_result_is_not_awaited_for_ever(slurm, monkeypatch):
    monkeypatch.setattr(engine, "LATE_FILE_S", 0)
    slurm.result = None
    with pytest.raises(WorldError, match="compute nodes can write"):
        await slurm.run()


async def test_a_job_may_be_requeued_more_than_once(slurm):
    slurm.result = KILLED
    slurm.states = ["PREEMPTED", "PENDING", "PREEMPTED", "PENDING", "COMPLETED"]
    assert await slurm.run() == KILLED


@pytest.mark.parametrize(
    ("answer", "words"),
    [
        (subprocess.CompletedProcess([], 1, b"7\n", b"no such\npartition"), "no such partition"),
        (subprocess.CompletedProcess([], 0, b"7 days of downtime\n", b""), "has submitted nothing"),
        (FileNotFoundError(), "sbatch is not installed"),
    ],
)
async def test_a_failed_submission_ends_the_step(slurm, monkeypatch, answer, words):
    def call(*arguments, **options):
        if isinstance(answer, Exception):
            raise answer
        return answer

    monkeypatch.setattr(commands.subprocess, "run", call)
    with pytest.raises(WorldError, match=words):
        await slurm.run()


def test_a_node_without_landlock_runs_no_script_of_a_stranger(slurm, monkeypatch):
    asyncio.run(slurm.run())
    monkeypatch.setattr(os, "environ", {**os.environ, VARIABLE: TRACER, "SLURM_ARRAY_TASK_ID": "0"})
    monkeypatch.setattr(landlock, "abi", lambda: 0)
    worker.main(slurm.arrays[0])
    assert b"--allow weak-sandbox" in (slurm.arrays[0] / "0.result").read_bytes()


def test_a_requeued_job_that_crashes_leaves_no_earlier_result(tmp_path, monkeypatch):
    monkeypatch.setenv("SLURM_ARRAY_TASK_ID", "0")
    (tmp_path / "0.result").touch()
    (tmp_path / worker.BATCH).write_bytes(b"\0")
    with pytest.raises(pickle.UnpicklingError):
        worker.main(tmp_path)
    assert not (tmp_path / "0.result").exists()


def test_a_cancellation_selects_exactly_the_jobs_of_this_run(slurm, monkeypatch):
    monkeypatch.setenv("SCANCEL_STATE", "PENDING")
    commands.cancel_jobs("on-1", "")
    ((words, variables),) = slurm.calls
    assert words == ["scancel", f"--user={os.getuid()}", "--name=on-1"]
    assert "SCANCEL_STATE" not in variables


@pytest.mark.parametrize("text", ["--array=1-3", "--job=mine", "-Jmine", "-N1 : -N2", "--comment='open"])
def test_options_that_would_lose_the_jobs_are_refused(text):
    with pytest.raises(InvalidField):
        commands.parse_options(text)


@pytest.mark.parametrize(
    ("text", "variable", "is_added"),
    [("--mem-bind=local", "", True), ("--mem 1G", "", False), ("--mem-per-cpu=1G", "", False), ("", "1G", False)],
)
def test_memory_is_requested_unless_the_user_has_chosen_it(monkeypatch, text, variable, is_added):
    if variable:
        monkeypatch.setenv("SBATCH_MEM_PER_CPU", variable)
    assert ("--mem=512M" in commands.add_resources(commands.parse_options(text), 1, 512).others) == is_added


async def test_an_element_that_is_prepared_later_joins_the_same_array(slurm):
    scripts = engine.SlurmScripts(NativeStore(), slurm.cluster)
    first = asyncio.ensure_future(scripts._run_step(TASK))
    await asyncio.sleep(0)
    second = asyncio.ensure_future(scripts._run_step(replace(TASK, args=("2",))))
    assert await first == SUCCESS
    second.cancel()
    await scripts.close()
    assert "--array=0-1" in slurm.calls[0][0]
