# Written by docs/generate_reference.py.
# fmt: off
from quorate.language.state import ContractState as State
__all__ = ['State']
