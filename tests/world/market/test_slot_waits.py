"""With the clients' own timeouts, being idle or quick wins a provider no place in a vote, a jury or a spot check."""

from __future__ import annotations

import asyncio

import msgspec
import pytest
from tests.world.simulation.guests import PROGRAM
from tests.world.simulation.world import LIMITS, World, play

from quorate import Job, ResourceLimits, errors
from quorate.client.submission import spot_checks
from quorate.jobs.requester.state import LATE
from quorate.model.units import DAY_MS, HOUR_MS, KIB

pytestmark = pytest.mark.slow

BUSY_S = 400
"""Longer than the 300 s after which a waiting member once lost its place."""


def job_of(given=b"abc"):
    return Job.builder().wasm(PROGRAM).limits(LIMITS).public_input(given)


def vote(given=b"abc"):
    return job_of(given).proof("quorum", threshold=3).replication(4)


def state_of(world, job):
    return world.nodes[0].desk.state(bytes.fromhex(job))


def members_of(world, job):
    return [[slot.member for slot in past.slots] for past in state_of(world, job).rounds]


def fill_slots(world, names, seconds=BUSY_S):
    for name in names:
        world.computers[name].role.engine.fill_slots(seconds)


def now_s():
    return asyncio.get_running_loop().time()


def test_a_waiting_job_keeps_the_members_that_were_drawn_first():
    async def story(world: World):
        fill_slots(world, world.town.providers)
        job = await world.submit(vote().build())
        assert await world.result(job) == b"cba"
        state = state_of(world, job)
        assert (state.terms.timeouts.transfer_ms, state.terms.timeouts.until_start_ms) == (300_000, DAY_MS - 1)
        assert members_of(world, job) == [[entry.provider for entry in state.order[:4]]]

    play(story)


def test_a_short_timeout_brings_substitutes_and_the_quote_says_what_that_risks():
    async def story(world: World):
        client, hurried = world.customers[0], vote().timeouts(transfer_ms=20_000).build()
        assert "idle colluders can get every place" in (await client.quote(hurried)).risk.under_load
        assert (await client.quote(vote().build())).risk.under_load == ""
        fill_slots(world, world.town.providers, 30)
        job = await world.submit(hurried)
        assert await world.result(job) == b"cba"
        assert len(members_of(world, job)[0]) == 6

    play(story)


def test_a_waiting_member_may_go_once_three_have_committed_and_loses_no_experience():
    async def story(world: World):
        fill_slots(world, world.town.providers[1:])
        fill_slots(world, ["p00"], 3 * BUSY_S)
        began_s = now_s()
        job = await world.submit(vote().build())
        assert await world.result(job) == b"cba"
        assert now_s() - began_s < BUSY_S + 310, "the others' wait for their slots is not granted again"
        assert [slot.gone for slot in state_of(world, job).current.slots if slot.gone] == [LATE]
        await world.customers[0].wait_settled(job)
        scores = [world.nodes[0].role.experience.score(f"operator-{number}", "wasm") for number in range(4)]
        assert scores == [5_000, 5_050, 5_050, 5_050]

    play(story, providers=4)


def test_a_stuck_transfer_is_noticed_long_before_the_wait_ends():
    async def story(world: World):
        async def never_answer(*_):
            await asyncio.sleep(1)
            raise errors.WorldError("timed out waiting for the peer")

        for name in world.town.providers:
            world.computers[name].node.ports.transport.fetch = never_answer
        began_s = now_s()
        job = await world.submit(vote(bytes(900 * KIB)).build())
        with pytest.raises(errors.JobRejected, match="blob_missing"):
            await world.result(job)
        assert now_s() - began_s < 300

    play(story)


def test_a_job_whose_client_never_sends_its_keys_releases_its_credits_after_five_minutes():
    async def story(world: World):
        client = world.customers[0]
        builder = Job.builder().wasm(PROGRAM).private_input(b"abc").with_ownership_proof()
        job = (await client._submitter.submit_unwrapped(builder.build())).hex()
        named = (await client._submitter.submit_unwrapped(builder.timeouts(transfer_ms=DAY_MS).build())).hex()
        await asyncio.sleep(290)
        assert not state_of(world, job).ended_ms
        await asyncio.sleep(20)
        assert state_of(world, job).error == "TransferTimeout"
        assert not state_of(world, named).ended_ms, "a day that the user has asked for also holds for the keys"
        await client.cancel(named)

    play(story)


