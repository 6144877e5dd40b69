"""Members can be paid while the buyer's node does not hear them. The buyer must then get the result."""

from __future__ import annotations

import asyncio

import pytest
from tests.world.simulation.guests import output
from tests.world.simulation.world import World, play

from quorate.errors import JobRejected
from quorate.receipt.verify import check

pytestmark = pytest.mark.slow


def cut_off(world: World, noun: bytes, *, from_ledger: bool) -> None:
    """Cuts the buyer's links when the first member sends it such a message."""
    buyer = world.nodes[0].node_id
    others = {one.node_id for name, one in world.computers.items() if from_ledger or name != "sequencer"} - {buyer}

    def tap(source, target, envelope):
        if target == buyer and noun in envelope and others:
            world.wire.network.partition([buyer], others)
            others.clear()

    world.wire.taps.append(tap)


@pytest.mark.parametrize(("proof", "providers"), [("trust", 1), ("trust", 3), ("quorum of 3", 3), ("quorum of 3", 7)])
@pytest.mark.parametrize(
    ("noun", "from_ledger", "away_s"),
    [(b"opening", False, 15), (b"opening", False, 70), (b"opening", True, 200), (b"commit", True, 200)],
)
def test_a_paid_result_comes_when_the_links_are_back(proof, providers, noun, from_ledger, away_s) -> None:
    async def story(world: World) -> None:
        cut_off(world, noun, from_ledger=from_ledger)
        job = await world.submit(world.draft(b"abc", proof, private=True))
        waiting = asyncio.ensure_future(world.result(job))
        await asyncio.sleep(away_s)
        assert not waiting.done(), waiting.exception()
        world.wire.network.heal()
        await world.customers[0].wait_settled(job)
        (settlement,) = world.money.settlements.values()
        if proof != "trust" and not from_ledger and not settlement.accepted:  # the cut took the others' RoundClose
            with pytest.raises(JobRejected):
                await waiting
            return
        assert await waiting == output(b"abc")
        report = check(await world.customers[0].receipt(job), network=None)
        assert (report.accepted, report.settled) == (True, True), report.line

    play(story, providers=providers, longest_s=5_000)
