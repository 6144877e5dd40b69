"""Runs of the protocol as text that people read. `make vectors` writes them anew; the difference
is then to be read like any other change."""

from __future__ import annotations

from pathlib import Path
from typing import NamedTuple

import pytest
from tests.world.simulation.transcript import Transcript
from tests.world.simulation.weather import Weather
from tests.world.simulation.world import World, play

pytestmark = pytest.mark.slow


FOLDER = Path(__file__).parent
SEEDS = range(1, 200)
STEADY = Weather(delay_ms_min=2, delay_ms_max=2, save_ms_min=1, save_ms_max=1, run_ms_min=30, run_ms_max=40)


class Story(NamedTuple):
    """What a transcript is about: the job, who misbehaves, and what it must show (else the next seed is tried)."""

    name: str
    proof: str
    shows: str
    hides: str = " lost its place"
    members: tuple[str, ...] = ()
    private: bool = False


STORIES = (
    Story("private_quorum", "quorum of 3", "3 of 3 claims agree", private=True),
    Story("split_then_fresh_cohort", "quorum of 3", "round 1 ended without a quorum (split)", members=("wrong_byte",)),
    Story("silent_member_replaced", "quorum of 3", "lost its place: unreached", hides="round 2", members=("silence",)),
    Story("rerun_audited", "rerun 1 in 4", "the claim was chosen to be re-executed"),
)


def told(story: Story, seed: int) -> str:
    """One job in a world of eight providers, to its end."""
    heard: list[Transcript] = []

    async def one_job(world: World) -> None:
        heard.append(Transcript(world))
        job = await world.submit(world.draft(b"input", story.proof, private=story.private))
        await world.customers[0].wait_settled(job)

    play(one_job, seed=seed, weather=STEADY, providers=8, members=dict.fromkeys(story.members, 1))
    return heard[0].text()


def fitting(story: Story) -> str:
    for seed in SEEDS:
        text = told(story, seed)
        if story.shows in text and story.hides not in text:
            return text
    raise AssertionError(f"no seed shows: {story.shows}")


@pytest.mark.parametrize("story", STORIES, ids=lambda story: story.name)
def test_transcript(story: Story, request: pytest.FixtureRequest) -> None:
    text, path = fitting(story), FOLDER / f"{story.name}.txt"
    if request.config.getoption("--rewrite"):
        path.write_text(text, encoding="utf-8")
    assert path.read_text(encoding="utf-8") == text, "run make vectors, and read the difference"


def test_each_file_has_a_story() -> None:
    assert {path.stem for path in FOLDER.glob("*.txt")} == {story.name for story in STORIES}


def test_another_run_is_told_otherwise() -> None:
    assert told(STORIES[0], 1) != told(STORIES[0], 2)
