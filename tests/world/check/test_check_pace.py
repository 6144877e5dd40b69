"""When the checks of a user with many jobs wait, and when they pay for further runs."""

from __future__ import annotations

import asyncio
from unittest.mock import patch

import pytest
from msgspec.structs import replace
from tests.world.check.test_checked_jobs import draft_of, list_paid, put_to_sleep, settle, state_of
from tests.world.simulation.world import play

from quorate.verify.check import user_checks
from quorate.verify.check.asking import avoid_crowded
from quorate.verify.check.counting import Check, Claim


async def submit_jobs(world, count, seconds, **changes):
    limits = replace(draft_of(world).limits, run_ms=200_000)
    inputs = (b"long %d job %d" % (seconds, number) for number in range(count))
    return [await world.submit(draft_of(world, given, limits=limits, **changes)) for given in inputs]


@pytest.mark.parametrize(
    ("chosen", "asleep", "crowded", "asked"),
    [
        ("bc", "", "d", "bc"),
        ("bc", "", "b", "cde"),
        ("bc", "", "bc", "bc"),
        ("bc", "d", "b", "bc"),
        ("c", "b", "c", "c"),
    ],
)
def test_a_crowded_confirmer_is_passed_over_for_one_further_run_at_most(chosen, asleep, crowded, asked):
    check = Check(lead="a", order=tuple("bcdefghijkl"), claims={"a": Claim(b"one")})
    assert "".join(avoid_crowded(check, list(chosen), set(check.order) - set(asleep), (), crowded)) == asked


@pytest.mark.slow
def test_a_batch_waits_for_sleepers_while_its_other_confirmers_run():
    async def story(world):
        sleepers = world.town.providers[:3]
        await put_to_sleep(world, sleepers)
        jobs = await submit_jobs(world, 10, 30)
        await asyncio.sleep(40)
        assert all(state_of(world, job).check.lead for job in jobs)
        assert any(len(state_of(world, job).current.slots) < 3 for job in jobs)
        for name in sleepers:
            await world.computers[name].start()
        for job in jobs:
            state, _ = await settle(world, job)
            assert len(list_paid(state)) == 3

    play(story, providers=12)


@pytest.mark.slow
def test_patience_ends_before_a_short_wait_does():
    async def story(world):
        await put_to_sleep(world, world.town.providers[:3])
        await submit_jobs(world, 4, 120)
        jobs = await submit_jobs(world, 6, 6, wait_ms=1_000)
        states = [(await settle(world, job))[0] for job in jobs]
        assert all(state.accepted for state in states)
        assert any(len(list_paid(state)) > 3 for state in states)

    play(story, providers=12)


@pytest.mark.slow
def test_held_results_do_not_scan_the_open_checks_while_nothing_changes():
    async def story(world):
        [earlier] = await submit_jobs(world, 1, 40)
        while not state_of(world, earlier).check.lead:
            await asyncio.sleep(1)
        jobs = await submit_jobs(world, 16, 5)
        await asyncio.sleep(22)
        with patch.object(user_checks, "release", wraps=user_checks.release) as release:
            await asyncio.sleep(8)
        assert not all(state_of(world, job).accepted for job in jobs)
        assert not release.called
        for job in jobs:
            state, _ = await settle(world, job)
            assert len(list_paid(state)) == 3

    play(story, providers=12)
