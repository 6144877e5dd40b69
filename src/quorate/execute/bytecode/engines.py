"""The import path of release 0.1.0 for `quorate.execute.contracts.engines`."""

from quorate.execute.contracts.engines import CallEngine as Engine
from quorate.execute.contracts.engines import machine_engine

__all__ = ["Engine", "machine_engine"]
