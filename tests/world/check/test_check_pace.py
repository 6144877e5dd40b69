"""When the checks of a user with many jobs wait, and when they pay for further runs."""

from __future__ import annotations

import asyncio
from unittest.mock import patch

import pytest
from msgspec.structs import replace
from tests.world.check.test_checked_jobs import draft_of, list_paid, put_to_sleep, settle, state_of
from tests.world.simulation.world import play

from quorate.jobs.requester import checks
from quorate.jobs.requester.state import Reviewed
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
def test_a_job_that_waits_for_sleepers_makes_no_other_kind_of_job_patient():
    async def story(world):
        await put_to_sleep(world, world.town.providers[:3])
        operators = tuple(f"operator-{number}" for number in range(4))
        stuck = await world.submit(draft_of(world, demands=replace(draft_of(world).demands, operators=operators)))
        await asyncio.sleep(30)
        assert state_of(world, stuck).check.awaited
        runs = []
        for _ in range(4):
            [job] = await submit_jobs(world, 1, 30)
            await asyncio.sleep(45)
            runs.append(len(state_of(world, job).current.slots))
            await world.customers[0].cancel(job)
        assert 3 <= min(runs) < max(runs)
        await world.customers[0].cancel(stuck)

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


@pytest.mark.slow
def test_a_job_lacks_no_credits_once_its_escrow_covers_its_runs():
    async def story(world):
        [job] = await submit_jobs(world, 1, 30)
        await asyncio.sleep(10)
        state = checks.with_check(state_of(world, job), lacks_credits=True)
        nothing_new = Reviewed(
            distrusted=frozenset(),
            heard={slot.member: state.check.reviewed_ms for slot in state.current.slots},
            is_absent=lambda provider: False,
            loads={},
            running={},
            count_slots=lambda provider: 1,
            has_other_work=False,
        )
        reviewed, _ = checks.TABLE["round", Reviewed](state, nothing_new, state.check.reviewed_ms)
        assert not reviewed.check.lacks_credits

    play(story, providers=4)
