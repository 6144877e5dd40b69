"""Reads the declaration of a bytecode contract from the header and the exports of its binary."""

from __future__ import annotations

from quorate.crypto.digests import blob_digest
from quorate.language.binary import ArgumentKind, Binary
from quorate.language.verify import load
from quorate.model.contracts.contract import Contract, FunctionSignature, Parameter
from quorate.model.units import Digest


def signatures_of(binary: Binary) -> tuple[FunctionSignature, ...]:
    """Return the signatures of the exported functions, sorted by name."""
    functions = (
        FunctionSignature(
            name=export.name,
            parameters=tuple(
                Parameter(name=name, kind="bytes" if kind is ArgumentKind.BYTES else "int")
                for name, kind in export.parameters
            ),
        )
        for export in binary.exports
    )
    return tuple(sorted(functions, key=lambda function: function.name))


def contract_of(data: bytes) -> Contract:
    """Return the limits, initial state and functions that the contract in `data` declares. Raises BadContract."""
    binary = load(data).binary
    return Contract(
        kind="bytecode",
        program=blob_digest(data),
        size_bytes=len(data),
        wasm_tier="none",
        max_memory_bytes=binary.max_memory,
        max_cycles=binary.max_cycles,
        max_state_bytes=binary.max_state_size,
        state=Digest(binary.state_key),
        functions=signatures_of(binary),
    )
