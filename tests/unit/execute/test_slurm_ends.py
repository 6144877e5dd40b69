"""The ends of jobs that a small real cluster cannot cause quickly. Mocks stand for sbatch, squeue and sacct."""

import asyncio

import msgspec
import pytest
from tests.support.machines.ssh_lab import write_program

from quorate.execute.engine import Execution, Limits
from quorate.execute.native.editions import NEWEST_EDITION
from quorate.execute.native.own_tasks import make_own_task
from quorate.execute.native.store import NativeStore
from quorate.execute.slurm import engine
from quorate.execute.slurm.cluster import Cluster
from quorate.execute.slurm.commands import Options
from quorate.execute.slurm.worker import NodeResult
from quorate.model.locks.environment_lock import EnvironmentLock
from quorate.model.runs.trap import RunStatus
from quorate.model.runs.workspace import RunFile

pytestmark = pytest.mark.slow

SQUEUE = """#!/bin/sh
line=$(head -n 1 states)
[ $(wc -l < states) -gt 1 ] && sed -i 1d states
case $line in down) exit 1 ;; gone) ;; *) echo "0|7|$line|$(echo $PWD/spool/array-*)" ;; esac
"""
SBATCH = "#!/bin/sh\ncd spool/array-* && echo 'slurmstepd: its words' > 0.log && cp ../../killed 0.result && echo 7"


async def run_killed_script(tmp_path, monkeypatch, states, notes):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    monkeypatch.setattr(engine, "POLL_S", 0.001)
    monkeypatch.setattr(engine.SlurmScripts, "_load_starter", lambda *_: asyncio.sleep(0))
    for name, text in {"squeue": SQUEUE, "sbatch": SBATCH, "sacct": "#!/bin/sh\necho PREEMPTED"}.items():
        write_program(tmp_path / name, text)
    killed = Execution(status=RunStatus.NONZERO_EXIT, exit_code=137)
    (tmp_path / "killed").write_bytes(msgspec.msgpack.encode(NodeResult(killed, "tracer")))
    (tmp_path / "states").write_text("\n".join(states) + "\n")
    slurm = engine.SlurmScripts(
        NativeStore(), Cluster(Options(), "on-1", tmp_path / "spool", lambda _, line: notes.append(line))
    )
    slurm.lack = ""
    lock = EnvironmentLock(conda=(), wheels=())
    try:
        return await slurm.run(make_own_task(NEWEST_EDITION.entry(), lock, (RunFile("a.py", b""),), (), Limits()))
    finally:
        await slurm.close()


@pytest.mark.parametrize(
    ("end", "words"),
    [
        ("TIMEOUT|TimeLimit", "7_0 ended as TIMEOUT (TimeLimit): slurmstepd: its words; fix: pass a longer --time"),
        ("OUT_OF_MEMORY|OutOfMemory", "fix: increase --memory-mib"),
        ("gone", "ended as PREEMPTED"),
    ],
)
async def test_a_kill_by_slurm_is_not_taken_for_the_end_of_the_script(tmp_path, monkeypatch, end, words):
    done = await run_killed_script(tmp_path, monkeypatch, ["RUNNING|None", "down", "down", end], [])
    assert (done.status, words in done.failure) == (RunStatus.WORKER_DEATH, True), done


async def test_a_requeued_job_is_awaited(tmp_path, monkeypatch):
    states = ["RUNNING|None", "PREEMPTED|None", "PENDING|BeginTime", "RUNNING|None", "COMPLETED|None"]
    done = await run_killed_script(tmp_path, monkeypatch, states, notes := [])
    assert (done.exit_code, notes[-1]) == (137, "job 7_0 was requeued (BeginTime), and starts again")
