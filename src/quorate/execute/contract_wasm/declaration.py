"""Reads and writes the declaration of a WebAssembly contract, and checks that the module matches it."""

from __future__ import annotations

from typing import Final, NamedTuple

from quorate.crypto.digests import blob_digest
from quorate.errors import BadContract, ForbiddenImport, MalformedBytes, MalformedModule, MissingEntry, TooLarge
from quorate.execute.contract_wasm import abi
from quorate.execute.contract_wasm.section import constant, custom_sections, with_section
from quorate.execute.engine import WASM_PAGE_BYTES
from quorate.execute.wasm.compile_limits import CONTRACTS, inspect
from quorate.execute.wasm.sections import START, FunctionType, Import, Outline, sections_of
from quorate.language.binary import RESULTS_MAX
from quorate.model.contracts.contract import Contract, FunctionSignature
from quorate.model.contracts.contract_declaration import Declaration
from quorate.model.serialization.codec import decode, encode

FIX: Final = "build the contract again from its source"


class Interface(NamedTuple):
    """The declaration and memory layout of a checked contract. Bytes arguments go between `arguments_at` and
    `arguments_end`. `answer_at` is the address of the `abi.ContractAnswer`, or None."""

    contract: Contract
    arguments_at: int
    arguments_end: int
    answer_at: int | None

    def function_named(self, name: str) -> FunctionSignature | None:
        return next((function for function in self.contract.functions if function.name == name), None)


def declare(module: bytes, declaration: Declaration) -> bytes:
    """Return `module` with the declaration added or replaced. Raise the errors of `interface_of`."""
    declared = with_section(module, abi.SECTION, encode(declaration))
    interface_of(declared)
    return declared


def contract_of(module: bytes) -> Contract:
    """Return the declaration of a WebAssembly contract. Raise the errors of `interface_of`."""
    return interface_of(module).contract


def interface_of(module: bytes) -> Interface:
    """Check a contract as far as possible without compiling it, and return its interface. Raise TooLarge, NotWasm,
    MalformedModule, ForbiddenImport, MissingEntry, BadContract, or InvalidField for limits outside their tier."""
    outline = inspect(module, CONTRACTS)
    declared = _declaration(module)
    contract = Contract(
        kind="wasm",
        program=blob_digest(module),
        size_bytes=len(module),
        wasm_tier=declared.wasm_tier,
        max_memory_bytes=declared.max_memory_bytes,
        max_cycles=declared.max_cycles,
        max_state_bytes=declared.max_state_bytes,
        state=declared.state,
        functions=declared.functions,
    )
    for item in outline.imports:
        check_import(item)
    if START in sections_of(module):
        raise MalformedModule(
            "a contract must not have a start function",
            field="module",
            fix="move the initialisation into the contract's functions",
        )
    _check_memory(outline, declared.max_memory_bytes)
    for function in declared.functions:
        _check_function(outline, function)
    arguments_at = _arguments_at(module, outline, declared)
    answer_at = _exported_address(module, outline, abi.ANSWER, abi.ANSWER_FORM.size)
    return Interface(contract, arguments_at, arguments_at + declared.argument_bytes, answer_at)


def _declaration(module: bytes) -> Declaration:
    sections = custom_sections(module, abi.SECTION)
    if len(sections) != 1:
        raise BadContract(
            f"the contract's WebAssembly module has {len(sections)} sections named {abi.SECTION}, the section that "
            "declares its functions and limits",
            field="module",
            limit="exactly one",
            fix=FIX if sections else "run quorate contract build on the module, and use the file that it writes",
        )
    try:
        return decode(sections[0].contents, Declaration)
    except MalformedBytes as error:
        field = f"{abi.SECTION}: {error.field}"
        raise BadContract(error.message, field=field, limit=error.limit, fix=FIX) from None


def check_import(item: Import) -> None:
    """Raise ForbiddenImport or MalformedModule unless the import is one of the host's functions."""
    known = abi.IMPORTS.get(item.name) if item.module == abi.MODULE else None
    if known is None:
        fix = "define it in the contract, or remove the code that uses it"
        if item.module.startswith("wasi"):
            fix = "use rustc --target wasm32-unknown-unknown; in C, remove main and calls such as printf and exit"
        elif item.name in abi.IMPORTS:
            fix = 'declare it with #[link(wasm_import_module = "mehr")] in Rust, or import_module("mehr") in C'
        raise ForbiddenImport(
            f"a contract may not import {item.module[:80]}.{item.name[:80]}",
            field="module",
            limit=", ".join(abi.IMPORTS),
            fix=fix,
        )
    if item.signature != known.signature:
        raise MalformedModule(
            f"the import {item.name} has the type {item.signature or item.kind}, which is not the expected one",
            field="module",
            limit=str(known.signature),
        )


def _check_memory(outline: Outline, bytes_max: int) -> None:
    if outline.exports.get(abi.MEMORY, ("", 0))[0] != "memory":
        raise MissingEntry("the module does not export its memory", field="module", fix=f"export it as `{abi.MEMORY}`")
    initial = outline.memory_pages_min * WASM_PAGE_BYTES
    if initial > bytes_max:
        raise TooLarge(
            f"the module's initial memory has {initial} bytes, which is more than the contract declares",
            field="max_memory_bytes",
            limit=f"{bytes_max} bytes, as declared",
            fix=f"build the contract with --limit memory={initial} or more",
        )


def _check_function(outline: Outline, function: FunctionSignature) -> None:
    wanted, found = abi.parameters_of(function), outline.function_named(function.name)
    if found is None:
        raise MissingEntry(
            f"the function {function.name} is declared and not exported by the contract's WebAssembly module",
            field="functions",
            fix="export it, or do not declare it",
        )
    if found.params != wanted or set(found.results) - {"i64"} or len(found.results) > RESULTS_MAX:
        limit = f"{FunctionType(wanted, ('i64',))}, with up to {RESULTS_MAX} such results"
        raise MissingEntry(
            f"the function {function.name} has the type {found}, which does not match its declaration",
            field="functions",
            limit=limit,
        )


def _arguments_at(module: bytes, outline: Outline, declared: Declaration) -> int:
    """Return the start of the memory area for bytes arguments, or 0 if the contract has none."""
    at = _exported_address(module, outline, abi.ARGUMENTS, declared.argument_bytes)
    takes_bytes = any(param.kind == "bytes" for function in declared.functions for param in function.parameters)
    if at is None and (takes_bytes or declared.argument_bytes):
        raise MissingEntry(
            "the module has no memory area for arguments of type bytes",
            field="module",
            fix=f"export an array as `{abi.ARGUMENTS}`, aligned to {abi.ALIGNMENT} bytes",
        )
    return at or 0


def _exported_address(module: bytes, outline: Outline, name: str, size: int) -> int | None:
    """Return the address in the exported constant `name`, or None if there is no such export. Raise BadContract unless
    it is aligned and `size` bytes from it fit in the initial memory."""
    at = constant(module, outline, name)
    initial = outline.memory_pages_min * WASM_PAGE_BYTES
    if at is not None and (at % abi.ALIGNMENT or at + size > initial):
        limit = f"a multiple of {abi.ALIGNMENT}, with {size} bytes in the {initial} that the memory begins with"
        raise BadContract(
            f"the contract's memory area {name} is at {at}, which is misaligned or outside the initial memory",
            field="module",
            limit=limit,
            fix=f"give it an alignment of {abi.ALIGNMENT} bytes in the source, and declare no more than its size",
        )
    return at
