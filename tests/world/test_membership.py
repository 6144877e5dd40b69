"""Who may take part can change while a node runs. Only the ledger speaks for the ledger."""

from __future__ import annotations

import asyncio

from tests.world.world import World, play

from quorate.model.transaction import Answer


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
