"""A job's blobs keep to its bandwidth, and a batch on unequal providers ends close to the earliest possible time."""

from __future__ import annotations

import asyncio
import dataclasses
from collections import Counter
from random import Random

import msgspec
import pytest
from tests.support.long_mode import sample
from tests.world.simulation.genesis import Promise
from tests.world.simulation.guests import PROGRAM, Guests, output
from tests.world.simulation.town import Town
from tests.world.simulation.world import World, play

from quorate import Draft, Job
from quorate.client.draft import ResourceLimits
from quorate.errors import ContradictoryOptions
from quorate.execute.engine import Task
from quorate.market.load_balancing import FAVOURITE_WEIGHT
from quorate.model.offer import Offer
from quorate.model.units import MIB
from quorate.node.transfers.bandwidth import Bandwidth

GIVEN = Random(1).randbytes(600_000)
MACHINES = ((2, 1000), (1, 1000), (2, 500), (2, 250), (2, 100))
"""The slots of each provider, and the speed of a guest in thousandths."""
JOBS, WORK_S = 50, 4


def offering(monkeypatch: pytest.MonkeyPatch, *figures: dict[str, int]) -> None:
    dated = Promise.dated

    def changed(promise: Promise, *given: object) -> Offer:
        return msgspec.structs.replace(dated(promise, *given), **figures[promise.number])

    monkeypatch.setattr(Promise, "dated", changed)


def at_most(bytes_per_s: int, given: bytes = GIVEN) -> Draft:
    job = Job.builder().wasm(PROGRAM).public_input(given).proof("trust")
    return job.resources(bandwidth_bytes_per_s=bytes_per_s).build()


async def took_s(world: World, draft: Draft) -> float:
    began = asyncio.get_running_loop().time()
    assert await world.result(await world.submit(draft)) == output(draft.input)
    return asyncio.get_running_loop().time() - began


@pytest.mark.slow
def test_input_and_result_travel_at_the_bandwidth_of_their_job(monkeypatch: pytest.MonkeyPatch) -> None:
    offering(monkeypatch, {"bandwidth_bytes_per_s": MIB})

    async def story(world: World) -> None:
        slow = asyncio.ensure_future(took_s(world, at_most(60_000)))
        assert await took_s(world, world.draft(GIVEN[1:], "trust")) < 4, "another job is not slowed down"
        assert 20 <= await slow < 24
        assert 30 <= await took_s(world, at_most(3_000, GIVEN[2:])) - 200 < 34, "the result is never lost to the cap"
        slowest = at_most(100)
        with pytest.raises(
            ContradictoryOptions, match=r"100 bytes a second is too slow to transfer 600,.*--bandwidth-kib 2"
        ):
            await world.submit(dataclasses.replace(slowest, timeouts=slowest.without_slot_wait().timeouts))

    play(story, providers=1)


@pytest.mark.slow
def test_a_slow_job_does_not_hold_up_another_with_the_same_input(monkeypatch: pytest.MonkeyPatch) -> None:
    offering(monkeypatch, {"bandwidth_bytes_per_s": MIB})

    async def story(world: World) -> None:
        await world.submit(at_most(3_000))
        await asyncio.sleep(5)
        assert await took_s(world, world.draft(GIVEN, "trust")) < 4

    play(story, providers=1)


def test_all_jobs_together_keep_to_the_bandwidth_of_their_provider() -> None:
    async def story(world: World) -> None:
        world.computers[world.town.offering[0]].node.fetcher.line = Bandwidth(100_000)
        times = await asyncio.gather(*(took_s(world, world.draft(GIVEN[cut:], "trust")) for cut in range(3)))
        assert 17 <= max(times) < 22

    play(story, providers=1)


class UnequalGuests(Guests):
    def __init__(self, town: Town, name: str, dice: Random) -> None:
        super().__init__(name, town.weather, dice)
        slots, self._per_mille = MACHINES[town.offering.index(name)]
        self._slots = asyncio.Semaphore(slots)

    def _takes_ms(self, task: Task) -> int:
        return WORK_S * 10**6 // self._per_mille


async def batch(world: World, proof: str = "trust") -> Counter[str]:
    """Runs the jobs, and returns how many each provider got."""
    limits = ResourceLimits(run_ms=60_000)
    drafts = [Job.builder().wasm(PROGRAM).public_input(b"%d" % n).limits(limits).proof(proof) for n in range(JOBS)]
    await asyncio.gather(*(took_s(world, draft.build()) for draft in drafts))
    names = {world.computers[name].node_id: name for name in world.town.offering}
    return Counter(names[state.current.slots[0].member] for state in world.jobs.states.values())


@pytest.mark.parametrize("seed", range(sample(1, large=3)))
@pytest.mark.slow
def test_fifty_jobs_on_five_unequal_providers_end_near_the_lower_bound(
    monkeypatch: pytest.MonkeyPatch, seed: int
) -> None:
    offering(monkeypatch, *({"slots": slots, "fuel_per_s": speed * 10**6} for slots, speed in MACHINES))
    monkeypatch.setattr(Town, "guests", lambda town, name, dice: UnequalGuests(town, name, dice))
    bound_s = JOBS * WORK_S * 1000 / sum(slots * speed for slots, speed in MACHINES)

    async def story(world: World) -> None:
        began = asyncio.get_running_loop().time()
        await batch(world)
        assert bound_s <= asyncio.get_running_loop().time() - began <= 1.5 * bound_s

    play(story, seed=seed, providers=len(MACHINES))


@pytest.mark.slow
def test_a_boaster_gets_more_of_a_batch_but_not_all(monkeypatch: pytest.MonkeyPatch) -> None:
    """Its slots count twice and its speed four times, so it gets about two thirds."""
    offering(monkeypatch, {"slots": 10**6, "fuel_per_s": 10**15}, *[{"slots": 1, "fuel_per_s": 10**9}] * 4)
    monkeypatch.setattr(Guests, "_takes_ms", lambda guests, task: 4_000)

    async def story(world: World) -> None:
        assert JOBS // 2 < (await batch(world))[world.town.offering[0]] < 4 * JOBS // 5

    play(story, providers=5)


def test_a_job_alone_and_jobs_with_votes_are_left_to_the_draw() -> None:
    async def story(world: World) -> None:
        await took_s(world, world.draft(b"alone", "trust"))
        await asyncio.gather(*(took_s(world, world.draft(b"%d" % number)) for number in range(4)))
        weights = {entry.weight for state in world.jobs.states.values() for entry in state.roster.entries}
        assert FAVOURITE_WEIGHT not in weights

    play(story, providers=4)
