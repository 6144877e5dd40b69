"""Large worlds: hundreds or thousands of production nodes, each with a way to every other, as behind hubs.

    play_crowd(story, 1_000, members={"wrong_byte": 200})

It takes all that `play` takes. Each second of virtual time costs CPU in every node, so keep stories short, and use
`world.work` with many jobs a second.
"""

from __future__ import annotations

import gc
from typing import Any

from tests.world.simulation.world import Story, World, play


def play_crowd(story: Story, providers: int, **parts: Any) -> World:
    """The collector of cycles would walk through all nodes again and again, and find nothing."""
    gc.disable()
    try:
        return play(story, providers=providers, **parts)
    finally:
        gc.enable()


def letters_a_node(world: World) -> float:
    """Every message so far counts: envelopes, ranges of blobs, and the questions and answers of the mesh."""
    return world.wire.network.counts.sent / len(world.computers)
