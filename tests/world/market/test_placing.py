"""Here or away: a node runs what it can for its owner, and buys the rest."""

from __future__ import annotations

import asyncio
from dataclasses import replace

import pytest
from tests.world.network.tenants import person
from tests.world.simulation.guests import PROGRAM, SLOTS, said_aloud
from tests.world.simulation.world import World, play

from quorate import Job
from quorate.api import endpoints
from quorate.cli.jobs.quote import print_quote_of
from quorate.cli.options.global_options import PLAIN
from quorate.client.client import Client
from quorate.client.draft import ResourceLimits
from quorate.client.drafting.builder import Builder
from quorate.errors import CannotRunHere, ContradictoryOptions, JobCancelled, RunTimeout
from quorate.model.offer import DeviceClass
from quorate.model.units import MIB, JobId
from quorate.receipt.verify import check_json, to_json

OWN_RUN = "ran on the requester's own node: proves nothing to others"


def reverse(given: bytes, *, private: bool = True) -> Builder:
    job = Job.builder().wasm(PROGRAM)
    return job.private_input(given).with_ownership_proof() if private else job.public_input(given)


def owner(world: World, device_class: DeviceClass = "Gateway") -> Client:
    """The client as `connect` makes it at a node with workers."""
    world.nodes[0].role.here._device_class = device_class
    world.customers[0].placer.may_ask = True
    return world.customers[0]


async def proof_of(client: Client, job: Builder) -> str:
    result = await client.run(job.build())
    assert result.decrypt() == b"cba"
    return (await client.status(result.job)).proof


@pytest.mark.parametrize("private", [True, False])
def test_a_job_without_a_proof_runs_here_with_no_letter_and_no_payment(private: bool) -> None:
    async def story(world: World) -> None:
        client = owner(world)
        assert (await client.network()).runs_jobs
        away = await client.run(reverse(b"abc", private=private).away().build())
        await asyncio.sleep(5)
        before, sent = (await client.account()).balance_micro, list[bytes]()
        world.wire.taps.append(lambda source, target, envelope: sent.append(envelope))
        here = await client.run(reverse(b"abc", private=private).build())
        await asyncio.sleep(5)
        named = (bytes.fromhex(here.job), b"brief", b"open_escrow")
        assert not any(name in envelope for name in named for envelope in sent)
        assert (type(here), here.decrypt(), here.ok, here.files()) == (type(away), b"cba", True, away.files())
        assert (here.paid_micro, (await client.account()).balance_micro) == (0, before)
        assert away.paid_micro
        assert await client.logs(here.job) == await client.logs(away.job)
        assert [(one.job, one.state) for one in await client.list()] == [
            (here.job, "completed"),
            (away.job, "completed"),
        ]
        assert (await client.explain(here.job)).state == (await client.timeline(here.job)).job.state == "completed"
        own, bought = [
            check_json(to_json(await client.receipt(one.job)), network=world.town.network) for one in (here, away)
        ]
        assert (own.outcome, own.line, own.accepted, bought.outcome) == ("unauthenticated", OWN_RUN, False, "valid")

    assert len(play(story, providers=3, both=1).money.settlements) == 1


def test_it_runs_while_nobody_else_can_be_reached() -> None:
    async def story(world: World) -> None:
        others = [computer for name, computer in world.computers.items() if name != "node0"]
        for computer in others:
            await computer.kill()
        await asyncio.sleep(30)
        assert await proof_of(owner(world), reverse(b"abc")) == "own"
        for computer in others:
            await computer.start()

    play(story, providers=1, both=1)


@pytest.mark.slow
def test_what_the_user_asks_for_is_bought() -> None:
    async def story(world: World) -> None:
        client = owner(world)
        assert await proof_of(client, reverse(b"abc").proof("trust")) == "trust"
        assert await proof_of(client, reverse(b"abc").replication(2)) == "confirm"
        assert await proof_of(client, reverse(b"abc").away()) == "confirm"
        assert await proof_of(client, reverse(b"abc").operators("operator-0", "operator-1", "operator-2")) == "confirm"
        changed = replace(reverse(b"abc").build(), proof=world.draft(b"", "trust").proof)
        assert not (await client.quote(changed)).is_here
        assert (await client.quote(reverse(b"abc").build())).is_here
        with pytest.raises(CannotRunHere, match="cannot serve a job with a choice of operators on its own"):
            await client.submit(reverse(b"abc").operators("operator-0").here().build())

    play(story, providers=3, both=1)
    for wrong in (lambda job: job.proof("trust").here(), lambda job: job.here().away()):
        with pytest.raises(ContradictoryOptions, match="cannot be used together with here"):
            wrong(reverse(b"")).build()  # type: ignore[no-untyped-call]


