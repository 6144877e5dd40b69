"""The production nodes on virtual time: whole jobs in fair weather and in storms, and runs that repeat."""

from __future__ import annotations

import os
import subprocess
import sys

import pytest
from tests.support.long_mode import seeds
from tests.support.repository import ROOT
from tests.world.products.witnesses import CAST, Insured
from tests.world.simulation.weather import Weather
from tests.world.simulation.world import World, play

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


async def a_clause_pays(world: World) -> None:
    """An agent runs a sealed job, and three witnesses run it again."""
    insured = await Insured(world).begin(10**6)
    insured.follow()
    assert (await insured.office.ended("ev-1")).state == "paid"


def traces() -> str:
    stormy = play(forty_jobs, seed=5, weather=STORM, providers=8)
    assert any(draft.private for draft in stormy.submitted.values())
    return f"{stormy.trace()} {play(a_clause_pays, **CAST).trace()}"


def test_one_seed_is_one_run_in_any_process() -> None:
    """The other process has empty caches, and another salt for Python's hashes."""
    code = "from tests.world.simulation.test_world import traces; print(traces())"
    environment = os.environ | {"PYTHONHASHSEED": "random", "PYTHONPATH": str(ROOT)}
    done = subprocess.run(
        [sys.executable, "-c", code], env=environment, cwd=ROOT, capture_output=True, text=True, timeout=600
    )
    assert done.returncode == 0, done.stderr
    assert done.stdout.splitlines()[-1] == traces()
