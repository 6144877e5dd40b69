"""Counts the bytes and the one-way delays of a sealed job, with copies of the ledger and of jobs."""

from __future__ import annotations

import asyncio
from contextlib import ExitStack
from statistics import fmean
from typing import Any
from unittest.mock import patch

from tests.world.simulation import genesis
from tests.world.simulation.weather import Weather
from tests.world.simulation.world import World, play

from quorate.crypto.signing import Identity
from quorate.model.signing.identity import DEFAULT_SUITE
from quorate.model.units import NodeId

KEEPERS_READY_S = 5
DRAWS = 5


def build_weather(least_ms: int, most_ms: int) -> Weather:
    return Weather(
        delay_ms_min=least_ms, delay_ms_max=most_ms, save_ms_min=1, save_ms_max=1, run_ms_min=5, run_ms_max=5
    )


def make_strangers(world: World) -> frozenset[NodeId]:
    """Hide the providers from each other's peers, as behind hubs, and return them. Their messages still arrive."""
    nodes = [world.computers[name].node for name in world.town.providers]
    providers = frozenset(node.node_id for node in nodes)
    for node in nodes:
        transport = node.ports.transport
        transport.peers = lambda peers=transport.peers: peers() - providers
    return providers


def count_delays(
    size: int = 3, proof: str = "quorum of 3", *, strangers: bool = False, private: bool = True
) -> tuple[int, ...]:
    """Return the delays until the result and until the payment. Longer links show how often they count."""
    took_s = []

    async def story(world: World) -> None:
        if strangers:
            make_strangers(world)
        await asyncio.sleep(KEEPERS_READY_S)
        now = asyncio.get_running_loop().time
        began = now()
        job = await world.submit(world.draft(b"x" * size, proof, private=private))
        await world.customers[0].wait(job, final=False)
        result_s = now() - began
        assert await world.result(job) == b"x" * size
        took_s.append((result_s, now() - began))

    for delay_ms in (30, 80):
        play(story, weather=build_weather(delay_ms, delay_ms), providers=3, nodes=1, copies=True)
    return tuple(round((far - near) / 0.05) for near, far in zip(*took_s, strict=True))


def measure_kib(nodes: int, jobs: int, draws: int = DRAWS) -> float:
    """Return the mean of several batches, because one differs from it by 2 %, depending on whom its jobs draw."""
    return fmean(_measure_batch(nodes, jobs, seed) for seed in range(1, draws + 1))


def _measure_batch(nodes: int, jobs: int, seed: int) -> float:
    """Return the KiB that all nodes send for each job of one batch. Signatures have their real size."""
    sizes = []
    generate = Identity.generate
    made = genesis.made

    def make_hybrid(kind: type, **fields: Any) -> Any:
        return made(kind, **fields | ({"suites": (DEFAULT_SUITE.value,)} if "suites" in fields else {}))

    async def story(world: World) -> None:
        make_strangers(world)
        await asyncio.sleep(KEEPERS_READY_S)
        client = world.customers[0]
        world.wire.taps.append(lambda source, target, data: sizes.append(len(data)))
        drafts = [world.draft(b"%d" % number, private=True) for number in range(jobs)]
        await client.wait_all(await client.submit_many(drafts))
        await asyncio.sleep(2.5)  # for the second copies
        world.wire.taps.pop()

    genesis.identity_of.cache_clear()
    with (
        patch.object(Identity, "generate", lambda suite, draw: generate(DEFAULT_SUITE, draw)),
        patch.object(genesis, "made", make_hybrid),
        ExitStack() as cleanup,
    ):
        cleanup.callback(genesis.identity_of.cache_clear)
        play(story, seed=seed, weather=build_weather(1, 20), providers=nodes - 2, nodes=1, copies=True)
    return sum(sizes) / 1024 / jobs
