"""Nodes over days and years: what goes, what stays, and that forgetting harms nobody."""

from __future__ import annotations

import asyncio
import dataclasses
from collections import Counter
from pathlib import Path

import pytest
from tests.world.simulation.clock import VirtualLoop
from tests.world.simulation.computers import Computer
from tests.world.simulation.guests import PROGRAM
from tests.world.simulation.world import Story, World, play

from quorate import Job
from quorate.crypto.digests import blob_digest
from quorate.errors import NoNetwork, ResultGone, UnknownJob
from quorate.jobs import admission
from quorate.language.assembler import assemble
from quorate.ledger import contracts
from quorate.model.job_listing import JobFilter
from quorate.model.units import JobId, NodeId
from quorate.node.retention import expiry_index
from quorate.receipt.verify import check

pytestmark = pytest.mark.slow


DAY_S = 86_400
LARGE = b"large enough for a file" * 2_000
COUNTER = assemble((Path(__file__).parents[3] / "examples" / "contracts" / "counter.mha").read_text())
FOR_EVER = {"believed", "own_offer", "blob_readers_added"}
BY_COUNT = {"work"}
"""A provider keeps a fixed number of its latest runs for `node earnings`, however old they are."""
OF_OFFERS = {"offer", "stamp", "calendar", "last_use"}
"""Providers go on making offers."""


def live(story: Story, providers: int = 3, **cast: int) -> None:
    async def told(world: World) -> None:
        await story(world)
        world.submitted.clear()  # the world would ask for their results at its end

    play(told, providers=providers, longest_s=2_000 * DAY_S, **cast)


def leap(days: float) -> None:
    loop = asyncio.get_running_loop()
    assert isinstance(loop, VirtualLoop)
    loop.leap(days * DAY_S)


async def later(days: float) -> None:
    """Lets what is under way end, lets the days pass at once, and gives the nodes time to sweep."""
    await asyncio.sleep(2)
    leap(days)
    await asyncio.sleep(2)


async def restart(*computers: Computer) -> None:
    for computer in computers:
        await computer.kill()
        await computer.start()


async def done(world: World, given: bytes, *, private: bool = False, place: int = 0) -> str:
    job = await world.submit(world.draft(given, private=private), place)
    assert await world.result(job, place) == given[::-1]
    return job


def blobs(computer: Computer) -> set[bytes]:
    """Looks at the disk itself, because asking the node would count as a use."""
    disk = computer.disk
    return {*dict(disk.store.scan("blob")), *disk.blobs._blobs, *disk.blobs._partial}


def result_of(world: World, job: str) -> bytes:
    """The digest of a public result."""
    return world.jobs.states[JobId(bytes.fromhex(job))].acknowledged[0]


def rows(computer: Computer) -> Counter[str]:
    return +Counter({kind: len(table) for kind, table in computer.disk.store._kinds.items()})


async def has_valid_receipt(world: World, job: str) -> bool:
    return check(await world.customers[0].receipt(job), network=world.town.network).outcome == "valid"


def test_blobs_go_after_2_and_30_days_and_the_rest_after_a_year() -> None:
    async def story(world: World) -> None:
        client, node, provider = world.customers[0], world.nodes[0], world.computers["p00"]
        jobs = [await done(world, b"abc", private=True), await done(world, LARGE)]
        views, at_provider, at_node = await client.list(), blobs(provider), blobs(node)
        stamps = dict(node.disk.store.scan("stamp"))
        await later(1.99)
        assert blobs(provider) == at_provider != set()
        await later(0.11)
        assert not blobs(provider)
        assert set(rows(provider)) == {"old_lease", "volume_lease", "calendar", *FOR_EVER, *BY_COUNT}
        await later(27.89)
        assert blobs(node) == at_node
        assert await world.result(jobs[0]) == b"cba"
        await later(1.2)
        assert not blobs(node)
        for ask in (client.result, client.wait, client.logs):
            with pytest.raises(ResultGone, match=r"removed on 2027-02-15 .*30 days.*--keep"):
                await ask(jobs[0])
        await later(333.7)
        await restart(node)
        assert await client.list() == views
        assert [(await client.status(job[:7])).job for job in jobs] == jobs
        assert [await has_valid_receipt(world, job) for job in jobs] == [True, True]
        await later(0.3)
        with pytest.raises(UnknownJob, match="365 days"):
            await client.status(jobs[0])
        assert set(rows(provider)) == FOR_EVER | BY_COUNT
        assert set(rows(node)) <= FOR_EVER | OF_OFFERS | {"access_log", "access_pages", "experience"}
        assert "submit" not in {line.verb for line in (await client.access.log(1_000)).lines}
        assert not stamps.keys() & dict(node.disk.store.scan("stamp")).keys()
        await done(world, b"the client sends its program again")

    live(story)


