"""What a node learns from the report that copies of a run have outvoted one."""

from __future__ import annotations

import asyncio
import dataclasses
from collections.abc import Iterable
from typing import Any

import pytest
from msgspec.structs import replace
from tests.world.jobs.test_split_votes import draft_in, play_scripts, shuffled
from tests.world.network.tenants import person
from tests.world.simulation.world import World, play

from quorate.api import endpoints
from quorate.client.client import Client
from quorate.client.draft import Draft
from quorate.errors import InvalidField, UnknownJob
from quorate.market.local_reputation import DISSENTS_MIN

pytestmark = pytest.mark.slow

LIAR = "operator-0"


def clocked(world: World, draft: Draft | None = None) -> Draft:
    draft = draft or world.draft(b"abc", "trust", private=True)
    return dataclasses.replace(draft, started_ms=world.nodes[0].role.experience._node.now())


def pinned(draft: Draft, number: int) -> Draft:
    return dataclasses.replace(draft, demands=replace(draft.demands, operators=(f"operator-{number}",)))


async def run_copies(client: Client, draft: Draft, numbers: Iterable[int]) -> list[str]:
    jobs = [await client.submit(pinned(draft, number)) for number in numbers]
    for job in jobs:
        await client.wait_settled(job)
    return jobs


async def is_quoted(client: Client, draft: Draft) -> bool:
    await asyncio.sleep(5)
    return LIAR in {offer.operator for offer in (await client.quote(draft)).offers}


def test_a_majority_of_the_operators_excludes_a_liar_also_after_a_restart() -> None:
    async def story(world: World) -> None:
        client, draft = world.customers[0], clocked(world)
        wrong, *right = await run_copies(client, draft, range(4))
        await client.report_outvoted(wrong, right)
        assert await is_quoted(client, draft), "three of six operators are no majority"
        await world.nodes[0].kill()
        await world.nodes[0].start()
        await asyncio.sleep(10)
        wrong, *right = await run_copies(client, clocked(world), [0, 3, 4])
        await client.report_outvoted(wrong, right)
        scores = dict(world.nodes[0].role.experience._known)
        await world.nodes[0].kill()
        await world.nodes[0].start()
        assert not await is_quoted(client, draft)
        await client.report_outvoted(wrong, right)
        assert world.nodes[0].role.experience._known == scores, "a repeated report does not delay the recovery"

    play(story, providers=6, members={"wrong_byte": 1})


def test_operators_that_sleep_count_although_they_have_never_run_a_job() -> None:
    async def story(world: World) -> None:
        for name in world.town.providers[4:]:
            await world.computers[name].stop()
        client, draft = world.customers[0], clocked(world)
        wrong, *right = await run_copies(client, draft, range(4))
        await client.report_outvoted(wrong, right)
        assert await is_quoted(client, draft)
        for name in world.town.providers[4:]:
            await world.computers[name].start()

    play(story, providers=6)


def test_a_script_is_one_dissent_of_its_own_requester_however_often_it_is_reported() -> None:
    async def story(world: World) -> None:
        client = (await person(world, "ann", "research")).client
        for _ in range(DISSENTS_MIN):
            draft = clocked(world, draft_in(world, "trust"))
            assert await is_quoted(client, draft)
            wrong, *right = await run_copies(client, draft, range(4))
            for _ in range(DISSENTS_MIN):
                await client.report_outvoted(wrong, right)
        assert not await is_quoted(client, draft)
        assert await is_quoted(world.customers[0], draft)

    play_scripts(story, lambda number: {} if number else shuffled(0), providers=5)


def test_a_dispute_with_two_liars_is_one_vote_of_each_winner() -> None:
    async def story(world: World) -> None:
        client = world.customers[0]
        jobs = await run_copies(client, clocked(world, draft_in(world, "trust")), range(5))
        for wrong in jobs[:2]:
            await client.report_outvoted(wrong, jobs[2:])
        core = next(iter(world.jobs.states.values())).value.core
        histories = world.nodes[0].role.experience._load_histories(core)
        assert [(one.votes, one.dissents) for _, one in sorted(histories.items())] == [(1, 1)] * 2 + [(1, 0)] * 3
        assert {len(one.accusers) for one in histories.values() if one.dissents} == {3}

    play_scripts(story, lambda number: {} if number > 1 else shuffled(0), providers=5)


