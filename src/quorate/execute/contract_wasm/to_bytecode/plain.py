"""Translates a call that can reach only i32 arithmetic, and whose whole code fits into a contract.

Released proofs refer to this translation, so it must always be chosen for the same modules and give the same bytes.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import chain
from typing import Final

from quorate.errors import NotProvable
from quorate.execute.contract_wasm.to_bytecode import memory
from quorate.execute.contract_wasm.to_bytecode.arithmetic import ARITHMETIC
from quorate.execute.contract_wasm.to_bytecode.body import LOCAL_USES, DecodedBody, body_span, decode_body
from quorate.execute.contract_wasm.to_bytecode.entry import ExportedFunction, entry_lines
from quorate.execute.contract_wasm.to_bytecode.function import function_label, function_lines
from quorate.execute.contract_wasm.to_bytecode.linking import link
from quorate.execute.contract_wasm.to_bytecode.module import ValidModule
from quorate.execute.contract_wasm.to_bytecode.routines import ROUTINES
from quorate.language.binary import FUNCTIONS_MAX, MEMORY_MAX
from quorate.model.units import KIB, MIB

_MODULE_BYTES_MAX: Final = 4 * MIB
_REACHED_BYTES_MAX: Final = 256 * KIB
_OTHERS: Final = """unreachable nop block loop if else end br br_if br_table return call drop select global.get
    global.set i32.const i64.const i64.load i64.store memory.size memory.copy memory.fill"""
_INSTRUCTIONS: Final = frozenset(
    (*_OTHERS.split(), *ARITHMETIC, *LOCAL_USES, *(name for name in memory.ACCESSES if name.startswith("i32")))
)


def _is_plain(module: ValidModule, body: DecodedBody) -> bool:
    for name, operands in body.instructions:
        if name not in _INSTRUCTIONS or (name in memory.USES_MEMORY and module.imported_memory):
            return False
        if name in LOCAL_USES and body.local_types[operands[0]] not in ("i32", "i64"):
            return False
        if name.startswith("global."):
            kind, _, value = module.globals[operands[0]]
            if kind != "i32" or value is None:
                return False
    return all(kind == "i32" for signature in (body.signature, *body.block_types) for kind in chain(*signature))


def _reached_bodies(export: ExportedFunction) -> dict[int, DecodedBody] | None:
    """Return all functions that the call can reach, by index, or None if one is not plain or they are too many."""
    module = export.module
    bodies: dict[int, DecodedBody] = {}
    waiting = [export.number, *export.initialisers]
    size_bytes = 0
    for function in waiting:
        if function in bodies:
            continue
        if function < len(module.imported_functions):
            return None
        start, end = body_span(module, function)
        size_bytes += end - start
        if size_bytes > _REACHED_BYTES_MAX or len(bodies) == FUNCTIONS_MAX:
            return None
        bodies[function] = decode_body(module, function)
        if not _is_plain(module, bodies[function]):
            return None
        waiting += [operands[0] for name, operands in bodies[function].instructions if name == "call"]
    return dict(sorted(bodies.items()))


def _link_bodies(export: ExportedFunction, bodies: dict[int, DecodedBody]) -> bytes | None:
    module = export.module
    instructions = [instruction for body in bodies.values() for instruction in body.instructions]
    written = sorted({operands[0] for name, operands in instructions if name == "global.set"})
    layout = memory.MemoryPlaces(
        globals={index: memory.WORD_BYTES * place for place, index in enumerate(written)},
        base=memory.WORD_BYTES * len(written),
        linear_bytes=module.memory_bytes if any(name in memory.USES_MEMORY for name, _ in instructions) else 0,
    )
    if layout.total_bytes > MEMORY_MAX:
        return None
    image = memory.first_image(module, layout)

    def all_lines() -> Iterator[str]:
        yield from entry_lines(export, memory.first_stores(image, memory.used_words(image)), ())
        seen = set()
        for index, body in bodies.items():
            lines = function_lines(module, layout, function_label(index), body, counts_room=False)
            seen.update(lines)
            yield from lines
        for name, routine in ROUTINES.items():
            if f"CALL {name}" in seen:
                yield from routine

    return link(all_lines(), export.name, layout.total_bytes)


def translate_plain(export: ExportedFunction) -> bytes | None:
    """Return the contract for `export`, or None if the call needs the general translation."""
    if len(export.module.data) > _MODULE_BYTES_MAX:
        return None
    try:
        bodies = _reached_bodies(export)
        return None if bodies is None else _link_bodies(export, bodies)
    except NotProvable:
        return None
