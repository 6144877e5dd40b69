"""Translates a whole contract to one WebAssembly module, which depends on nothing but the contract.

The module imports one function, `quorate.host`, and exports its memory and one function for each export of the
contract. An exported function that the contract also calls is emitted twice, because only the copy that the host calls
records which RET ended the run.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from quorate.errors import TooLarge
from quorate.language.translate import layout
from quorate.language.translate.arithmetic import product_overflows
from quorate.language.translate.control_flow import Graph, graph_of
from quorate.language.translate.emission import OTHER_ENGINE, Emitter, Parts, Room, Site, check_size
from quorate.language.translate.function import FunctionTranslation, entry
from quorate.language.translate.stack_bounds import called, counted
from quorate.language.translate.writer import I32, I64, FunctionImport, ModuleWriter, TypeCodes, W, WasmCode
from quorate.language.verify import VerifiedContract

DISPATCHED_BLOCKS_MAX: Final = 1000
"""The maximum number of basic blocks in functions whose loops have several entries, and so need a jump table.

Compile time is quadratic in it: 1,000 take half a second, and 5,000 take 45 seconds. No compiler of structured programs
produces such functions.
"""
HOST_SIGNATURE: Final = TypeCodes((I32, I64), (I64,))
IMPORT: Final = ("quorate", "host")


class Translation(NamedTuple):
    """A contract with its WebAssembly module. `sites` lists the places where a run can stop, by their number."""

    contract: VerifiedContract
    module: bytes
    sites: tuple[Site, ...]


def _stop(exchange: int) -> WasmCode:
    """Return the body of a function that saves the stopping place's number and the cycles left, and ends the run."""
    code = WasmCode()
    code.i32(0)
    code.get(0)
    code.access(W.I32_STORE, exchange + layout.SITE)
    code.i32(0)
    code.get(1)
    code.access(W.I64_STORE, exchange + layout.LEFT)
    code.raw(W.UNREACHABLE)
    return code


def graphs_of(contract: VerifiedContract) -> list[Graph]:
    """Return the control flow graph of each function. Raises TooLarge if compiling them would take too long."""
    graphs = [graph_of(contract, index) for index in range(len(contract.binary.functions))]
    if sum(len(graph.blocks) for graph in graphs if not graph.flow.reducible) > DISPATCHED_BLOCKS_MAX:
        limit = f"{DISPATCHED_BLOCKS_MAX} blocks"
        raise TooLarge(
            "the contract has too many blocks in loops of several entries to be translated to WebAssembly",
            field="contract",
            limit=limit,
            fix=OTHER_ENGINE,
        )
    return graphs


def translate(contract: VerifiedContract) -> Translation:
    """Translate a contract. Raises TooLarge if it is too large or slow to compile, and so needs another engine."""
    binary = contract.binary
    graphs = graphs_of(contract)
    module = ModuleWriter([FunctionImport(*IMPORT, HOST_SIGNATURE)], layout.pages_of(binary))
    stop = module.add(TypeCodes((I32, I64), ()), [], _stop(layout.exchange_of(binary)))
    product = module.add(TypeCodes((I64, I64), (I32,)), [], product_overflows())
    sites: list[Site] = []
    parts = Parts(binary, counted(contract), graphs, 0, stop, product, product + 1, sites, Room())
    inner = called(contract)
    outermost = {export.function for export in binary.exports}
    targets = {}
    for index in range(len(binary.functions)):
        targets[index] = _add(contract, parts, module, index, index not in inner)
    for index in sorted(outermost & inner):
        targets[index] = _add(contract, parts, module, index, True)
    for number, export in enumerate(binary.exports):
        code, slots = entry(parts, export.function, targets[export.function])
        module.export(f"call_{number}", module.add(TypeCodes((), ()), [(slots, I64)], code))
    return Translation(contract, module.module(), tuple(sites))


def _add(contract: VerifiedContract, parts: Parts, module: ModuleWriter, index: int, outermost: bool) -> int:
    translation = FunctionTranslation(contract, Emitter(parts, index), outermost)
    translation.write()
    added = translation.add_to(module)
    check_size(module.size)
    return added
