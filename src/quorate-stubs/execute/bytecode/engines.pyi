# Written by docs/generate_reference.py.
# fmt: off
from quorate.execute.contracts.engines import CallEngine as Engine, machine_engine
__all__ = ['Engine', 'machine_engine']
