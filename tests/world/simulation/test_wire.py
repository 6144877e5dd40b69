"""The faults of the wire, seen through the port: what is lost, doubled and out of order, and no more."""

from __future__ import annotations

import asyncio
import random

import pytest
from tests.support.transport.meshes import Receiver, node, started, until
from tests.world.simulation.clock import VirtualLoop
from tests.world.simulation.schedule import Faults
from tests.world.simulation.wire import Wire

from quorate.errors import WorldError
from quorate.model.units import Digest, Millis

COUNT = 500


def wire_with(faults: Faults, seed: int) -> Wire:
    wire = Wire(random.Random(seed))
    wire.network.change(faults)
    return wire


async def run(faults: Faults, seed: int = 7) -> tuple[Wire, list[int]]:
    """Sends numbered messages from node 0 to node 1 and gives back those that came."""
    wire = wire_with(faults, seed)
    one, other = wire.end(node(0)), wire.end(node(1))
    await started(one)
    receiver = await started(other)
    for number in range(COUNT):
        await one.send(node(1), number.to_bytes(4, "big"))
    await until(lambda: wire.network.next_at() is None)
    await until(lambda: len(receiver.messages) == wire.network.counts.delivered)
    await one.close()
    await other.close()
    return wire, [int.from_bytes(message, "big") for _, message in receiver.messages]


async def test_drop() -> None:
    wire, came = await run(Faults(drop_per_mille=200))
    assert came == sorted(set(came)), "what arrives is in order and single"
    assert len(came) == COUNT - wire.network.counts.dropped
    assert COUNT // 10 < wire.network.counts.dropped < COUNT * 3 // 10


async def test_duplicate() -> None:
    wire, came = await run(Faults(duplicate_per_mille=200))
    assert set(came) == set(range(COUNT))
    assert len(came) == COUNT + wire.network.counts.duplicated
    assert wire.network.counts.duplicated > COUNT // 10


async def test_reorder() -> None:
    wire, came = await run(Faults(reorder_per_mille=500, delay_ms_min=Millis(1), delay_ms_max=Millis(50)))
    assert sorted(came) == list(range(COUNT))
    assert came != sorted(came)
    assert wire.network.counts.reordered > COUNT // 3


def test_delay_alone_keeps_the_order() -> None:
    with asyncio.Runner(loop_factory=VirtualLoop) as runner:
        _, came = runner.run(run(Faults(delay_ms_min=Millis(1), delay_ms_max=Millis(50))))
        assert came == list(range(COUNT))
        assert runner.get_loop().time() == pytest.approx(0.050, abs=0.005)


def test_all_faults_together_repeat_from_one_seed() -> None:
    def seen(seed: int) -> tuple[list[int], Digest]:
        with asyncio.Runner(loop_factory=VirtualLoop) as runner:
            wire, came = runner.run(run(Faults(100, 100, 300, Millis(1), Millis(30)), seed))
        return came, wire.network.trace()

    first, again, other = seen(11), seen(11), seen(12)
    assert first == again
    assert first[0] != other[0]
    assert first[1] != other[1]


def test_a_lost_question_times_out_in_virtual_time() -> None:
    async def ask() -> None:
        wire = wire_with(Faults(drop_per_mille=1000), 1)
        one, other = wire.end(node(0)), wire.end(node(1))
        for transport in (one, other):
            await started(transport)
        await one.fetch(node(1), Digest(bytes(32)), 0, 1, Millis(3_600_000))

    with asyncio.Runner(loop_factory=VirtualLoop) as runner:
        with pytest.raises(WorldError, match="timed out after 3600000 ms"):
            runner.run(ask())
        assert runner.get_loop().time() == pytest.approx(3_600)


async def test_a_doubled_answer_is_taken_once() -> None:
    wire = wire_with(Faults(duplicate_per_mille=1000), 1)
    one, other = wire.end(node(0)), wire.end(node(1))
    await started(one)
    receiver = Receiver()
    receiver.blobs[Digest(bytes(32))] = b"blob"
    await other.start(receiver.handle, receiver.source)
    for _ in range(5):
        assert await one.fetch(node(1), Digest(bytes(32)), 0, 4, Millis(1000)) == b"blob"
    assert wire.network.counts.duplicated >= 10
    for transport in (one, other):
        await transport.close()


async def test_a_partition_separates_and_heals() -> None:
    wire = wire_with(Faults(), 1)
    transports = [wire.end(node(number)) for number in range(3)]
    receivers = [await started(transport) for transport in transports]
    wire.network.partition({node(0)}, {node(1), node(2)})
    assert transports[0].peers() == frozenset()
    assert transports[1].peers() == {node(2)}
    await transports[0].send(node(1), b"lost")
    await transports[1].send(node(2), b"same side")
    await until(lambda: receivers[2].messages)
    wire.network.heal()
    await transports[0].send(node(1), b"healed")
    await until(lambda: receivers[1].messages)
    assert receivers[1].messages == [(node(0), b"healed")]
    assert wire.network.counts.cut == 1
    for transport in transports:
        await transport.close()