def test_keep_holds_for_older_jobs_too_and_can_be_taken_back() -> None:
    async def story(world: World) -> None:
        job, both = await done(world, b"abc"), (world.nodes[0], world.computers["p00"])
        await later(1)
        world.town.keep_days = 500
        await restart(*both)
        await later(498)
        assert await world.result(job) == b"cba"
        assert await has_valid_receipt(world, job)
        assert result_of(world, job) in blobs(both[1])
        world.town.keep_days = 0
        await restart(*both)
        await later(0.1)
        assert not blobs(both[1])
        assert not await world.customers[0].list()

    live(story)


def test_a_blob_stays_for_a_newer_job_and_for_the_other_role() -> None:
    async def story(world: World) -> None:
        own = await done(world, LARGE)
        await later(1)
        _, other = [await world.submit(world.draft(given, "quorum of 4"), 1) for given in (LARGE, b"abc")]
        await later(1.5)
        assert all(blob_digest(LARGE) in blobs(world.computers[name]) for name in ("p00", "p01", "p02", "node0"))
        assert result_of(world, other) in blobs(world.nodes[0])
        await later(2)
        assert result_of(world, other) not in blobs(world.nodes[0])
        assert await world.result(own) == LARGE[::-1]

    live(story, nodes=2, both=1)


def test_a_job_that_is_not_settled_keeps_its_blobs_and_stamps() -> None:
    async def story(world: World) -> None:
        node, provider, sequencer = (world.computers[name] for name in ("node0", "p00", "sequencer"))
        job = await world.submit(world.draft(LARGE))
        while not provider.role.leases.live:
            await asyncio.sleep(0.001)
        await sequencer.kill()
        await later(40)
        assert {blob_digest(LARGE), result_of(world, job)} <= blobs(provider) & blobs(node)
        await restart(node, provider, sequencer)
        assert await world.result(job) == LARGE[::-1]
        assert await has_valid_receipt(world, job)

    live(story)


def test_an_unused_upload_and_half_a_download_go_also_after_a_kill() -> None:
    async def story(world: World) -> None:
        node = world.nodes[0]
        await node.node.ports.blobs.put(LARGE)
        await node.node.ports.blobs.append(blob_digest(b"whole"), 0, b"who")
        await asyncio.sleep(1.5)
        await restart(node)
        await later(29)
        assert len(blobs(node)) == 2
        await later(1.2)
        assert not blobs(node)

    live(story)


@pytest.mark.parametrize("while_it_goes", [False, True])
def test_a_blob_that_was_said_to_be_there_stays(while_it_goes: bool) -> None:
    async def story(world: World) -> None:
        node = world.nodes[0].node
        digest = await node.ports.blobs.put(b"old")
        await asyncio.sleep(2)
        leap(31)
        while while_it_goes and digest not in node.sweeper.leaving:
            await asyncio.sleep(0.0001)
        is_there = await node.ports.blobs.has(digest)
        await later(0.9)
        assert is_there == (digest in blobs(world.nodes[0])) != while_it_goes

    live(story)


