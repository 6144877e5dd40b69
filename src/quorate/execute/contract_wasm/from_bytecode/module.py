"""Translates a verified bytecode contract to a WebAssembly contract that differs only in cycle counts and `pc`."""

from __future__ import annotations

from typing import Final

from quorate.errors import BadContract, CompileError
from quorate.execute.contract_wasm import abi
from quorate.execute.contract_wasm.declaration import declare
from quorate.execute.contract_wasm.from_bytecode.emitter import ContractEmitter, Places, write_end
from quorate.execute.contract_wasm.from_bytecode.function import HOSTED, ContractFunction
from quorate.execute.engine import WASM_PAGE_BYTES
from quorate.language.binary import ArgumentKind, Binary, Export
from quorate.language.compiler.program import compile_contract
from quorate.language.declaration import signatures_of
from quorate.language.host import EMIT_BYTES_MAX
from quorate.language.opcodes import Op, Trap
from quorate.language.translate import layout
from quorate.language.translate.arithmetic import product_overflows
from quorate.language.translate.emission import Parts, Room, check_size
from quorate.language.translate.function import is_hosted
from quorate.language.translate.module import graphs_of
from quorate.language.translate.stack_bounds import Counted, counted
from quorate.language.translate.writer import I32, I64, FunctionImport, ModuleWriter, TypeCodes, W, WasmCode
from quorate.language.verify import VerifiedContract, load
from quorate.model.contracts.contract_call import ARGUMENT_BYTES_MAX
from quorate.model.contracts.contract_declaration import SCHEDULE, Declaration
from quorate.model.program import TIER_LIMITS
from quorate.model.units import Digest

_KINDS: Final = {"i32": I32, "i64": I64}


