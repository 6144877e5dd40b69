"""A consensus engine of the tests (`ports.Consensus`). One list of blocks takes the place of the protocol.

It keeps the rules that the application relies on. A block needs voters with more than two thirds of the power that the
proposer reaches. Changes of voters hold two blocks later. All applications must answer a block alike.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from statistics import median_low

from tests.world.simulation.checks import must

from quorate.crypto.digests import digest
from quorate.ledger.validator_set import vote_address
from quorate.model.nodes.consensus_port_types import Agreed, Extension, Proposal
from quorate.node.node import Node
from quorate.ports import Application

STEP_S = 0.05
IDLE_MS = 10_000


class Engines:
    """What the engines of one world have decided. `evidence` goes into the next block. With `snapshots`, an engine that
    starts behind the newest snapshot takes it."""

    def __init__(self) -> None:
        self.blocks: list[Proposal] = []
        self.agreed: dict[int, Agreed] = {}
        self.votes: Sequence[Extension] = ()
        self.waiting: dict[bytes, None] = {}
        self.evidence: list[bytes] = []
        self.snapshots = True
        self.running: list[WorldEngine] = []

    def voters(self) -> dict[bytes, int]:
        """Those of the next block."""
        powers: dict[bytes, int] = {}
        for height in range(max(1, len(self.blocks))):
            for key, power in self.agreed[height].changes:
                must(bool(power or powers.get(key)), "only a voter loses its vote")
                powers[key] = power
        return {key: power for key, power in powers.items() if power}

    def is_due(self, now_ms: int) -> bool:
        height = len(self.blocks)
        if not height or self.waiting or self.evidence:
            return True
        return self.agreed[height].hash != self.agreed[height - 1].hash or now_ms > self.blocks[-1].time_ms + IDLE_MS


class WorldEngine:
    application: Application

    def __init__(self, engines: Engines, node: Node, key: bytes) -> None:
        self.key = key
        self.height = -1
        self.node = node
        self._all = engines

    def broadcast(self, entry: bytes) -> None:
        self._all.waiting[entry] = None

    async def caught_up(self) -> bool:
        return self.height == len(self._all.blocks)

    def _reached(self) -> list[WorldEngine]:
        peers = self.node.ports.transport.peers()
        return [engine for engine in self._all.running if engine is self or engine.node.node_id in peers]

    async def run(self, application: Application) -> None:
        self.application = application
        if self._all.snapshots and self._all.running:
            await self._take_snapshot(self._all.running[0].application)
        info = await application.info()
        must(self._all.agreed.setdefault(info.height, info).hash == info.hash, "a validator starts where it was")
        self.height = info.height
        self._all.running.append(self)
        try:
            while True:
                await self._step()
        finally:
            self._all.running.remove(self)

    async def _take_snapshot(self, other: Application) -> None:
        own = await self.application.info()
        for offer in [offer for offer in await other.snapshots() if offer.height > own.height][-1:]:
            assert await self.application.offer_snapshot(offer, self._all.agreed[offer.height].hash)
            for number in range(offer.chunks):
                assert await self.application.apply_chunk(number, await other.load_chunk(offer.height, number))

    async def _step(self) -> None:
        shared = self._all
        if self.height < len(shared.blocks) and (len(self._reached()) > 1 or len(shared.voters()) == 1):
            agreed = await self.application.finalize(shared.blocks[self.height])
            must(shared.agreed.setdefault(agreed.height, agreed) == agreed, "all validators reach the same ledger")
            await self.application.commit()
            self.height += 1
            return
        await asyncio.sleep(STEP_S)
        if await self.caught_up() and shared.is_due(self.node.ports.clock.now_ms()) and self.key in shared.voters():
            await self._propose()

    async def _propose(self) -> None:
        shared, own, height, powers = self._all, self.application, self.height + 1, self._all.voters()
        voters = [engine for engine in self._reached() if engine.key in powers and engine.height == self.height]
        if 3 * sum(powers[engine.key] for engine in voters) <= 2 * sum(powers.values()):
            return
        waiting = [entry for entry in shared.waiting if not await own.check(entry)]
        entries = tuple(await own.prepare(waiting, shared.votes, 1 << 23))
        block = digest("block of the world", b"%d" % height)
        time_ms = median_low(engine.node.ports.clock.now_ms() for engine in voters)
        proposal = Proposal(height, time_ms, block, entries, tuple(shared.evidence))
        votes = []
        for engine in voters:
            must(await engine.application.process(proposal), "an honest proposal is accepted")
            votes.append(Extension(vote_address(engine.key), await engine.application.extend_vote(height, block)))
            must(await own.verify_vote(height, block, votes[-1]), "an honest vote is accepted")
        shared.blocks.append(proposal)
        left = dict.fromkeys(entry for entry in waiting if entry not in entries)
        shared.votes, shared.waiting, shared.evidence = votes, left, []
