"""Every scenario without a broken rule, in each run also with a seed that nobody has seen before.

QUORATE_LONG=25 runs a thousand jobs in a storm with five hundred kills, and many seeds of each scenario. A failing run
prints how to run it again.
"""

from __future__ import annotations

import time

import pytest
from tests.support.long_mode import FRESH, LONG
from tests.world.simulation.scenario import load, names, read, run, told
from tests.world.simulation.world import World

pytestmark = pytest.mark.slow

JOBS = 15
SEEDS = range(1, 1 + LONG)
FRESH_SCENARIO = names()[FRESH % len(names())]


def timed(name: str, seed: int, jobs: int) -> World:
    print(f"again: python -m tests.world.simulation.scenario {name} --first-seed {seed} --seeds 1 --jobs {jobs}")
    began = time.process_time()
    world = run(load(name), seed, jobs)
    print(told(world, time.process_time() - began))
    return world


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("name", [name for name in names() if name != "thousand_jobs"])
def test_no_rule_breaks(name: str, seed: int) -> None:
    world = timed(name, seed, JOBS)
    assert sum(world.ends().values()) == JOBS
    if name in ("fair_weather", "storm"):
        assert not world.money.slashed
        assert not world.jobs.wrong


def test_no_rule_breaks_with_a_fresh_seed() -> None:
    timed(FRESH_SCENARIO, FRESH, JOBS)


def test_a_kill_for_every_two_jobs() -> None:
    jobs = 40 * LONG
    world = timed("thousand_jobs", 1, jobs)
    assert sum(world.ends().values()) == jobs
    assert world.ends()["completed"] >= jobs * 95 // 100
    assert sum(computer.kills for computer in world.computers.values()) >= jobs // 2


def test_there_was_something_to_see() -> None:
    """Faults that are asked for happen; some jobs complete, disagreement rejects others, liars lose bonds."""
    world = timed("hurricane", 1, 25)
    counts = world.wire.network.counts
    assert min(counts.dropped, counts.duplicated, counts.reordered, counts.cut, counts.down, world.wire.altered) > 0
    assert set(world.ends()) >= {"completed", "rejected"}
    assert world.money.slashed


def test_a_scenario_with_an_unknown_word_is_refused() -> None:
    text = {"cast": {"providers": 3}, "work": {"proofs": ["trust"]}}
    assert read("known", text).cast.providers == 3
    with pytest.raises(ValueError, match="frost"):
        read("unknown", text | {"frost": {}})
    with pytest.raises(ValueError, match="wrong_bit"):
        read("unknown", text | {"members": {"wrong_bit": 1}})
