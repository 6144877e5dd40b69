"""Build a contract from a WebAssembly module, and run a call on this machine. Neither needs a network.

docs/guides/services/contracts.md is the guide. `Client.deploy` and `Client.try_call` work with deployed contracts.
"""

from quorate.execute.contract_wasm.from_module import build_contract
from quorate.language.host import Call, Context
from quorate.language.state import ContractState
from quorate.products.contracts.client.trial import run_contract

__all__ = ["Call", "Context", "ContractState", "build_contract", "run_contract"]
