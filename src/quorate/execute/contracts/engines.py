"""The engines for bytecode contracts on this host, by name, behind one interface. Each gives the same outcomes and
cycles as the reference interpreter. The conformance vectors (`vectors`) check this."""

from __future__ import annotations

from collections.abc import Callable
from functools import lru_cache
from typing import Final, NamedTuple

from quorate.language import reference
from quorate.language.host import Call, CallEnd, Context
from quorate.language.state import ContractState
from quorate.language.verify import VerifiedContract, load

_KEPT: Final = 16
"""The number of verified or compiled contracts that an engine caches."""


class CallRequest(NamedTuple):
    """A call with the contract's binary and, if known, its address. `state` is None if the state is not available."""

    binary: bytes
    address: bytes | None
    call: Call
    state: ContractState | None
    context: Context


CallEngine = Callable[[CallRequest], CallEnd]
"""Runs a request. Raises BadContract, UnknownFunction, WrongArguments, TooLarge."""


def reference_engine() -> CallEngine:
    """Return the reference interpreter, which defines the correct behaviour."""
    loaded = lru_cache(_KEPT)(load)

    def run(request: CallRequest) -> CallEnd:
        contract: VerifiedContract = loaded(request.binary, request.address)
        return reference.run(contract, request.call, request.state, request.context)

    return run


def machine_engine() -> CallEngine:
    """Return the contract engine that is written in C and compiled to WebAssembly."""
    from quorate.execute.contracts.c_interpreter import MachineEngine

    machine = MachineEngine()
    return lambda request: machine.run(request.binary, request.call, request.state, request.context, request.address)


def translation_engine() -> CallEngine:
    """Return the engine that translates each contract to WebAssembly."""
    from quorate.execute.contracts.translated_engine import TranslationEngine

    engine = TranslationEngine()

    @lru_cache(_KEPT)
    def compiled(binary: bytes, address: bytes | None) -> object:
        return engine.compile(load(binary, address))

    def run(request: CallRequest) -> CallEnd:
        program = compiled(request.binary, request.address)
        return engine.run(program, request.call, request.state, request.context)  # type: ignore[arg-type]

    return run


ENGINES: Final[dict[str, Callable[[], CallEngine]]] = {
    "reference": reference_engine,
    "wasm": machine_engine,
    "translation": translation_engine,
}