def contract_module(contract: VerifiedContract) -> bytes:
    """Return the WebAssembly module with its declaration. Raise BadContract, with the code position, for an instruction
    that no import implements, TooLarge if the module or its machine code would be too large, and InvalidField for
    limits that fit no tier (the standard sets of limits, "light" and "full")."""
    used = _operations(contract)
    names = [name for op, (name, _) in HOSTED.items() if op in used]
    binary, answer = contract.binary, layout.exchange_of(contract.binary)
    emitted = answer + abi.ANSWER_FORM.size
    end = emitted + EMIT_BYTES_MAX if Op.EMIT in used else emitted
    pages = -(-end // WASM_PAGE_BYTES)
    module = ModuleWriter([_import(name) for name in names], pages)
    product = module.add(TypeCodes((I64, I64), (I32,)), [], product_overflows())
    places = Places(answer, {name: index for index, name in enumerate(names)}, product + 1)
    if Op.EMIT in used:
        module.add(TypeCodes((I64, I64), ()), [(1, I64)], _emit(answer, emitted))
        module.data(answer + abi.EMITTED_AT, emitted.to_bytes(4, "little"))
    _add_functions(contract, module, places, product)
    module.constant(abi.ARGUMENTS, binary.reserved)
    module.constant(abi.ANSWER, answer)
    if binary.data:
        module.data(0, binary.data)
    return declare(module.module(), _declaration(binary, pages * WASM_PAGE_BYTES))


def _operations(contract: VerifiedContract) -> set[Op]:
    """Return the contract's opcodes that need the host. LOAD and STORE count only if they access the state."""
    used: set[Op] = set()
    for instruction in contract.code.values():
        if instruction.op is Op.VERIFY_VRF:
            error = BadContract(
                "the contract uses VERIFY_VRF, which WebAssembly contracts do not support",
                field=f"code byte {instruction.pc}",
                limit=", ".join(abi.IMPORTS),
                fix="keep this contract as bytecode",
            )
            error.at = instruction.pc
            raise error
        if is_hosted(instruction) or instruction.op in (Op.SENDER, Op.SELF, Op.EPOCH):
            used.add(instruction.op)
    return used


def _import(name: str) -> FunctionImport:
    parameters, results = abi.IMPORTS[name].signature
    return FunctionImport(
        abi.MODULE, name, TypeCodes(tuple(_KINDS[kind] for kind in parameters), tuple(_KINDS[kind] for kind in results))
    )


def _add_functions(contract: VerifiedContract, module: ModuleWriter, places: Places, product: int) -> None:
    first = places.emit + (Op.EMIT in _operations(contract))
    binary, counts = contract.binary, counted(contract)
    parts = Parts(binary, counts, graphs_of(contract), 0, 0, product, first, [], Room())
    for index in range(len(binary.functions)):
        function = ContractFunction(contract, ContractEmitter(parts, index, places))
        function.write()
        function.add_to(module)
        check_size(module.size)
    for export in binary.exports:
        results = (I64,) * binary.functions[export.function].results
        module.export(export.name, _add_entry(module, export, counts, first + export.function, results))


def _add_entry(module: ModuleWriter, export: Export, counts: Counted, target: int, results: tuple[int, ...]) -> int:
    """Add the exported wrapper function, which converts addresses and sizes to 64-bit cells and calls `target`."""
    code = WasmCode()
    kinds: list[int] = []
    for _, kind in export.parameters:
        for _ in range(kind.cells):
            code.get(len(kinds))
            kinds.append(I32 if kind is ArgumentKind.BYTES else I64)
            if kind is ArgumentKind.BYTES:
                code.raw(W.I64_EXTEND_I32_U)
    for first in [1] * counts.depth + [0] * counts.cells:
        code.i32(first)
    code.call(target)
    return module.add(TypeCodes(tuple(kinds), results), [], code)


def _emit(answer: int, emitted: int) -> WasmCode:
    """Return the body of the EMIT helper (address, size), which appends at `emitted`. Callers check the range."""
    code = WasmCode()
    code.i32(0)
    code.access(W.I64_LOAD32_U, answer + abi.EMITTED_SIZE_AT)
    code.get(1)
    code.raw(W.I64_ADD)
    code.tee(2)
    code.i64(EMIT_BYTES_MAX)
    code.raw(W.I64_GT_U)
    code.open_unlikely()
    write_end(code, answer, Trap.OUTPUT_LIMIT)
    code.end()
    code.get(2)
    code.get(1)
    code.raw(W.I64_SUB, W.I32_WRAP_I64)
    code.i32(emitted)
    code.raw(W.I32_ADD)
    for local in (0, 1):
        code.get(local)
        code.raw(W.I32_WRAP_I64)
    code.copy()
    code.i32(0)
    code.get(2)
    code.access(W.I64_STORE32, answer + abi.EMITTED_SIZE_AT)
    return code


def _declaration(binary: Binary, memory_bytes: int) -> Declaration:
    """Return the declaration, with the tier "light" if the contract fits its limits, and "full" otherwise."""
    memory_light, cycles_light, _ = TIER_LIMITS["light"]
    light = memory_bytes <= memory_light and binary.max_cycles <= cycles_light
    return Declaration(
        schedule=SCHEDULE,
        wasm_tier="light" if light else "full",
        max_memory_bytes=memory_bytes,
        max_cycles=binary.max_cycles,
        max_state_bytes=binary.max_state_size,
        argument_bytes=min(binary.max_memory - binary.reserved, ARGUMENT_BYTES_MAX),
        state=Digest(binary.state_key),
        functions=signatures_of(binary),
    )


def build(source: str, name: str) -> bytes:
    """Compile `source`, the contract language (a Python subset) in the file `name`, to a WebAssembly contract. Raise
    CompileError with file and line, TooLarge, or InvalidField for limits that fit no tier."""
    compiled = compile_contract(source, name)
    try:
        return contract_module(load(compiled.binary))
    except BadContract as error:
        line = compiled.lines[error.at]
        raise CompileError(error.message, field=f"{line.file}:{line.line}", limit=error.limit, fix=error.fix) from None
