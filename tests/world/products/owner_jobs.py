"""Proposals for stories. The proposer is the first customer. The other owners have keys and no node."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any

import numpy as np
from tests.world.simulation.world import World

import quorate.shares as qs
from quorate.client.checks.draw_verifier import DrawVerifier
from quorate.client.keys.keyring import Keyring
from quorate.crypto.signing import Identity
from quorate.errors import OwnersMissing
from quorate.model.signing.identity import Suite
from quorate.model.users.grant import did_of
from quorate.products.shares.client.owners import propose
from quorate.products.shares.client.owners.gather import Gathered, Gatherer
from quorate.products.shares.client.owners.join import Joiner

ROWS = 20
KEYS = [f"k{at}" for at in range(ROWS)]
LEFT = {"id": KEYS, "x": np.arange(ROWS) % 7}
RIGHT = {"id": KEYS[::-1], "y": np.arange(ROWS) * 37 % 1000}
PRODUCT = int(LEFT["x"] @ RIGHT["y"][::-1])
XS, YS = qs.expect(ROWS, {"x": (0, 10)}, key="id"), qs.expect(ROWS, {"y": (0, 1000)}, key="id")


@qs.program
def study(a: Any = XS, b: Any = YS) -> Any:
    return qs.sum(a["x"] * b["y"])


class Round:
    """One proposal. Each call makes its actor anew from the files, as a restarted process would."""

    def __init__(self, world: World, name: str = "proposal") -> None:
        self.world, self.client = world, world.customers[0]
        self.folder: Path = world._folder / name

    def identity(self, name: str) -> Identity:
        return Identity.generate(Suite.ED25519, self.world.town.dice(f"owner {name}").randbytes)

    async def propose(self, proposed: propose.Proposed, names: list[str], **terms: Any) -> Round:
        owners = {name: did_of(self.identity(name).node_id) for name in names}
        await propose.propose(self.client, self.folder, proposed, propose.ProposalTerms(owners, **terms))
        return self

    async def of_study(self) -> Round:
        return await self.propose(propose.study_of(study), ["b"])

    async def of_average(self, owners: int, least: int, size: int = 3, **terms: Any) -> Round:
        names = [f"o{at}" for at in range(owners)]
        average = propose.AverageTerms(size, **(terms or {"range": (-1000, 1000), "places": 3}))
        return await self.propose(propose.average_of(names, average), names, least=least)

    def owner(self, name: str) -> Joiner:
        draw = self.world.town.dice(f"{name} in {self.folder.name}").randbytes
        draw_verifier = DrawVerifier(self.identity(name), self.world.town.genesis, draw)
        return Joiner(self.folder, draw_verifier, Keyring(self.world._folder / f"keys of {name}"), draw)

    def gatherer(self) -> Gatherer:
        return Gatherer(self.client, self.folder)

    async def drawn(self, table: Any = None) -> None:
        """Submits the job, and stops before the keys."""
        try:
            await self.gatherer().gather(table, 0)
        except OwnersMissing:
            assert (self.folder / "job").exists()

    async def finished(self, names: list[str], table: Any = None) -> Gathered:
        """These owners wait for the job, and the proposer for them."""
        waiting = [self.owner(name).keys_when_drawn(100) for name in names]
        found, *_ = await asyncio.gather(self.gatherer().gather(table, 5), *waiting)
        return found