@pytest.mark.slow
def test_a_quote_shows_the_ways_to_buy_also_if_the_job_would_run_here(capsys: pytest.CaptureFixture[str]) -> None:
    async def story(world: World) -> None:
        for job, ways in (
            (reverse(b"abc"), ["here", "now", "auction", "stoppable", "reserved"]),
            (reverse(b"abc").here(), ["here"]),
        ):
            await print_quote_of(owner(world), job.build(), 200, False, PLAIN)
            table = capsys.readouterr().out.partition("\n\n")[0]
            assert [line.split()[0] for line in table.splitlines()[1:]] == ways

    play(story, providers=3, both=1)


def test_a_small_node_delegates_the_same_call() -> None:
    def needing(mebibytes: int) -> Builder:
        return reverse(b"abc").limits(ResourceLimits(memory_bytes=mebibytes * MIB, fuel=10**8))

    async def story(world: World) -> None:
        assert await proof_of(owner(world, "Community"), needing(16)) == "own"
        assert await proof_of(owner(world, "Community"), needing(17)) == "confirm"
        client = owner(world, "Minimal")
        assert await proof_of(client, needing(1)) == "confirm"
        forced = needing(1).here().build()
        for draft in (forced, replace(forced, is_placed=True, private=False, protections=frozenset())):
            with pytest.raises(CannotRunHere, match="of class Minimal"):  # by the client, then by the node
                await client.submit(draft)

    play(story, providers=3, both=1)


@pytest.mark.slow
def test_jobs_are_bought_while_no_slot_is_free_soon() -> None:
    async def story(world: World) -> None:
        client, slots = owner(world), world.nodes[0].node.roles[1].publisher.offer.slots  # type: ignore[attr-defined]
        long = await client.submit_many([reverse(b"long 20 s").build()] * max(slots, SLOTS))
        await asyncio.sleep(10)
        assert await proof_of(client, reverse(b"abc")) == "confirm"
        assert await proof_of(client, reverse(b"abc").here()) == "own"
        assert {view.proof for view in await client.wait_all(long)} == {"own"}

    play(story, providers=3, both=1)


def test_a_tenant_never_gives_its_key_to_the_node() -> None:
    async def story(world: World) -> None:
        ann = await person(world, "ann", "research")
        ann.client.placer.may_ask = True
        assert (await ann.door.ask(endpoints.own_machine, None)).offer is None
        assert not (await ann.client.quote(reverse(b"abc").build())).is_here
        with pytest.raises(CannotRunHere, match="does not run jobs for you"):
            await ann.client.submit(reverse(b"abc").here().build())
        with pytest.raises(CannotRunHere, match="does not run jobs for you"):
            await ann.client.submit(replace(reverse(b"abc", private=False).here().build(), is_placed=True))

    assert not play(story, providers=2, both=1).jobs.states


@pytest.mark.slow
def test_a_job_here_is_followed_cancelled_timed_and_survives_a_kill() -> None:
    async def story(world: World) -> None:
        client, node = owner(world), world.nodes[0]
        draft = reverse(b"long 9 aloud").build()
        job = await client.submit(draft, "once")
        await asyncio.sleep(3.5)
        assert [text.data for text in (await client.live(job)).log] == [said_aloud(3)]
        await node.kill()
        await node.start()
        assert await client.submit((await client.fit(draft)).draft, "once") == job
        assert (await client.wait(job)).decrypt() == b"duola 9 gnol"
        assert not world.jobs.states[JobId(bytes.fromhex(job))].wraps, "the node forgets the key"
        job = await client.submit(reverse(b"long 20 s").build())
        assert (await client.cancel(job)).state == "cancelled"
        assert not node.role.here._arrays.is_running(bytes.fromhex(job))
        with pytest.raises(JobCancelled):
            await client.wait(job)
        with pytest.raises(RunTimeout):
            await client.run(reverse(b"long 99 s").build())
        assert (await client.run(reverse(b"exit").build())).exit_code == 7
        array = await client.run(Job.builder().wasm(PROGRAM).array([b"ab", b"cd"]).build())
        assert [part.output for part in array.elements()] == [b"ba", b"dc"]

    assert not play(story, providers=1, both=1).money.settlements
