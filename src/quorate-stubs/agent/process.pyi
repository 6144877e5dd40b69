# Written by docs/generate_reference.py.
# fmt: off
from quorate.products.clauses.agent.process import main
__all__ = ['main']
