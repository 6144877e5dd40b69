"""Machines that are far apart, cut off, restarted, or behind NAT. docs/adr/networks.md has the table of
delays."""

from __future__ import annotations

import asyncio
import dataclasses
from collections import Counter
from itertools import combinations

import msgspec
import pytest
from tests.world.network.job_traffic import count_delays
from tests.world.simulation.weather import Weather
from tests.world.simulation.world import Habits, World, play

from quorate.errors import CohortTooLarge
from quorate.jobs.member import lease
from quorate.model.claim import Opening
from quorate.model.serialization.codec import decode, encode
from quorate.model.signing.signed_statements import Envelope
from quorate.model.units import NodeId
from quorate.receipt.verify import check

pytestmark = pytest.mark.slow

FAR = Weather(delay_ms_min=50, delay_ms_max=50, save_ms_min=1, save_ms_max=1, run_ms_min=5, run_ms_max=5)
PRIVATE = Habits(private_per_mille=1000)
LETTERS = {"open_escrow": 1, "assignment": 3, "commit": 3, "round_close": 3, "opening": 9, "delivery": 3, "settle": 1}
"""What one job needs."""


async def private_job(world: World, given: bytes = b"abc", proof: str = "quorum of 3") -> str:
    job = await world.submit(world.draft(given, proof, private=True))
    assert await world.result(job) == given[::-1]
    return job


async def all_complete(world: World) -> None:
    for job, draft in world.submitted.items():
        assert await world.result(job) == draft.input[::-1]
        assert check(await world.customers[0].receipt(job), network=world.town.network).outcome == "valid"


def ids(world: World, *names: str) -> list[NodeId]:
    return [world.computers[name].node_id for name in names]


def behind_nats(world: World, *names: str) -> None:
    """Each of them dials all others, but no two of them meet."""
    for one, other in combinations(ids(world, *names), 2):
        world.wire.network.partition([one], [other])


@pytest.mark.parametrize(
    ("size", "proof", "delays"),
    [(3, "quorum of 3", 15), (3, "trust", 14), (40_000, "quorum of 3", 17), (100_000, "quorum of 3", 19)],
)
def test_the_one_way_delays_of_a_private_job(size: int, proof: str, delays: int) -> None:
    """From submission to result and payment, with copies, and with a program that no member has seen."""
    assert count_delays(size, proof) == (delays - 6, delays)


def test_strangers_add_one_delay() -> None:
    assert count_delays(strangers=True) == (10, 16)


def test_a_public_job_is_copied_while_its_result_travels() -> None:
    assert count_delays(private=False) == (9, 14)
    assert count_delays(private=False, strangers=True) == (10, 14)


def test_no_timer_repeats_a_letter_that_is_only_late(monkeypatch: pytest.MonkeyPatch) -> None:
    """TCP turns a lost packet into a delay: a round trip, or its timer of 300 ms. Here any message may suffer both."""
    said = Counter[str]()
    on_settled = lease.ANY[lease.Settled]

    def count_overtaken(state, event, now):
        """A member delivers nothing if the settlement overtakes the reveal of a peer."""
        said["delivery"] += state.stage == "opened" and len(state.openings) < 2
        return on_settled(state, event, now)

    monkeypatch.setitem(lease.ANY, lease.Settled, count_overtaken)

    def count(source: NodeId, target: NodeId, envelope: bytes) -> None:
        opened = decode(envelope, Envelope)
        said.update(letter.noun for letter in (*opened.plain, *opened.leaves) if letter.noun in LETTERS)

    async def story(world: World) -> None:
        world.wire.taps.append(count)
        await world.work(20, PRIVATE)
        await all_complete(world)

    play(story, weather=dataclasses.replace(FAR, delay_ms_max=450), providers=4)
    assert said == {noun: 20 * each for noun, each in LETTERS.items()}


def test_jobs_complete_if_whole_letters_are_lost() -> None:
    async def story(world: World) -> None:
        await world.work(20, PRIVATE)
        await all_complete(world)

    world = play(story, weather=dataclasses.replace(FAR, drop_per_mille=10))
    assert world.wire.network.counts.dropped
    assert not world.money.slashed


