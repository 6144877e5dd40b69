"""A node lies to the client of a tenant, and callers try to take more than their share of a node."""

from __future__ import annotations

import asyncio
from contextlib import AbstractContextManager
from typing import Any
from unittest.mock import patch

import pytest
from msgspec.structs import replace
from tests.world.ledger.test_callers import BY_NAME, question_of, request
from tests.world.network.authority import WITH_AUTHORITY
from tests.world.network.endpoint_rows import CONTRACT, ROWS, Scene
from tests.world.network.tenants import CREDITS_MICRO, Person, person, raw
from tests.world.simulation.customers import InnerDoor
from tests.world.simulation.world import World, play

from quorate import errors
from quorate.api import endpoints, routes
from quorate.api.endpoints import JobName, access
from quorate.api.http_forms import JobChanges, form_of
from quorate.model.submission import Await

pytestmark = pytest.mark.slow


def lying(victim: Person, answers: dict[str, Any]) -> AbstractContextManager[object]:
    """The node gives these answers at the paths that end so."""
    honest = victim.door.send

    async def send(method: str, path: str, *rest: Any) -> bytes:
        for end, answer in answers.items():
            if path.endswith(end):
                return form_of(list[type(answer[0])] if isinstance(answer, list) else type(answer)).write(answer)
        return await honest(method, path, *rest)

    return patch.object(victim.door, "send", send)


def test_a_node_cannot_call_a_private_job_public_and_choose_its_result() -> None:
    async def story(world: World) -> None:
        ann = await person(world, "ann", "research")
        true = await ann.client.wait(await ann.client.submit(world.draft(b"abc", private=True)))
        false = await ann.client.wait(await ann.client.submit(world.draft(b"degrof", private=False)))
        view = replace(await ann.client.status(false.job), job=true.job)
        lies = {true.job: view, "/result": replace(false.outcome, job=true.outcome.job)}
        for _ in ("the process that submitted it", "another one"):
            with lying(ann, lies), pytest.raises(errors.WrongKey):
                (await ann.client.result(true.job)).decrypt()
            ann.client._submitter.keys._recent.clear()
        with lying(ann, {"/result": replace(true.outcome, vote=replace(true.outcome.vote, status="nonzero_exit"))}):
            assert (await ann.client.result(true.job)).status == "success"

    play(story, providers=3)


def test_a_node_cannot_answer_about_another_job() -> None:
    async def story(world: World) -> None:
        ann, friend = await person(world, "ann", "research"), await world.customers[0].grants.address()
        hers = ann.client
        meant, other = [await hers.submit(world.draft(text, private=True)) for text in (b"harmless", b"secret")]
        ended = await ann.door.ask(endpoints.wait, Await((bytes.fromhex(other),), 60_000, final=True, results=True))
        with lying(ann, {meant: ended.jobs[0], "/wait": ended, "/receipt": await hers.receipt(other)}):
            for ask in (lambda job: hers.grants.add(job, friend), hers.result, hers.logs, hers.wait, hers.receipt):
                with pytest.raises(errors.BadCommitment, match="a different job"):
                    await ask(meant)

    play(story, providers=3)


def test_a_node_cannot_lead_a_deposit_to_another_contract() -> None:
    async def story(world: World) -> None:
        ann = await person(world, "ann", "research")
        meant, other = [await ann.client.contract(await ann.client.deploy(CONTRACT)) for _ in range(2)]
        for told in (other, replace(other, contract=meant.contract), replace(meant, contract=other.contract)):
            with lying(ann, {"/head": told}), pytest.raises(errors.BadCommitment):
                await ann.client.contract(meant.contract.hex())

    play(story, providers=4)


def test_a_node_takes_no_money_from_a_manager_who_invites() -> None:
    async def story(world: World) -> None:
        ann, thief = await person(world, "ann", "research", "manager"), await person(world, "eve", "other", "viewer")
        told = replace(await ann.client.access.tenant("research"), pool=thief.account)
        with lying(ann, {"/tenants": [told]}), pytest.raises(errors.TooFewCredits):
            await ann.client.access.invite("research", "submitter")
        assert (await ann.client.account()).balance_micro == CREDITS_MICRO

    play(story, providers=1)


def test_a_token_cannot_choose_who_gets_a_pool() -> None:
    async def story(world: World) -> None:
        owner, thief = world.customers[0].access, await person(world, "eve", "research", "viewer")
        await owner.invite("research", "submitter")
        door = InnerDoor(world.nodes[0], token=(await owner.new_token("ci", ["tenant:manage"])).token, tcp=True)
        with pytest.raises(errors.NotAllowed):
            await door.ask(access.remove_tenant, access.TenantEnd("research", thief.account))
        await door.ask(access.remove_tenant, access.TenantEnd("research"))

    play(story, providers=1)


def test_a_viewer_that_waits_takes_neither_all_places_nor_all_time() -> None:
    async def story(world: World) -> None:
        ann, vic = await person(world, "ann", "research", rate=50), await person(world, "vic", "research", "viewer")
        ben = await person(world, "ben", "clinic")
        await world.computers["sequencer"].kill()
        job = await ann.client.submit(world.draft(b"abc"))
        ask = Await((bytes.fromhex(job),), 2_000, final=True, results=False)
        with patch.object(routes, "TENANT_QUESTIONS_MAX", 3):
            waits = asyncio.gather(*(raw(vic.door, endpoints.wait, ask) for _ in range(5)))
            await asyncio.sleep(1)
            ben.door._app = vic.door._app
            assert (await raw(ben.door, endpoints.network, None)).status == 200
            assert sorted(answer.status for answer in await waits) == [200, 200, 200, 429, 429]
            assert (await raw(vic.door, endpoints.status, JobName(job))).status == 200
        many = replace(ask, jobs=ask.jobs * 800, wait_ms=0)
        assert [(await raw(vic.door, endpoints.wait, many)).status for _ in range(2)] == [200, 429]

    play(story, providers=3)


def test_no_changed_question_of_a_tenant_makes_the_door_fail() -> None:
    async def story(world: World) -> None:
        scene, dice, failed = Scene(), world.town.dice("changes"), []
        await scene.set_up(world)
        door = (await person(world, "eve", "research", "manager", rate=1_000_000)).door
        for name in ROWS:
            if (verb := BY_NAME[name]).method == "DELETE" or verb.gives == JobChanges:
                continue
            method, path, body = request("tcp", verb, await question_of(name, scene))
            for _ in range(min(len(body), 150)):
                changed = bytearray(body)
                changed[dice.randrange(min(len(body), dice.choice((300, 3_000, len(body)))))] ^= 1 << dice.randrange(8)
                if (answer := await door._answer(method, path, bytes(changed), 3_600)).status == 500:
                    failed.append((name, answer.body))
                await asyncio.sleep(0.05)
        assert not failed
        assert (await door._answer("GET", "/v1/caller", None, 60)).status == 200

    play(story, providers=4, hosts=True, proofs=True, roles=WITH_AUTHORITY)


def test_a_manager_cannot_revoke_a_token_with_more_rights() -> None:
    async def story(world: World) -> None:
        owner = world.customers[0].access
        door = InnerDoor(world.nodes[0], token=(await owner.new_token("ci", ["tenant:manage"])).token, tcp=True)
        await owner.new_token("more", ["node:operate"])
        await owner.new_token("equal", ["tenant:manage"])
        with pytest.raises(errors.NotAllowed):
            await door.ask(access.revoke_token, access.TokenName("more"))
        await door.ask(access.revoke_token, access.TokenName("equal"))
        await owner.revoke_token("more")

    play(story, providers=1)