def test_kills_during_sweeps_lose_no_receipt_and_leave_no_blob(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(expiry_index, "PAGE_THINGS_MAX", 3)

    async def story(world: World) -> None:
        node, dice = world.nodes[0], world.town.dice("kills")
        jobs = [await done(world, LARGE[: 10_000 * size]) for size in range(1, 6)]
        leap(31)
        while blobs(node):
            while not node.node.sweeper.is_sweeping:
                await asyncio.sleep(0.001)
            await asyncio.sleep(dice.uniform(0, 0.015))
            await restart(node)
            await asyncio.sleep(0.05)
            leap(3)
        assert 3 < node.kills < 60
        assert [await has_valid_receipt(world, job) for job in jobs] == [True] * 5

    live(story)


def test_a_provider_does_not_run_again_what_it_has_forgotten(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(admission, "TERM_MS_MAX", 1 << 50)  # a hostile node takes a job that hardly ever expires

    async def story(world: World) -> None:
        provider, heard = world.computers["p00"], list[tuple[NodeId, NodeId, bytes]]()
        world.wire.taps.append(lambda *envelope: heard.append(envelope))
        slow = Job.builder().wasm(PROGRAM).public_input(b"abc").replication(3).timeouts(transfer_ms=2 * DAY_S * 1000)
        slow = slow.timeouts(verify_ms=DAY_S * 1000 // 4)  # three such rounds still fit the longest term
        draft = dataclasses.replace(slow.build(), expires_in_ms=999 * DAY_S * 1000)
        await world.result(await world.submit(draft))
        again = [data for *way, data in heard if way == [world.nodes[0].node_id, provider.node_id]]
        for days in (2.1, 365):  # at first the agreement is still valid
            await later(days)
            await world.nodes[0].node.ports.blobs.put(PROGRAM.read_bytes())
            for envelope in again:
                await provider.node._arrived(world.nodes[0].node_id, envelope)
            await asyncio.sleep(2)
            assert not {"lease", "ended_lease"} & set(rows(provider))
            assert not blobs(provider)

    live(story)


@pytest.mark.parametrize("years", [10, -10])
def test_a_wrong_wall_clock_removes_nothing_at_once(years: int) -> None:
    async def story(world: World) -> None:
        node, job = world.nodes[0], await done(world, b"abc")
        node.clock.ahead_ms = years * 365 * DAY_S * 1000
        await restart(node)
        digest = await node.node.ports.blobs.put(b"meanwhile")
        await later(1)
        node.clock.ahead_ms = 0
        await restart(node)
        await later(1)
        assert await world.result(job) == b"cba"
        assert digest in blobs(node)

    live(story)


def test_a_contract_keeps_its_program_and_its_last_state() -> None:
    async def story(world: World) -> None:
        client = world.customers[0]
        contract = await client.deploy(COUNTER)

        async def call() -> str:
            job = await client.submit(Job.builder().call(await client.contract(contract), "add", 1).build())
            assert (await client.wait(job)).ok
            return job

        await later(40)
        first, last = await call(), await call()
        head = world.jobs.states[bytes.fromhex(last)].settled.call.state
        await later(40)
        assert await has_valid_receipt(world, first), "it shows the outcome of the call"
        await later(400)
        assert blobs(world.nodes[0]) == {blob_digest(COUNTER), head}
        assert sum(blobs(world.computers[name]) == {blob_digest(COUNTER), head} for name in world.town.providers) >= 3
        await call()

    live(story, providers=4)


def test_a_start_a_list_and_a_prefix_read_no_other_old_job() -> None:
    async def story(world: World) -> None:
        node, client = world.nodes[0], world.customers[0]
        jobs = [await done(world, b"%d" % number) for number in range(4)]
        for job in jobs[:2]:
            node.disk.store._kinds["ended_job"][bytes.fromhex(job)] = b"who reads this fails"
        await restart(node)
        assert [view.job for view in await client.list(2)] == [jobs[3], jobs[2]]
        assert (await client.status(jobs[2][:5])).job == jobs[2]
        assert not (await node.desk.page({node.node_id}, JobFilter.of("", "", 0), b"", 9)).jobs, "another account"

    live(story)


def test_a_client_key_stays_for_a_year() -> None:
    async def story(world: World) -> None:
        await done(world, b"abc")
        for days, keys in ((364.9, 1), (0.3, 0)):
            await later(days)
            assert rows(world.nodes[0])["client_key"] == keys

    live(story)


def test_a_state_whose_settlement_was_missed_stays_until_a_newer_head_is_known() -> None:
    async def story(world: World) -> None:
        client, provider = world.customers[0], world.computers["p00"]
        contract = await client.deploy(COUNTER)

        async def call() -> str:
            return await client.submit(Job.builder().call(await client.contract(contract), "add", 1).build())

        async def head_after(job: str) -> bytes:
            assert (await client.wait(job)).ok
            return world.jobs.states[bytes.fromhex(job)].settled.call.state

        job = await call()
        while not rows(provider)["holding"]:
            await asyncio.sleep(0.0005)
        await provider.kill()
        missed = await head_after(job)
        await later(2)
        await provider.start()
        while provider.role.leases.live:
            await asyncio.sleep(1)
        await later(40)
        kept = blobs(provider)
        head = await head_after(await call())
        await later(40)
        assert blobs(provider) == {blob_digest(COUNTER), head}
        assert kept >= {blob_digest(COUNTER), missed}

    live(story, providers=4)


@pytest.mark.parametrize("is_refused", [True, False])
def test_a_late_answer_ends_the_hold_of_a_deployment(is_refused: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    if is_refused:
        monkeypatch.setattr(contracts, "storage_price", lambda genesis, size_bytes: 1 << 62)

    async def story(world: World) -> None:
        node, sequencer = world.nodes[0], world.computers["sequencer"]
        await sequencer.kill()
        with pytest.raises(NoNetwork):
            await world.customers[0].deploy(COUNTER)
        await sequencer.start()
        await asyncio.sleep(10)
        await later(40)
        assert (blob_digest(COUNTER) in blobs(node)) != is_refused
        assert dict(node.disk.store.scan("holding")).keys() == dict(sequencer.role.state.contracts.items()).keys()

    live(story, providers=4)