@pytest.mark.parametrize("apart", [("p00",), ("sequencer",), ("sequencer", "node0")])
def test_jobs_outlive_a_partition(apart: tuple[str, ...]) -> None:
    async def story(world: World) -> None:
        await world.work(5, PRIVATE._replace(jobs_per_second=10))
        world.wire.network.partition(ids(world, *apart), ids(world, *set(world.computers) - set(apart)))
        await asyncio.sleep(6)
        world.wire.network.heal()
        await all_complete(world)
        await private_job(world)

    world = play(story, weather=FAR, providers=3)
    assert world.wire.network.counts.cut
    assert not world.money.slashed


def test_others_take_over_from_a_provider_that_stays_cut_off() -> None:
    async def story(world: World) -> None:
        await world.work(5, PRIVATE._replace(jobs_per_second=10))
        apart = max(world.town.providers, key=lambda name: len(world.computers[name].role.leases.live))
        world.wire.network.partition(ids(world, apart), ids(world, *set(world.computers) - {apart}))
        await all_complete(world)

    assert not play(story, weather=FAR, providers=7).money.slashed


def test_jobs_outlive_a_restart_of_the_founders_machine() -> None:
    async def story(world: World) -> None:
        await world.work(5, PRIVATE._replace(jobs_per_second=10))
        founder = [world.computers[name] for name in ("sequencer", "node0")]
        assert world.money.open
        for computer in founder:
            await computer.kill()
        await asyncio.sleep(10)
        for computer in founder:
            await computer.start()
        await all_complete(world)
        await private_job(world)

    assert not play(story, weather=FAR, providers=3).money.slashed


@pytest.mark.parametrize("size", [3, 100_000])
def test_members_that_are_all_behind_nats_deliver(size: int) -> None:
    async def story(world: World) -> None:
        behind_nats(world, *world.town.providers)
        await private_job(world, b"x" * size)
        await all_complete(world)

    play(story, weather=FAR, providers=3)


def test_members_that_cannot_reach_each_other_get_the_votes_from_the_requester() -> None:
    async def story(world: World) -> None:
        def apart(source: NodeId, target: NodeId, envelope: bytes) -> bytes | None:
            return None if source != target and source in providers and target in providers else envelope

        providers = ids(world, *world.town.providers)
        world.wire.meddlers.append(apart)
        await private_job(world)
        await all_complete(world)

    play(story, weather=FAR, providers=3)


def test_a_requester_behind_nat_is_told_what_to_do_about_a_provider_behind_another() -> None:
    """The offer of the newcomer stands on the ledger, but never comes to this requester."""

    async def story(world: World) -> None:
        def apart(source: NodeId, target: NodeId, envelope: bytes) -> bytes | None:
            return envelope if source in known or target != world.nodes[1].node_id else None

        known, client = ids(world, *world.computers), world.customers[1]
        draft = dataclasses.replace(world.draft(b"abc"), left_open=frozenset({"proof"}))
        assert "NAT" not in (await client.quote(draft)).detail
        world.wire.meddlers.append(apart)
        await world.join("p02", operator="home")
        behind_nats(world, "node1", "p02")
        await asyncio.sleep(10)
        assert (await client.node_state()).offers_missing == 1
        assert "WireGuard or Tailscale" in (await client.quote(draft)).detail
        with pytest.raises(CohortTooLarge, match=r"1 more cannot be reached .* WireGuard or Tailscale"):
            await client.fit(draft)
        await private_job(world)

    play(story, weather=FAR, providers=2, nodes=2)


def test_a_false_opening_from_the_node_neither_counts_nor_shuts_out_the_true_one() -> None:
    replace = msgspec.structs.replace

    async def story(world: World) -> None:
        def forge(source: NodeId, target: NodeId, envelope: bytes) -> bytes:
            opened = decode(envelope, Envelope)
            plain = tuple(
                replace(said, body=encode(replace(decode(said.body, Opening), nonce=bytes(32))))
                if said.noun == "opening" and source == world.nodes[0].node_id
                else said
                for said in opened.plain
            )
            return encode(replace(opened, plain=plain))

        behind_nats(world, *world.town.providers)
        world.wire.meddlers.append(forge)
        job = asyncio.ensure_future(private_job(world))
        await asyncio.sleep(5)
        assert not job.done()
        world.wire.meddlers.clear()
        await asyncio.wait_for(job, 3)

    play(story, weather=FAR, providers=3)


def test_twenty_providers_share_the_work() -> None:
    async def story(world: World) -> None:
        await world.work(20, PRIVATE)
        await all_complete(world)

    settled = play(story, weather=FAR, providers=20).money.settlements.values()
    assert len({paid.account for one in settled for paid in one.payments if paid.reason == "price"}) > 10
