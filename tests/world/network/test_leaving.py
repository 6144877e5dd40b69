"""Nodes drain, resume and leave while others work. No job is lost, and their money stays theirs."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest
from tests.world.network.test_goodbyes import RUNS, until
from tests.world.network.test_restore import BUSY, RUSH, restore
from tests.world.simulation.customers import customer
from tests.world.simulation.genesis import STAKE_MICRO
from tests.world.simulation.world import World, play

from quorate.client.client import Client
from quorate.errors import JobsUnderWay, NoNetwork, NotServing, PolicyRefused, TooFewCredits
from quorate.model.serialization.codec import decode
from quorate.model.signing.signed_statements import Envelope
from quorate.model.units import NodeId

pytestmark = pytest.mark.slow


def owner(world: World, name: str, folder: Path) -> Client:
    computer = world.computers[name]
    return customer(computer, computer.identity, world.town.genesis, folder, world.town.dice(f"owner of {name}"))


def has_offer(world: World, name: str) -> bool:
    return bool(world.money.state.accounts[world.computers[name].node_id].offers)


def test_one_provider_joins_and_one_leaves_during_50_jobs(tmp_path: Path) -> None:
    async def story(world: World) -> None:
        leaver, work = owner(world, "p00", tmp_path), asyncio.ensure_future(world.work(70, RUSH))
        await until(lambda: len(world.nodes[0].role.jobs.live) >= 50)
        with pytest.raises(JobsUnderWay, match=r"fix: run quorate node drain --wait"):
            await leaver.leave()
        assert has_offer(world, "p00"), "a refusal changes nothing"
        await world.join("p06")
        while (await leaver.drain()).jobs_open:
            assert not has_offer(world, "p00")
            await asyncio.sleep(1)
        left, has = await leaver.leave(), await leaver.account()
        assert (left.member, left.stake_micro, has.stake_micro) == (True, STAKE_MICRO, 0)
        assert left.free_micro == has.balance_micro > 0
        await work
        assert await world.result(await world.submit(world.draft(b"abc", "quorum 6 of 6"))) == b"cba"

    world = play(story, weather=BUSY)
    assert world.ends() == {"completed": 71}
    assert not any(computer.kills for computer in world.computers.values())


def test_a_provider_that_is_drawn_while_it_begins_to_leave_stays_for_the_job(tmp_path: Path) -> None:
    async def story(world: World) -> None:
        computer, late = world.computers["p00"], []

        def hold_back(source: NodeId, target: NodeId, data: bytes) -> bytes | None:
            if target != computer.node_id:
                return data
            if any(plain.noun == "obligations" for plain in decode(data, Envelope).plain):
                late.append((source, target, data))
            return None

        world.wire.meddlers.append(hold_back)
        leaving = asyncio.ensure_future(owner(world, "p00", tmp_path).leave())
        await until(lambda: late)
        job = await world.submit(world.draft(b"abc"))
        await until(lambda: world.money.open)
        world.wire.slip(*late[0])  # it says that nothing is open
        await until(lambda: not computer.node.drain.takes_work)
        world.wire.meddlers.remove(hold_back)
        with pytest.raises(JobsUnderWay, match="is drained and has 1 job"):
            await leaving
        assert await world.result(job) == b"cba"
        assert world.money.state.accounts[computer.node_id].stake_micro == STAKE_MICRO

    play(story, weather=RUNS, providers=3)


def test_the_owner_fetches_the_stake_after_its_delay_and_then_the_membership_ends(tmp_path: Path) -> None:
    async def story(world: World) -> None:
        leaver, computer = owner(world, "p00", tmp_path), world.computers["p00"]
        left = await leaver.leave()
        assert await leaver.leave() == left
        with pytest.raises(TooFewCredits, match="fix: run quorate stake add"):
            await leaver.resume()
        for each in world.computers.values():
            await each.stop()
        await asyncio.sleep((left.due_ms - computer.clock.now_ms()) / 1000 + 1)
        for each in world.computers.values():
            await each.start()
        assert computer.node.drain.state == "left"
        await leaver.send(STAKE_MICRO, "p01")
        assert not (await leaver.leave()).member
        assert world.money.state.accounts[computer.node_id].removed

    play(story, providers=3, longest_s=40 * 86_400)


def test_a_drain_outlasts_an_absent_ledger_and_a_crash_until_the_node_resumes(tmp_path: Path) -> None:
    async def story(world: World) -> None:
        provider, computer, ledger = owner(world, "p00", tmp_path), world.computers["p00"], world.computers["sequencer"]
        await ledger.kill()
        with pytest.raises(NoNetwork, match="this node is drained"):
            await provider.drain()
        await computer.kill()
        await ledger.start()
        await computer.start()
        await asyncio.sleep(5)
        assert not has_offer(world, "p00")
        assert (await provider.resume()).service == "serving"
        assert await world.result(await world.submit(world.draft(b"abc"))) == b"cba"

    play(story, providers=3)


def test_a_requester_finishes_its_jobs_and_keeps_its_credits() -> None:
    async def story(world: World) -> None:
        await world.join("node1")
        client, job = world.customers[1], await world.submit(world.draft(b"abc"), 1)
        with pytest.raises(JobsUnderWay, match="1 job in progress"):
            await client.leave()
        await client.drain()
        with pytest.raises(NotServing, match="fix: run quorate node resume"):
            await client.submit(world.draft(b"more"))
        assert await world.result(job, 1) == b"cba"
        left = await client.leave()
        assert left.member
        await client.send(left.free_micro, "p00")
        assert not (await client.leave()).member

    play(story, weather=RUNS, providers=3)


def test_the_founder_and_the_ledger_cannot_leave(tmp_path: Path) -> None:
    async def story(world: World) -> None:
        with pytest.raises(PolicyRefused, match="a governor of the network cannot leave"):
            await world.customers[0].leave()
        with pytest.raises(PolicyRefused, match="a sequencer handles no jobs"):
            await owner(world, "sequencer", tmp_path).leave()

    play(story, providers=1)


def test_peers_know_of_a_drain_before_the_ledger_lists_its_offers_again(tmp_path: Path) -> None:
    async def story(world: World) -> None:
        user, provider, draft = world.customers[0], owner(world, "p00", tmp_path), world.draft(b"abc")

        async def seen() -> tuple[str, int]:
            state = next(one.state for one in await user.members() if one.name == "p00")
            return state, len((await user.quote(draft)).offers)

        for pause_s in (3, 3.3, 3.6):
            await asyncio.sleep(pause_s)
            assert await seen() == ("reachable", 4)
            await provider.drain()
            assert await seen() == ("drained", 3)
            await provider.resume()
        await asyncio.sleep(3)
        await provider.leave()
        await world.computers["p00"].stop()
        await asyncio.sleep(30)
        assert await seen() == ("left", 3)
        await world.computers["p00"].start()

    play(story, providers=4)


def test_a_node_that_leaves_right_after_its_restore_has_recovered(tmp_path: Path) -> None:
    async def story(world: World) -> None:
        computer = world.computers["p00"]
        await restore(world, computer, computer.backup())
        await owner(world, "p00", tmp_path).leave()
        await computer.stop()
        await computer.start()
        assert computer.node.drain.state == "left"
        await asyncio.sleep(3)
        assert "fix: quorate network invite" in (await world.customers[0].quote(world.draft(b"abc"))).detail

    play(story, providers=1)
