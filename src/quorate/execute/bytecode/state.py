"""The import path of release 0.1.0 for `quorate.language.state`."""

from quorate.language.state import ContractState as State

__all__ = ["State"]
