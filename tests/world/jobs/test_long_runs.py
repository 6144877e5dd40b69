"""Runs of many minutes: who works is heard, who died begins again, and nobody holds up those who are done."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest
from tests.support.long_mode import seeds
from tests.world.simulation.genesis import LIMITS
from tests.world.simulation.guests import PROGRAM, output
from tests.world.simulation.weather import Weather
from tests.world.simulation.world import World, play

from quorate import Job
from quorate.client.draft import Draft, ResourceLimits
from quorate.jobs.requester.timeouts import PATIENCE_MS, SILENCE_MS
from quorate.model.signing.signed_statements import INLINE_BLOB_BYTES_MAX

pytestmark = pytest.mark.slow


RUN_S = 600
LOSSY = Weather(drop_per_mille=50, duplicate_per_mille=20, reorder_per_mille=50, delay_ms_max=30)
SLOW_LINE_S = 3 * SILENCE_MS / 1000


def draft(given: bytes, replicas: int = 4, run_ms: int = LIMITS.run_ms // 2) -> Draft:
    """May run for half a day. Three of four must agree."""
    limits = ResourceLimits(fuel=10**12, run_ms=run_ms)
    job = Job.builder().wasm(PROGRAM).public_input(given).limits(limits).budget(10**9)
    return (job.proof("quorum").replication(replicas) if replicas > 1 else job.proof("trust")).build()


def checked(given: bytes) -> Draft:
    limits = ResourceLimits(fuel=10**12, run_ms=600_000)
    return Job.builder().wasm(PROGRAM).public_input(given).limits(limits).budget(10**9).build()


def notes(world: World, job: str) -> list[str]:
    return [note.text for note in world.jobs.states[bytes.fromhex(job)].notes]  # type: ignore[index]


@pytest.mark.parametrize("replicas", [1, 3])
def test_a_run_of_ten_minutes_is_not_taken_for_silence(replicas: int) -> None:
    given = b"long %d" % RUN_S

    async def story(world: World) -> None:
        began = asyncio.get_running_loop().time()
        job = await world.submit(draft(given, replicas))
        short = await world.submit(draft(b"short", replicas, run_ms=60_000))
        assert await world.result(short) == output(b"short")
        assert asyncio.get_running_loop().time() - began < RUN_S / 10, "it did not wait for the long one"
        assert await world.result(job) == output(given)
        assert RUN_S < asyncio.get_running_loop().time() - began < RUN_S + 20
        assert not [line for line in notes(world, job) if "lost its place" in line]

    play(story, weather=LOSSY)


@pytest.mark.parametrize(("providers", "turns"), [(4, 1), (8, 2)])
def test_a_check_asks_no_further_operator_because_a_run_is_long(providers: int, turns: int) -> None:
    given = b"long 120"

    async def story(world: World) -> None:
        began = asyncio.get_running_loop().time()
        job = await world.submit(checked(given))
        assert await world.result(job) == output(given)
        assert turns * 120 < asyncio.get_running_loop().time() - began < turns * 120 + 30
        assert len(world.jobs.states[bytes.fromhex(job)].current.slots) == 3

    play(story, weather=LOSSY, providers=providers)


def test_a_check_passes_over_a_member_that_never_ends() -> None:
    async def story(world: World) -> None:
        for given in (b"long 1", b"long 2", b"long 3", b"long 4"):
            began = asyncio.get_running_loop().time()
            job = await world.submit(checked(given))
            assert await world.result(job) == output(given)
            assert asyncio.get_running_loop().time() - began < 30
        await asyncio.sleep(1)
        assert not world.computers["p00"].role.engine._running, "it was told to stop"

    assert play(story, providers=4, members={"slow_loris": 1}).ends() == {"completed": 4}


@pytest.mark.parametrize("seed", seeds(8))
def test_whoever_dies_during_a_run_goes_on_with_it(seed: int) -> None:
    """A provider begins again, and is waited for; the requester's node and the ledger find everything as it was."""
    given = b"long %d" % RUN_S

    async def story(world: World) -> None:
        began = asyncio.get_running_loop().time()
        # A member whose commitment was lost waits as long as the run may last. It must end before this world does.
        job = await world.submit(draft(given, run_ms=2_500 * RUN_S))
        for name in ("p00", "node0", "p01", "sequencer", "node0"):
            await asyncio.sleep(60)
            await world.computers[name].kill()
            await asyncio.sleep(1)
            await world.computers[name].start()
        await asyncio.sleep(60)
        # A round with enough commitments asks its last member only once more. So two lost messages cost that member
        # its place, by design and whether or not anybody has died.
        world.wire.change(Weather())
        assert await world.result(job) == output(given)
        assert asyncio.get_running_loop().time() - began < 2 * RUN_S
        assert not [line for line in notes(world, job) if "lost its place" in line]

    assert play(story, seed=seed, weather=LOSSY, providers=4).ends() == {"completed": 1}


def test_one_that_nobody_can_replace_is_waited_for() -> None:
    """Three of three are needed, and one is away for far longer than a silence is borne."""
    given = b"long 100"

    async def story(world: World) -> None:
        job = await world.submit(draft(given, 3))
        await asyncio.sleep(80)
        await world.computers["p00"].kill()
        await asyncio.sleep(10 * SILENCE_MS / 1000)
        await world.computers["p00"].start()
        assert await world.result(job) == output(given)

    assert play(story, providers=3).ends() == {"completed": 1}


@pytest.mark.parametrize("run_s", [1, 60])
def test_one_that_never_ends_holds_the_others_up_for_as_long_again(run_s: int) -> None:
    given = b"long %d" % run_s

    async def story(world: World) -> None:
        began = asyncio.get_running_loop().time()
        job = await world.submit(draft(given))
        assert await world.result(job) == output(given)
        least_s = run_s + max(run_s, PATIENCE_MS / 1000)
        assert least_s <= asyncio.get_running_loop().time() - began < least_s + 2
        await asyncio.sleep(1)
        loris = world.computers["p00"].role
        assert not loris.engine._running, "it was told to stop"

    assert play(story, providers=4, members={"slow_loris": 1}).ends() == {"completed": 1}


def test_a_member_that_fetches_a_large_input_is_alive() -> None:
    given = bytes(2 * INLINE_BLOB_BYTES_MAX)

    async def story(world: World) -> None:
        for name in world.town.providers:
            _slow_down(world.computers[name].node.ports.transport)
        job = await world.submit(draft(given))
        assert await world.result(job) == output(given)
        assert not [line for line in notes(world, job) if "lost its place" in line]

    play(story, providers=4)


def _slow_down(line: Any) -> None:
    """Every part of a blob takes longer than a silence is borne."""
    fetch = line.fetch

    async def late(*asked: Any) -> Any:
        await asyncio.sleep(SLOW_LINE_S)
        return await fetch(*asked)

    line.fetch = late
