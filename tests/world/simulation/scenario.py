"""A scenario is a small file that reads as a sentence: so many providers of such kinds, so much work, such weather.

`python -m tests.world.simulation.scenario [--jobs N] [--seeds N] [--first-seed N] [NAME ...]` runs scenarios for as
long as one likes and prints the seed of a run that breaks a rule.
"""

from __future__ import annotations

import argparse
import logging
import sys
import time
import tomllib
from collections.abc import Mapping
from pathlib import Path
from typing import Any, NamedTuple

from tests.world.simulation.town import Cast
from tests.world.simulation.weather import Weather
from tests.world.simulation.world import Habits, World, play

FOLDER = Path(__file__).parent / "scenarios"
SLACK_S = 180
"""How long the last customers may take to have their jobs acknowledged and drawn."""
TABLES = {"title", "cast", "work", "weather", "members", "requesters"}


class Scenario(NamedTuple):
    """What a file says."""

    name: str
    cast: Cast
    habits: Habits
    weather: Weather


def names() -> list[str]:
    return sorted(path.stem for path in FOLDER.glob("*.toml"))


def load(name: str) -> Scenario:
    return read(name, tomllib.loads((FOLDER / f"{name}.toml").read_text(encoding="utf-8")))


def read(name: str, text: Mapping[str, Any]) -> Scenario:
    """A scenario from its tables. A word that is not known is an error, so that no fault is planned in vain."""
    if unknown := set(text) - TABLES:
        raise ValueError(f"{name}: unknown tables {sorted(unknown)}")
    work = dict(text["work"])
    return Scenario(
        name=name,
        cast=Cast(**text["cast"], members=text.get("members", {}), requesters=text.get("requesters", {})),
        habits=Habits(proofs=tuple(work.pop("proofs")), **work),
        weather=Weather(**text.get("weather", {})),
    )


def run(scenario: Scenario, seed: int, jobs: int) -> World:
    """So many jobs, then a calm in which everything comes to its end. Raises Violation when a rule breaks."""

    async def story(world: World) -> None:
        await world.work(jobs, scenario.habits)

    longest_s = jobs / scenario.habits.jobs_per_second + SLACK_S
    return play(story, seed=seed, weather=scenario.weather, cast=scenario.cast, longest_s=longest_s)


def told(world: World, seconds: float) -> str:
    """A run in one line."""
    ends = ", ".join(f"{count} {word}" for word, count in sorted(world.ends().items()))
    kills = sum(computer.kills for computer in world.computers.values())
    counts = world.wire.network.counts
    return (
        f"{ends}; {kills} kills; {counts.sent} letters, {counts.dropped} lost, {world.wire.altered} altered; "
        f"{len(world.money.slashed)} bonds lost; {len(world.jobs.wrong)} wrong by collusion; {seconds:.1f} s; "
        f"trace {world.trace()}"
    )


def main(arguments: list[str]) -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.world.simulation.scenario", description=__doc__)
    parser.add_argument("scenario", nargs="*", default=names())
    parser.add_argument("--jobs", type=int, default=100, help="of each run")
    parser.add_argument("--seeds", type=int, default=5)
    parser.add_argument("--first-seed", type=int, default=1)
    wanted = parser.parse_args(arguments)
    logging.disable()
    for seed in range(wanted.first_seed, wanted.first_seed + wanted.seeds):
        for name in wanted.scenario:
            began = time.process_time()
            print(f"{name} seed {seed}: ", end="", flush=True)
            print(told(run(load(name), seed, wanted.jobs), time.process_time() - began), flush=True)
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
