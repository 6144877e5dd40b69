"""The interfaces through which products extend a provider and a requester. `node/products.py` lists the plugins."""

from __future__ import annotations

from typing import NamedTuple, Protocol

from quorate.crypto.wrapping import SealKey
from quorate.execute.core_limit import CoreLimit
from quorate.execute.engine import Engine
from quorate.execute.limits.resident_memory import ResidentMemory
from quorate.execute.native.engine import OfferedScripts
from quorate.execute.pool.placement import PoolSettings
from quorate.execute.runtimes.store import RuntimeStore
from quorate.execute.wasm.code_cache import ArtefactStore
from quorate.home.config import NodeConfig
from quorate.jobs.requester.state import JobState
from quorate.model.effects import Post
from quorate.model.job import Job
from quorate.model.offer import Offer, Prices
from quorate.model.settlement import Settlement
from quorate.model.transaction import Answer
from quorate.model.units import Digest
from quorate.node.loop.loop_turn import Turn


class LocalWorkers(NamedTuple):
    """What a plugin needs to run guests on the provider's own machine."""

    config: NodeConfig
    seal_key: SealKey
    settings: PoolSettings
    runtimes: RuntimeStore
    artefacts: ArtefactStore  # the cache of compiled WebAssembly
    native: OfferedScripts
    residents: ResidentMemory  # accounts for processes that keep their memory between calls
    cores: CoreLimit


class ProviderPlugin(Protocol):
    """The base class of a provider's plugins. A plugin registers its message handlers with `node.read`."""

    def wrap(self, engine: Engine, offer: Offer) -> Engine:
        """Return the engine that runs all tasks after the self-test, which may wrap `engine`."""
        return engine

    def extend(self, offer: Offer) -> Offer:
        """Return the measured offer, extended by what the plugin sells."""
        return offer

    def capabilities(self) -> tuple[str, ...]:
        """Return the capabilities that the plugin currently adds. The offer is updated when they change."""
        return ()

    def restore(self, turn: Turn) -> None:
        return None

    def on_turn_end(self, turn: Turn) -> None:
        return None

    def settled(self, job: Job, settlement: Settlement) -> None:
        return None

    def missed_settlement(self, job: Job, agreement: bytes) -> None:
        """Called when the ledger no longer has the agreement of a job that is still open at this provider."""
        return

    async def close(self) -> None:
        return None


class ContractPlugin(Protocol):
    """What a requester needs for jobs that call a contract. `ContractHandler` implements and documents the methods. A
    contract's *panel* is the providers that run its calls."""

    def panel_prices(self, contract: Digest) -> tuple[Prices, ...] | None: ...

    def note_prices(self, answer: Answer) -> None: ...

    def settled(self, job: Job, settlement: Settlement) -> None: ...

    async def agreed_output(self, state: JobState) -> bytes: ...

    async def filled(self, state: JobState, wish: Post) -> Post: ...

    async def keep_state(self, state: JobState) -> None: ...