def test_load_changes_no_weight_in_a_vote_or_a_second_opinion():
    async def story(world: World):
        fill_slots(world, world.town.providers, 20)  # no job ends meanwhile, so all scores stay equal
        busy = job_of(b"long 3").proof("trust").operators("operator-1")
        unchecked = job_of().proof("trust").build()
        drafts = {
            "vote": vote().build(),
            "rerun": job_of().proof("rerun").build(),
            "second opinion": spot_checks._exclude(unchecked, "operator-0"),
            "unchecked": unchecked,
        }

        async def rosters():
            return {name: state_of(world, await world.submit(draft)).roster for name, draft in drafts.items()}

        idle = await rosters()
        await world.customers[0].submit_many([busy.build()] * 24)
        await asyncio.sleep(1)
        loaded = await rosters()
        assert None not in idle.values()
        assert [name for name in drafts if loaded[name] != idle[name]] == ["unchecked"]

    play(story)


def test_a_jury_waits_for_busy_jurors_although_a_quick_liar_has_completed_its_count():
    """Four of five must agree. The cheat's job has a short timeout, one juror lies, and one is busy for long."""

    async def story(world: World):
        client = world.customers[0]
        bought = job_of().proof("quorum").replication(2).operators("operator-0", "operator-1")
        job = await world.submit(bought.timeouts(transfer_ms=5_000).build())
        assert await world.result(job) != b"cba"
        await client.wait_settled(job)
        fill_slots(world, ["p06"])
        jury = await client.wait_settled(await client.dispute(job), 2 * BUSY_S)
        assert len(jury.refuted) == 2

    play(story, providers=7, members={"colluder": 3})


@pytest.mark.parametrize(
    ("proof", "run_hours", "term_hours", "wait_hours"),
    [
        ("quorum", 1, 168, 24),
        ("quorum", 24, 168, 24),
        ("rerun", 24, 168, 17),
        ("quorum", 1, 12, 2),
        ("quorum", 1, 3.5, 0),
    ],
)
def test_the_wait_fits_the_term_of_the_network(proof, run_hours, term_hours, wait_hours):
    async def story(world: World):
        builder = vote() if proof == "quorum" else job_of().proof(proof)
        job = await world.submit(builder.limits(ResourceLimits(run_ms=run_hours * HOUR_MS)).build())
        assert await world.result(job) == b"cba"
        timeouts = state_of(world, job).terms.timeouts
        assert (timeouts.until_start_ms + 1) // HOUR_MS == wait_hours
        assert timeouts.transfer_ms == 300_000

    term_ms = int(term_hours * HOUR_MS)
    play(story, providers=12, genesis=lambda genesis: msgspec.structs.replace(genesis, term_ms_max=term_ms))


def test_the_last_of_several_rounds_waits_for_a_busy_member_that_outvotes_a_quick_liar():
    async def story(world: World):
        fill_slots(world, world.town.providers, 10)
        job = await world.submit(vote().build())
        await asyncio.sleep(2)
        names = {computer.node_id: name for name, computer in world.computers.items()}
        drawn = [names[entry.provider] for entry in state_of(world, job).order]
        for name in (drawn[0], drawn[1], drawn[4]):  # two spoil the first round, and one is in the second
            engine = world.computers[name].role.engine
            engine.said = lambda given, honest=engine.said: honest(given + b" with a lie")
        fill_slots(world, [drawn[7]])
        assert await world.result(job) == b"cba"
        assert [len(members) for members in members_of(world, job)] == [4, 4]

    play(story, providers=8, suspects=tuple(f"p{number:02}" for number in range(8)))


@pytest.mark.parametrize(("outage_s", "is_noticed"), [(20, False), (BUSY_S, True)])
def test_an_outage_of_the_requesters_own_link_replaces_nobody(outage_s, is_noticed):
    """The sequencer stays reachable, as on a founder's server. The transport needs some time to notice a lost link."""

    async def story(world: World):
        fill_slots(world, world.town.providers, outage_s + 60)
        job = await world.submit(vote().build())
        await asyncio.sleep(30)
        drawn, node = members_of(world, job), world.nodes[0].node
        if not is_noticed:
            known = node.peers()
            node.peers = lambda: known
        server = [node.node_id, world.computers["sequencer"].node_id]
        world.wire.network.partition(server, {world.computers[name].node_id for name in world.town.providers})
        await asyncio.sleep(outage_s)
        world.wire.network.heal()
        assert await world.result(job) == b"cba"
        assert members_of(world, job) == drawn

    play(story)


def test_a_provider_does_not_wait_a_day_for_the_voucher_of_a_job_that_has_dropped_it():
    async def story(world: World):
        provider = world.computers["p00"]
        await world.customers[0].channels.open("p00", 5 * 10**7)
        await asyncio.sleep(3)
        job = await world.submit(job_of(b"long 3").proof("trust").build())
        await asyncio.sleep(1)
        assert state_of(world, job).terms.channel
        world.wire.network.partition([world.nodes[0].node_id], [provider.node_id])
        await asyncio.sleep(40)
        world.wire.network.heal()
        assert provider.role.leases.live
        await asyncio.sleep(700)
        assert not provider.role.leases.live

    play(story, providers=1)
