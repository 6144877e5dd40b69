"""Offices: a production agent with a store that lasts, which is started, killed and started again.

In a world every program writes its standard input backwards. So two steps in a row give back what the first one read.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Mapping
from typing import Any

from tests.world.simulation.clock import Life, VirtualClock
from tests.world.simulation.customers import customer
from tests.world.simulation.disks import SyncedStore
from tests.world.simulation.guests import PROGRAM
from tests.world.simulation.world import World

from quorate.adapters.disk_folder import DiskFolder
from quorate.api.endpoints import OWNER, Endpoint
from quorate.crypto.signing import Identity
from quorate.errors import NoNetwork
from quorate.model.responses.case_views import CaseView, EventEffect, TextView
from quorate.model.users.grant import did_of
from quorate.products.clauses.agent.context import AgentContext
from quorate.products.clauses.agent.wiring import Agent
from quorate.products.clauses.client.clauses import Clauses
from quorate.products.clauses.rules.clause import SALT
from quorate.products.clauses.rules.events import signed_event
from quorate.products.clauses.rules.log_entries import Entry, entry_of, file_name
from quorate.texts.signed import CLAUSE_TYPE, sign

FILES = {"reverse.wasm": PROGRAM.read_bytes()}
ON_RAIN = 'event = "rain/mono"\nfrom = ["met"]\nwhen = "event.data.mm > 120"'


def step(name: str, source: str = "event.data", more: str = "") -> str:
    given = f'"{source}" = "sealed"' if source == "stdin" else f'stdin = "{source}"'
    return f'[[step]]\nname = "{name}"\nrun = "reverse.wasm"\ninput = {{ {given} }}\nfuel = 100000000\n{more}\n'


class Office(Clauses):
    """Has the keys of the world's first customer, and asks its agent like a client. `met` signs events."""

    agent_process: Agent
    caller = OWNER

    def __init__(self, world: World, name: str = "main") -> None:
        self.world, self.name = world, name
        self.owner = world.town.identities[world.town.customers[0]]
        self.met = Identity.generate(self.owner.bundle.suite, world.town.dice("met").randbytes)
        self.names = {"office": did_of(self.owner.node_id), "met": did_of(self.met.node_id)}
        self.clock = VirtualClock()
        self.life = Life(name)
        self.life.over = True
        self._dice = world.town.dice(f"agent {name}")
        self.store = SyncedStore(world.town.weather, self._dice, lambda row: None)
        self._mortal = asyncio.ensure_future(self._end_with_story())

    async def _end_with_story(self) -> None:
        try:
            await asyncio.Event().wait()
        finally:
            await self.life.end()

    async def start(self) -> Office:
        world, is_ready = self.world, asyncio.Event()
        keys = world.customers[0].proposer.keyring.folder
        client = customer(world.nodes[0], self.owner, world.town.genesis, keys, self._dice)
        client.proposer.courier.allow_at_once(100)
        folder = keys.parent / "agents" / self.name
        self.agent_process = Agent(AgentContext(folder, client, self.store, self.clock, DiskFolder))
        self.life = Life(self.name)
        self._running = self.life.begin(self.agent_process.run(is_ready.set))
        await asyncio.wait([self._running, self.life.begin(is_ready.wait())], return_when=asyncio.FIRST_COMPLETED)
        if self._running.done():
            self._running.result()
        return self

    async def kill(self) -> None:
        """As by a power cut."""
        assert not self._running.done(), self._running.exception()
        self.store = self.store.crash()
        await self.life.end()
        assert not self.life.faults

    async def ask(self, verb: Endpoint[Any, Any], question: Any) -> Any:  # type: ignore[override]
        if not self.life.over:
            await asyncio.wait(
                [asked := self.life.begin(verb.call_relayed(self.agent_process.handlers, self.caller, question))]
            )  # type: ignore[arg-type]
            if not asked.cancelled():
                return asked.result()
        raise NoNetwork("the agent is down")

    def clause(
        self,
        steps: str,
        on: str = ON_RAIN,
        *,
        name: str = "flood",
        version: int = 1,
        top: str = "",
        sealed: Mapping[str, bytes] = {},
    ) -> bytes:
        """A signed envelope. It pins those of the `sealed` files that come with a salt."""
        names = "\n".join(f'{key} = "{value}"' for key, value in self.names.items())
        files = f'[files]\n"reverse.wasm" = "{file_name(FILES["reverse.wasm"])}"' * ("reverse.wasm" in steps)
        for path in (path for path in sealed if path + SALT in sealed):
            files += f'\n"{path}" = "{file_name(sealed[path + SALT] + sealed[path])}"'
        head = f'clause = "{name}"\nversion = {version}\nregion = "TG"\ndomain = "water"\nrisk = "flood"\n{top}'
        text = f'{head}\nauthorities = ["office"]\nneeded = 1\n[on]\n{on}\n{steps}\n[names]\n{names}\n{files}\n'
        return sign(CLAUSE_TYPE, text.encode(), self.owner).to_bytes()

    async def enact(self, steps: str, on: str = ON_RAIN, sealed: Mapping[str, bytes] = {}, **more: Any) -> TextView:
        files = FILES if "reverse.wasm" in steps else {}
        return await self.publish(self.clause(steps, on, sealed=sealed, **more), {**files, **sealed})

    def event(self, event_id: str, data: object = None, sender: Identity | None = None, **more: str) -> bytes:
        fields = {"specversion": "1.0", "id": event_id, "source": "rain/mono", "type": "rain", "region": "TG"}
        payload = json.dumps(fields | more | {"data": {"mm": 143} if data is None else data}).encode()
        return signed_event(payload, sender or self.met, VirtualClock().now_ms()).to_bytes()

    async def report(self, event_id: str, data: object = None, **more: Any) -> EventEffect:
        (effect,) = (await self.send_event(self.event(event_id, data, **more))).effects
        return effect

    async def ended(self, event_id: str, data: object = None, **more: Any) -> CaseView:
        return await self.wait((await self.report(event_id, data, **more)).case)

    def entries(self, kind: Any = object) -> list[Any]:
        """The saved entries of this kind."""
        found: list[Entry] = [entry_of(entry) for entry in self.agent_process.tools.journal.read(0, 10**9)]
        return [entry for entry in found if isinstance(entry, kind)]
