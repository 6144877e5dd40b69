"""Reads the declaration of a contract, whether the contract is bytecode or WebAssembly."""

from __future__ import annotations

from typing import TYPE_CHECKING

from quorate.errors import BadContract

if TYPE_CHECKING:
    from quorate.model.contracts.contract import Contract

WASM_MAGIC = b"\0asm"


def contract_of(program: bytes) -> Contract:
    """Return the declaration in a bytecode binary or in a WebAssembly module's contract section. Raise BadContract, and
    for a module also the errors of `contract_wasm.declaration.interface_of`."""
    # Imported here, because every client imports this file, and few deploy a contract.
    from quorate.execute.contract_wasm import declaration as wasm
    from quorate.language import declaration as bytecode
    from quorate.language.binary import MAGIC

    if program.startswith(MAGIC):
        return bytecode.contract_of(program)
    if not program.startswith(WASM_MAGIC):
        raise BadContract(
            "the contract is neither a binary nor a WebAssembly module",
            field="program",
            fix="build it with `quorate contract build`",
        )
    return wasm.contract_of(program)
