"""A native service keeps each acknowledged write and no undone one, through splits, crashes and a bad network."""

from __future__ import annotations

import asyncio
from itertools import product

import pytest
from msgspec.structs import replace
from tests.products.services.world.test_services import hosted, now_s, with_liar
from tests.support.fakes.scripted_apps import AppScript
from tests.support.long_mode import sample, seeds
from tests.world.products.hosts import visit
from tests.world.products.lying_hosts import LyingHost
from tests.world.products.native_visits import NativeVisits
from tests.world.simulation.weather import Weather
from tests.world.simulation.world import World

from quorate.products.services.node.host import replica
from quorate.products.services.rules.slot_execution import UNDONE

pytestmark = pytest.mark.slow


STEPS = (
    (b"slot_drafted", 1),
    (b"draft_ran", 0),
    (b"draft_ran", 6),
    (b"slot_opened", 0),
    (b"slot_opened", 1),
    (b"slot_opened", 2),
    (b"slot_ran", 0),
    (b"slot_ran", 6),
    (b"message_served", 0),
)
"""The steps from a run to its reply. Each is a kind of peer message, and how many of that kind have been sent."""


@pytest.fixture
def script(monkeypatch: pytest.MonkeyPatch) -> AppScript:
    """Members sweep their disks at every snapshot, so that a chunk which nothing protects is soon gone."""
    monkeypatch.setattr(replica, "SWEEP_BYTES_MIN", 0)
    monkeypatch.setattr(replica, "RECENT_HEADS", 2)
    monkeypatch.setattr(LyingHost, "liars", {})
    return AppScript.install(monkeypatch)


def test_a_write_counts_exactly_if_three_members_reach_the_same_result(script: AppScript) -> None:
    async def story(world: World) -> None:
        visits = await NativeVisits.open(world, script)
        for split in (b"aabb", b"abab", b"aabc", b"bcaa", b"abcd"):
            assert await visits.write(b"split:" + split) == UNDONE
        for split in (b"aaab", b"baaa"):
            assert (await visits.write(b"split:" + split)).status == 200
        # At its limit, two members finish the request just in time, and the other two stop it.
        assert await visits.write(b"split:aabb wait:9.9,9.9,10,10") == UNDONE
        assert await visits.write(b"split:aabb wait:10,10,1,1") == UNDONE
        assert (await visits.write(b"split:abaa wait:0,0,0,1.5")).status == 200
        # The leader must fetch an end and a state of the largest size.
        assert (await visits.write(b"split:baaa " + bytes(1_048_000))).status == 200
        began_s = now_s()
        assert (await visits.write(b"wait:0,0,0,10")).status == 200
        assert (await visits.write()).status == 200
        assert now_s() - began_s < 1, "three members have waited for the fourth"
        await visits.verify()
        visits.require_calm()

    hosted(story)


def test_a_visitor_who_splits_the_vote_on_purpose_harms_no_other_write_and_no_member(script: AppScript) -> None:
    async def story(world: World) -> None:
        visits = await NativeVisits.open(world, script)

        async def write_in_turn() -> list[int]:
            return [(await visits.write()).status for _ in range(3)]

        splits = [b"split:aabb wait:4,4,4,4"] * 10 + [b"split:aaab"] * 4 + [b"split:baaa"] * 4
        splitting = asyncio.gather(*map(visits.write, splits))
        assert await asyncio.gather(write_in_turn(), write_in_turn()) == [[200] * 3] * 2
        assert (await splitting).count(UNDONE) == 10
        assert max(runs for (_, body), runs in script.runs.items() if body) <= 3, "splits have multiplied the work"
        await visits.verify()
        visits.require_calm()

    hosted(story, providers=5)


def test_a_leader_may_die_at_each_step_between_run_and_commit(script: AppScript) -> None:
    async def story(world: World) -> None:
        visits = await NativeVisits.open(world, script)
        for words, (noun, passed) in product((b"once", b"split:aabb"), STEPS):
            leader = visits.service.leader
            reply = await (await visits.kill_during_write(words, [leader], noun, passed))
            assert reply == UNDONE or words != b"split:aabb"
            assert (await visits.write()).status == 200
            await leader.start()
            await visits.service.settled()
        await visits.verify()

    hosted(story)


