"""The engine, keys and plugins of a provider."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from quorate.crypto.wrapping import SealKey
from quorate.execute.core_limit import NO_CORE_LIMIT, CoreLimit
from quorate.execute.engine import Engine
from quorate.execute.native.engine import OfferedScripts
from quorate.execute.runtimes.store import RuntimeStore
from quorate.home.trust_store import TrustStore
from quorate.model.offer import Offer
from quorate.node.node import Node
from quorate.node.plugins import ProviderPlugin
from quorate.node.roles.provider.functions import SoldFunctions
from quorate.node.roles.provider.problems import MachineChecks
from quorate.node.roles.provider.proof_queue import Prover

if TYPE_CHECKING:
    from quorate.enclave.launcher import Launcher


class ProviderResources(NamedTuple):
    """What a provider needs: the engine that runs guests, the key that decrypts their inputs, and `measure`, which
    builds the offer from a self-test. `plugins` are factories, which the provider's role calls."""

    engine: Engine
    seal_key: SealKey
    measure: Callable[[Engine], Awaitable[Offer]]
    runtimes: RuntimeStore | None = None
    enclave: Launcher | None = None
    functions: SoldFunctions | None = None
    credentials: TrustStore | None = None
    prover: Prover | None = None
    native: OfferedScripts | None = None
    plugins: tuple[Callable[[Node], ProviderPlugin | None], ...] = ()
    result_root: Path | None = None
    """The directory where runs write large result files before they are encrypted."""
    reserve_bytes: int = 0
    """The free space that the files of runs must leave, so that the node can go on working."""
    checks: MachineChecks | None = None
    cores: CoreLimit = NO_CORE_LIMIT
    """The limit that the engine shares with the enclave and the prover."""

    def installed(self, memory_bytes: int) -> tuple[str, ...]:
        """Return the capabilities of the currently installed runtimes, for guests with this much memory."""
        in_wasm = self.runtimes.capabilities(memory_bytes) if self.runtimes else ()
        return in_wasm + (self.native.capabilities if self.native else ())
