"""A user with few credits: the usual hold shrinks, jobs wait for each other, and a refusal says what is missing."""

from __future__ import annotations

import asyncio
import dataclasses
import re

import msgspec
import pytest
from tests.world.simulation.world import World, play

from quorate.client.draft import Draft
from quorate.errors import TooFewCredits, UnaffordableJob
from quorate.jobs.ledger_refusals import describe_clock_jump, describe_clock_lag, format_refusal
from quorate.ledger.status_codes import DETAIL_CHARS_MAX, Status
from quorate.market.amount_formatting import in_credits
from quorate.model.units import DAY_MS

pytestmark = pytest.mark.slow


async def leave(world: World, free_micro: int) -> None:
    client = world.customers[0]
    await client.send((await client.account()).balance_micro - free_micro, "p00")


def usual(world: World, hold: str = "usual") -> Draft:
    draft = world.draft(b"abc")
    limits = msgspec.structs.replace(draft.limits, fuel=10**13)
    return dataclasses.replace(draft, limits=limits, left_open=frozenset({"fuel"}), hold=hold)


def test_only_a_usual_hold_shrinks_and_only_when_it_must() -> None:
    async def story(world: World) -> None:
        client = world.customers[0]
        whole = await client.fit(usual(world))
        await leave(world, whole.quote.escrow_micro)
        assert await client.fit(usual(world)) == whole
        await leave(world, whole.quote.escrow_micro - 1)
        draft, quote = await client.fit(usual(world))
        assert (draft.hold, draft.fingerprint) == ("shrunk", usual(world).fingerprint)
        assert quote.escrow_micro < whole.quote.escrow_micro
        for named in (usual(world, "named"), dataclasses.replace(whole.draft, left_open=frozenset())):
            assert (await client.fit(named)).draft.limits == whole.draft.limits
        assert await world.result(await world.submit(draft)) == b"cba"

    play(story, providers=3)


@pytest.mark.parametrize("validators", [0, 4])
def test_jobs_that_the_balance_covers_only_one_by_one_all_run(validators: int) -> None:
    async def story(world: World) -> None:
        draft = world.draft(b"abc")
        await leave(world, 19 * (await world.customers[0].quote(draft)).escrow_micro // 10)
        jobs = await asyncio.gather(*(world.submit(draft) for _ in range(3)))
        assert [await world.result(job) for job in jobs] == 3 * [b"cba"]

    assert play(story, providers=3, validators=validators).ends() == {"completed": 3}


def test_a_job_that_the_balance_does_not_cover_says_so_at_once() -> None:
    async def story(world: World) -> None:
        draft, loop = world.draft(b"abc"), asyncio.get_running_loop()
        needed = (await world.customers[0].quote(draft)).escrow_micro
        await leave(world, needed - 1)
        began_s = loop.time()
        said = f"needs {in_credits(needed)} while it runs, and {in_credits(needed - 1)} are free"
        said += "; fix: .*--budget.* --of node"
        with pytest.raises(UnaffordableJob, match=said):
            await world.result(await world.submit(draft))
        assert loop.time() < began_s + 2
        with pytest.raises(TooFewCredits, match=f"limit: {in_credits(needed - 1)}.*; fix: .* --of node"):
            await world.customers[0].send(needed, "p00")

    play(story, providers=3)


def test_a_job_waits_for_the_credits_of_another_only_as_long_as_its_match_clock() -> None:
    async def story(world: World) -> None:
        draft = world.draft(b"abc")
        await leave(world, 3 * (await world.customers[0].quote(draft)).escrow_micro // 2)
        # The first job holds all, and waits for a key that does not come.
        await world.customers[0]._submitter.submit_unwrapped(world.draft(b"abc", private=True))
        await asyncio.sleep(1)
        with pytest.raises(UnaffordableJob, match=r"are free; fix: .* wait until your other jobs release"):
            await world.result(await world.submit(draft))

    play(story, providers=3)


def test_no_status_reaches_a_person_as_it_is() -> None:
    assert [status for status in Status if re.search("[a-z]_[a-z]", format_refusal(status))] == []
    assert max(len(said(10**6 * DAY_MS)) for said in (describe_clock_jump, describe_clock_lag)) <= DETAIL_CHARS_MAX
