"""One lost word stops nobody for good: who waits for it asks again, also after a restart."""

from __future__ import annotations

import asyncio

import msgspec
import pytest
from tests.world.simulation.guests import PROGRAM
from tests.world.simulation.wire import Meddler
from tests.world.simulation.world import World, play

from quorate import Job
from quorate.client.draft import ResourceLimits
from quorate.messaging.registry import event_type
from quorate.model.agreement import EscrowOpened
from quorate.model.serialization.codec import Value, decode, encode
from quorate.model.settlement import Settlement
from quorate.model.signing.signed_statements import Envelope, Proven
from quorate.model.units import NodeId
from quorate.node.roles.provider.stale_leases import QUIET_MS

pytestmark = pytest.mark.slow


def without(event: type[Value], targets: set[NodeId]) -> Meddler:
    """Takes the ledger's events of one kind out of the envelopes to `targets`."""

    def is_hidden(noun: str, body: bytes) -> bool:
        return noun == "proven" and event_type(decode(body, Proven).event) is event

    def meddle(source: NodeId, target: NodeId, envelope: bytes) -> bytes:
        if target not in targets:
            return envelope
        opened = decode(envelope, Envelope)
        kept = tuple(said for said in opened.plain if not is_hidden(said.noun, said.body))
        return encode(msgspec.structs.replace(opened, plain=kept))

    return meddle


def without_first_commitment(lost: list[bytes]) -> Meddler:
    def once(source: NodeId, target: NodeId, envelope: bytes) -> bytes:
        opened = decode(envelope, Envelope)
        if lost or not any(leaf.noun == "commit" for leaf in opened.leaves):
            return envelope
        lost.append(envelope)
        return encode(msgspec.structs.replace(opened, leaves=(), stamp=None))

    return once


@pytest.mark.parametrize("draw_blocks", [0, 1])
def test_an_escrow_that_opened_unheard_is_asked_for_again(draw_blocks: int) -> None:
    """The ledger answers with the first event, also if the next block drew the members."""

    async def story(world: World) -> None:
        meddler = without(EscrowOpened, {world.nodes[0].node_id})
        world.wire.meddlers.append(meddler)
        job = await world.submit(world.draft(b"abc"))
        while not world.money.open:
            await asyncio.sleep(0.1)
        height = world.money.state.height
        await asyncio.sleep(1)
        world.wire.meddlers.remove(meddler)
        assert await world.result(job) == b"cba"
        receipt = await world.customers[0].receipt(job)
        assert decode(receipt.escrow.event, EscrowOpened).height == height

    assert play(story, draw_blocks=draw_blocks).ends() == {"completed": 1}


def test_a_commitment_that_was_lost_is_asked_for_before_its_member_loses_the_place() -> None:
    """The only provider has run the program, and says so once."""

    async def story(world: World) -> None:
        lost: list[bytes] = []
        world.wire.meddlers.append(without_first_commitment(lost))
        assert await world.result(await world.submit(world.draft(b"abc", "trust"))) == b"cba"
        assert lost

    assert play(story, providers=1).ends() == {"completed": 1}


@pytest.mark.parametrize("run_s", [30, 32, 35])
@pytest.mark.parametrize(("proof", "turns"), [("quorum", 1), ("confirm", 2)])
def test_a_lost_commitment_does_not_repeat_a_long_run(run_s: int, proof: str, turns: int) -> None:
    """The member's signs of life end with its run, and another provider could take its place."""

    async def story(world: World) -> None:
        lost: list[bytes] = []
        world.wire.meddlers.append(without_first_commitment(lost))
        job = Job.builder().wasm(PROGRAM).public_input(b"long %d" % run_s).limits(ResourceLimits(run_ms=120_000))
        began = asyncio.get_running_loop().time()
        await world.result(await world.submit(job.proof(proof).replication(3).build()))
        assert lost
        assert asyncio.get_running_loop().time() - began < turns * run_s + 8

    play(story)


def test_a_member_that_was_killed_still_asks_for_its_settlement() -> None:
    """Without it the lease never ends, which `play` would not let pass."""

    async def story(world: World) -> None:
        members = [world.computers[name] for name in world.town.providers]
        meddler = without(Settlement, {member.node_id for member in members})
        world.wire.meddlers.append(meddler)
        await world.result(await world.submit(world.draft(b"abc")))
        waiting = [member for member in members if member.role.leases.live]
        assert len(waiting) == 3
        for member in waiting:
            await member.kill()
            await member.start()
        world.wire.meddlers.remove(meddler)

    assert play(story).ends() == {"completed": 1}


@pytest.mark.parametrize("restarts", [0, 3])
@pytest.mark.parametrize("validators", [0, 4])
def test_a_member_that_missed_the_end_of_a_long_job_asks_the_ledger(restarts: int, validators: int) -> None:
    """It has committed, and then hears nothing. The clocks of the job would let it wait for an hour."""

    async def story(world: World) -> None:
        member = world.computers["p00"]

        def cut_off(source: NodeId, target: NodeId, envelope: bytes) -> bytes:
            stages = [state.stage for state in member.role.leases.live.values()]
            if member.node_id not in (source, target) or stages != ["committed"]:
                return envelope
            return encode(msgspec.structs.replace(decode(envelope, Envelope), plain=(), leaves=(), stamp=None))

        world.wire.meddlers.append(cut_off)
        job = Job.builder().wasm(PROGRAM).limits(ResourceLimits(run_ms=3_600_000)).proof("quorum").replication(4)
        name = await world.submit(job.public_input(b"abc").build())
        await asyncio.sleep(20)
        await world.customers[0].cancel(name)
        await world.customers[0].wait_settled(name)
        await asyncio.sleep(5)
        world.wire.meddlers.remove(cut_off)
        assert member.role.condition().jobs_open == 1
        for _ in range(restarts):
            await member.kill()
            await member.start()
        await asyncio.sleep(2 * QUIET_MS / 1000)
        assert member.role.condition().jobs_open == 0

    play(story, providers=4, validators=validators)
