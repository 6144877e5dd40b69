"""Three of four must agree, and there are only four. One bad provider spoils nothing, and the job says what it did."""

from __future__ import annotations

import pytest
from tests.world.simulation.guests import output
from tests.world.simulation.world import World, play

from quorate.errors import JobRejected

pytestmark = pytest.mark.slow

GIVEN = b"long 2"


@pytest.mark.parametrize(
    ("way", "said", "later_ms"),
    [
        ("wrong_byte", "gave another result", 0),
        ("false_failure", "could not run it", 0),
        ("refusal", "refused it", 0),
        ("silence", "did not answer", 2_000),
        ("withheld_opening", "did not answer", 1_000),
        ("slow_loris", "did not finish", 3_000),
    ],
)
def test_the_run_ends_well_and_says_so(way: str, said: str, later_ms: int) -> None:
    async def story(world: World) -> None:
        job = await world.submit(world.draft(GIVEN, "quorum 3 of 4", private=True))
        assert await world.result(job) == output(GIVEN)
        view = await world.customers[0].status(job)
        named = "; outvoted: operator-0" if way == "wrong_byte" else ""
        assert (view.state, view.round, view.vote_line) == ("completed", 1, f"3 of 4 agree (1 {said}{named})")
        assert view.elapsed_ms < 2_500 + later_ms

    play(story, providers=4, nodes=1, members={way: 1})


def test_two_liars_get_no_result_accepted() -> None:
    async def story(world: World) -> None:
        job = await world.submit(world.draft(GIVEN, "quorum 3 of 4"))
        with pytest.raises(JobRejected):
            await world.result(job)
        assert not (await world.customers[0].status(job)).has_result

    play(story, providers=4, nodes=1, members={"colluder": 2})
