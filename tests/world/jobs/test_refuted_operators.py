"""Only a majority of all operators, awake or not, can exclude one by refuting its results."""

from __future__ import annotations

import asyncio
import dataclasses
from collections.abc import Iterable

import pytest
from msgspec.structs import replace
from tests.world.simulation.world import World, play

from quorate.api import endpoints

pytestmark = pytest.mark.slow

ACCUSED = "operator-0"


async def refute(world: World, numbers: Iterable[int]) -> None:
    """Run a job at the accused operator, and report that the runs of these others have refuted it."""
    client, draft = world.customers[0], world.draft(b"abc", "trust", private=True)
    proof = replace(draft.proof, method="spot", one_in=10)
    job = await client.submit(
        dataclasses.replace(draft, proof=proof, demands=replace(draft.demands, operators=(ACCUSED,)))
    )
    await client.wait_settled(job)
    refuters = ",".join(f"operator-{number}" for number in numbers)
    await client.api.ask(endpoints.spot_checked, endpoints.SpotFinding(job, right=False, refuted_by=refuters))


async def is_quoted(world: World) -> bool:
    await asyncio.sleep(5)
    quote = await world.customers[0].quote(world.draft(b"abc", "trust", private=True))
    return ACCUSED in {offer.operator for offer in quote.offers}


def test_a_majority_of_the_operators_excludes_one_also_after_a_restart() -> None:
    async def story(world: World) -> None:
        await refute(world, [1, 2, 3])
        assert await is_quoted(world), "three of six operators are no majority"
        await world.nodes[0].kill()
        await world.nodes[0].start()
        await asyncio.sleep(10)
        await refute(world, [3, 4])
        await world.nodes[0].kill()
        await world.nodes[0].start()
        assert not await is_quoted(world)

    play(story, providers=6)


def test_operators_that_sleep_count_although_they_have_never_run_a_job() -> None:
    async def story(world: World) -> None:
        for name in world.town.providers[4:]:
            await world.computers[name].stop()
        await refute(world, [1, 2, 3])
        assert await is_quoted(world)
        for name in world.town.providers[4:]:
            await world.computers[name].start()

    play(story, providers=6)