def test_all_members_may_restart_at_each_step_though_no_run_can_be_repeated(script: AppScript) -> None:
    async def story(world: World) -> None:
        visits = await NativeVisits.open(world, script)
        # In the last case the leader differs, so it has the decided state only from the others.
        for words, noun, passed in (*((b"once", *step) for step in STEPS), (b"split:baaa once", b"slot_opened", 0)):
            writing = await visits.kill_during_write(words, visits.members, noun, passed)
            runs = script.runs.copy()
            for member in visits.members:
                await member.start()
            reply = await asyncio.wait_for(writing, 60)
            await visits.service.settled()
            if noun in (b"slot_opened", b"slot_ran", b"message_served"):
                assert (reply.status, script.runs) == (200, runs), "a decided write has run again"
        await visits.verify()

    hosted(story)


def test_a_write_whose_fate_is_unknown_says_so_and_counts_once(script: AppScript) -> None:
    async def story(world: World) -> None:
        visits = await NativeVisits.open(world, script)
        writing = await visits.kill_during_write(b"once", visits.members[2:], b"slot_opened", 0)
        await asyncio.sleep(20)
        assert (visits.unknown, writing.done()) == (1, False)
        for member in visits.members[2:]:
            await member.start()
        assert (await writing).status == 200
        await visits.verify()

    hosted(story)


def test_a_gateway_waits_for_a_slow_call_of_members_that_respond(script: AppScript) -> None:
    async def story(world: World) -> None:
        visits = await NativeVisits.open(world, script)
        assert (await visits.write(b"wait:25,25,25,25")).status == 200
        assert visits.unknown == 0
        slow_read = replace(visit(b"wait:25,25,25,25", b"read").request, method="GET")
        assert (await visits.gateway.read("book", slow_read, "")).reply.status == 200

    hosted(story)


def test_a_member_that_joins_later_knows_what_was_undone_and_runs_nothing_again(script: AppScript) -> None:
    async def story(world: World) -> None:
        visits = await NativeVisits.open(world, script)
        for words in (b"once", b"split:aabb", b"split:baaa once", b"split:abcd"):
            await visits.write(words)
        runs = script.runs.copy()
        leaving = visits.members[3]
        await leaving.node.drain.change("drained")
        await asyncio.sleep(8)
        assert leaving.node_id not in visits.service.record.members
        await visits.verify()
        assert script.runs == runs
        dead = next(member for member in visits.members if member.node_id in visits.service.record.members)
        await dead.kill()  # so the newcomer has to sign
        assert (await visits.write()).status == 200
        await visits.verify(but=(dead,))

    hosted(story, providers=5)


@pytest.mark.parametrize("seed", seeds(4))
def test_the_promises_hold_under_splits_kills_losses_cuts_and_a_liar(script: AppScript, seed: int) -> None:
    async def story(world: World) -> None:
        visits = await NativeVisits.open(world, script)
        dice = world.town.dice("faults")
        liars = (dice.choice(visits.members),) if seed % 2 else ()
        LyingHost.liars.update({liar.node_id: "anything" for liar in liars})

        async def write_at_random() -> None:
            for _ in range(sample(6, large=15)):
                split = b"split:" + bytes(dice.choices(b"aaaabc", k=4))
                wait = b"wait:" + b",".join(dice.choices([b"0", b"0", b"0.3", b"3"], k=4))
                await visits.write(b" ".join(word for word in (split, wait, b"once") if dice.random() < 0.4))
                await asyncio.sleep(dice.uniform(0, 1))

        world.wire.change(Weather(drop_per_mille=50, duplicate_per_mille=20, reorder_per_mille=50, delay_ms_max=60))
        writing = asyncio.gather(*(write_at_random() for _ in range(5)))
        while not writing.done():
            victims = dice.sample(visits.members, dice.choice([1, 1, 1, 2, 4]))
            if dice.random() < 0.25:
                rest = [one.node_id for one in world.computers.values() if one not in victims]
                world.wire.network.partition([victim.node_id for victim in victims], rest)
            else:
                for victim in victims:
                    await victim.kill()
            await asyncio.sleep(dice.uniform(0, 3))
            world.wire.network.heal()
            for victim in (one for one in victims if not one.up):
                await victim.start()
            await asyncio.sleep(dice.uniform(0, 8))
        await writing
        world.wire.change(Weather())
        LyingHost.liars.clear()
        await visits.verify(but=liars)
        assert {offender for _, offender in world.money.slashed} <= {liar.node_id for liar in liars}

    with_liar(story, seed=seed, longest_s=sample(1_000, large=3_000))
