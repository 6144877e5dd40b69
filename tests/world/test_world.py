"""The production nodes on virtual time: whole jobs in fair weather and in storms, and runs that repeat."""

from __future__ import annotations

import os
import subprocess
import sys

import pytest
from tests.support.long_mode import seeds
from tests.support.repository import ROOT
from tests.world.weather import Weather
from tests.world.world import World, play

pytestmark = pytest.mark.slow

STORM = Weather(
    drop_per_mille=50,
    duplicate_per_mille=20,
    reorder_per_mille=50,
    alter_per_mille=10,
    delay_ms_max=30,
    kills_per_minute=60,
    partitions_per_minute=3,
    slow_save_per_mille=20,
)


async def forty_jobs(world: World) -> None:
    await world.work(40)


@pytest.mark.parametrize("private", [False, True])
def test_a_job_comes_back_with_its_result(private: bool) -> None:
    async def story(world: World) -> None:
        assert await world.result(await world.submit(world.draft(b"abc", private=private))) == b"cba"

    assert play(story).ends() == {"completed": 1}


@pytest.mark.parametrize("seed", seeds(4))
def test_no_job_is_lost_in_a_storm(seed: int) -> None:
    print(f"seed {seed}")
    world = play(forty_jobs, seed=seed, weather=STORM, providers=8)
    assert sum(world.ends().values()) == 40
    assert world.ends()["completed"] >= 39
    assert sum(computer.kills for computer in world.computers.values()) > 0


def test_one_seed_is_one_run_in_any_process() -> None:
    """Also under another salt of Python's hashes."""
    code = (
        "from tests.world.test_world import STORM, forty_jobs; from tests.world.world import play\n"
        "print(play(forty_jobs, seed=5, weather=STORM, providers=8).trace())"
    )
    traces = set()
    for salt in ("1", "2"):
        environment = os.environ | {"PYTHONHASHSEED": salt, "PYTHONPATH": str(ROOT)}
        done = subprocess.run(
            [sys.executable, "-c", code], env=environment, cwd=ROOT, capture_output=True, text=True, timeout=120
        )
        assert done.returncode == 0, done.stderr
        traces.add(done.stdout)
    assert len(traces) == 1
