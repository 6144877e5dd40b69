"""Letters of members that alter, repeat, delay and re-sign what they say never end a node, and never find it at a
loss.

A third of the providers and one of two requesters' nodes lie in this way. QUORATE_LONG makes it longer.
"""

from __future__ import annotations

from random import Random

import pytest
from tests.hostile.mutants import WAY, Mutants, admit_mutants, unforeseen
from tests.support.long_mode import seeds
from tests.world.simulation.world import Habits, World, play

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("seed", seeds(10))
def test_no_letter_ends_a_node_or_finds_it_at_a_loss(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    print(f"seed {seed}")
    admit_mutants(monkeypatch)

    async def story(world: World) -> None:
        mutants = Mutants(world, Random(seed))
        await world.work(30, Habits(private_per_mille=300, proofs=("quorum of 3", "trust", "rerun 1 in 2")))
        assert mutants.sent > 100

    world = play(story, seed=seed, nodes=2, members={WAY: 2}, requesters={WAY: 1})
    assert unforeseen(world) == []
