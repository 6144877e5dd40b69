"""The ports of a node that a test runs alone: real ones, but its messages stay in this process."""

from __future__ import annotations

from random import Random

from tests.support.fakes.memory_blobs import MemoryBlobs
from tests.support.fakes.memory_store import MemoryStore
from tests.world.simulation.disks import MemoryChunks
from tests.world.simulation.wire import Wire

from quorate.adapters.clock import SystemClock
from quorate.adapters.entropy import SystemEntropy
from quorate.adapters.ledger_routes import LedgerRoute
from quorate.model.network import Genesis
from quorate.model.units import NodeId
from quorate.node.ports import Ports


def node_ports(genesis: Genesis, node: NodeId, store: MemoryStore | None = None, wire: Wire | None = None) -> Ports:
    """Nodes with the same `wire` hear each other."""
    end = (wire or Wire(Random(1))).end(node)
    chain = LedgerRoute(genesis, end)
    return Ports(SystemClock(), SystemEntropy(), end, chain, store or MemoryStore(), MemoryBlobs(), MemoryChunks())