def test_a_copy_that_has_reached_its_limit_is_not_held_against_its_operator() -> None:
    async def story(world: World) -> None:
        client = world.customers[0]
        slow, *right = await run_copies(client, clocked(world, draft_in(world, "trust")), range(4))
        assert (await client.result(slow)).status == "out_of_fuel"
        with pytest.raises(InvalidField, match="has no complete result"):
            await client.report_outvoted(slow, right)

    play_scripts(story, lambda number: {} if number else {"status": "out_of_fuel"})


def test_a_tenant_neither_lowers_the_shared_score_nor_names_the_jobs_of_others() -> None:
    async def story(world: World) -> None:
        owner, tenant = world.customers[0], (await person(world, "ann", "research")).client
        draft = clocked(world)
        wrong, *right = await run_copies(tenant, draft, range(3))
        await tenant.report_outvoted(wrong, right)
        assert await is_quoted(owner, draft)
        foreign = await run_copies(owner, draft, (1, 2))
        for others in (foreign, [right[0], "0" * 64]):
            with pytest.raises(UnknownJob, match="one of these jobs is not yours"):
                await tenant.report_outvoted(wrong, others)
        with pytest.raises(InvalidField, match="differ in their requester"):
            await owner.report_outvoted(wrong, foreign)

    play(story, providers=4, members={"wrong_byte": 1})


def test_only_results_of_one_run_at_different_operators_are_evidence() -> None:
    async def story(world: World) -> None:
        client, draft = world.customers[0], clocked(world)
        wrong, right, again, same = await run_copies(client, draft, (0, 1, 0, 1))
        for third in (again, same, right, wrong):
            with pytest.raises(InvalidField, match="ran at the same operator"):
                await client.report_outvoted(wrong, [right, third])
        changes: list[dict[str, Any]] = [
            {"started_ms": draft.started_ms + 1},
            {"program": replace(draft.program, given=("clock",))},
            {"limits": replace(draft.limits, run_ms=draft.limits.run_ms - 1)},
        ]
        for change in changes:
            (other,) = await run_copies(client, dataclasses.replace(draft, **change), [2])
            with pytest.raises(InvalidField, match="these jobs differ in"):
                await client.report_outvoted(wrong, [right, other])
        await client.cancel(cancelled := await client.submit(pinned(draft, 2)))
        await client.wait_settled(cancelled)
        for accused, accuser in ((wrong, cancelled), (cancelled, wrong)):
            with pytest.raises(InvalidField, match="has no complete result of a single operator"):
                await client.report_outvoted(accused, [right, accuser])
        with pytest.raises(InvalidField, match="an outvoted job cannot be right"):
            await client.api.ask(endpoints.spot_checked, endpoints.SpotFinding(wrong, outvoted_by=right))
        with pytest.raises(InvalidField, match="outvoted_by"):
            await client.report_outvoted(wrong, ["abcd"])
        assert await is_quoted(client, draft)

    play(story, providers=4, members={"wrong_byte": 1})


def test_the_node_compares_public_results_itself() -> None:
    async def story(world: World) -> None:
        client, draft = world.customers[0], clocked(world, world.draft(b"abc", "trust"))
        wrong, *right = await run_copies(client, draft, range(4))
        (other,) = await run_copies(client, dataclasses.replace(draft, input=b"other"), [3])
        for accused, accusers in ((right[0], right[1:]), (wrong, [right[0], other])):
            with pytest.raises(InvalidField, match="do not outvote"):
                await client.report_outvoted(accused, accusers)
        await client.report_outvoted(wrong, right)
        assert not await is_quoted(client, draft)

    play(story, providers=4, members={"wrong_byte": 1})
