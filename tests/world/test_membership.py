"""Who may take part can change while a node runs. Only the ledger speaks for the ledger."""

from __future__ import annotations

import asyncio

import pytest
from tests.world.world import World, play

from quorate.errors import JobError
from quorate.model.transaction import Answer


def test_a_node_that_is_no_member_any_more_is_not_heard() -> None:
    async def story(world: World) -> None:
        (computer,) = world.nodes
        everybody = computer.node.ports.members()
        gone = {world.computers[name].node_id for name in world.town.providers[:2]}
        computer.node.ports = computer.node.ports._replace(members=lambda: everybody - gone)
        assert not gone & computer.node.peers()
        with pytest.raises(JobError):
            await world.result(await world.submit(world.draft(b"abc")))
        computer.node.ports = computer.node.ports._replace(members=lambda: everybody)
        await asyncio.sleep(5)
        assert await world.result(await world.submit(world.draft(b"abc"))) == b"cba"

    play(story, providers=3)


def test_only_the_ledger_answers_a_transaction() -> None:
    async def story(world: World) -> None:
        node, ledger = world.nodes[0].node, world.computers["sequencer"]
        await ledger.kill()
        job = await world.submit(world.draft(b"abc", "trust"))
        await asyncio.sleep(0.5)
        (posted,) = node.transactions.pending
        lie = Answer(network=node.network, transaction=posted, status="malformed", detail="", account=node.node_id)
        world.computers["p00"].node.put(lambda turn: turn.send(node.node_id, lie, after_save=False))
        await asyncio.sleep(0.5)
        await ledger.start()
        assert await world.result(job) == b"cba"

    play(story, providers=1)
