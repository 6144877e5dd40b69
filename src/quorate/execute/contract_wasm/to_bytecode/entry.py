"""Finds the function that is to be proved, and writes the contract's export, which calls it."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from quorate.errors import NotProvable, UnknownFunction
from quorate.execute.contract_wasm.to_bytecode.function import function_label
from quorate.execute.contract_wasm.to_bytecode.module import ValidModule, printable, too_large
from quorate.execute.contract_wasm.to_bytecode.operands import MASK, SIGN, TO_SIGNED
from quorate.execute.wasm.sections import FunctionType
from quorate.language import binary

ENTRY: Final = "entry"
NOT_AN_I32: Final = 1
"""The code of the ABORT that ends a call with an i32 argument outside -2^31 to 2^31 - 1."""


class ExportedFunction(NamedTuple):
    """The function with the index `number` that a module exports as `name`."""

    module: ValidModule
    name: str
    number: int

    @property
    def signature(self) -> FunctionType:
        return self.module.outline.functions[self.number]

    @property
    def initialisers(self) -> list[int]:
        """The functions that run before the call, as in a job: the start function, then a reactor's `_initialize`."""
        module = self.module
        first = [] if module.start is None else [module.start]
        if module.outline.function_named("_initialize") == FunctionType((), ()):
            first += {module.outline.exports["_initialize"][1]} - {self.number}
        return first


def _is_name(name: str) -> bool:
    return name.isascii() and binary.NAME.fullmatch(name.encode()) is not None


def find_exported(source: ValidModule, function: str) -> ExportedFunction:
    """Return the export `function`. Raises UnknownFunction, or NotProvable if a statement cannot describe its calls."""
    exports = source.outline.exports
    signature = source.outline.function_named(function)
    if signature is None:
        shown = ", ".join([printable(name) for name, (kind, _) in exports.items() if kind == "func"][:5])
        message = f"the module does not export {printable(function)!r}"
        raise UnknownFunction(message, field="function", fix=f"it exports {shown or 'no functions'}")
    if not _is_name(function):
        raise NotProvable(
            f"{printable(function)!r} is not a valid function name for a proof",
            field="function",
            limit="a letter or _, then letters, digits, _; 32 in all",
            fix="export it under another name",
        )
    if len(signature.params) > binary.PARAMETERS_MAX:
        raise too_large("parameters", binary.PARAMETERS_MAX, "export a function with fewer parameters")
    if len(signature.results) > binary.RESULTS_MAX:
        raise too_large("results of a function", binary.RESULTS_MAX)
    if not {*signature.params, *signature.results} <= {"i32", "i64"}:
        raise NotProvable(
            f"{function} has the type {printable(str(signature))}, which is not provable",
            field="function",
            fix="export a function that takes and returns integers",
        )
    return ExportedFunction(source, function, exports[function][1])


def _parameter_names(export: ExportedFunction) -> list[str]:
    known = export.module.local_names(export.number)
    count = len(export.signature.params)
    names = [known[place] if _is_name(known.get(place, "")) else f"p{place}" for place in range(count)]
    return names if len(set(names)) == count else [f"p{place}" for place in range(count)]


def entry_lines(export: ExportedFunction, stores: Iterable[str], push_room: tuple[str, ...]) -> Iterator[str]:
    """Yield the contract's export. It runs `stores` before the module's code, and `push_room` before each call.

    An i32 argument out of range aborts. Wrapped, it would differ from the number that the proof's statement shows.
    """
    parameters, results = export.signature
    narrow = [place for place, kind in enumerate(parameters) if kind == "i32"]
    listed = ", ".join(f"{name}: int" for name in _parameter_names(export))
    yield f".func {ENTRY}({listed}) -> {len(results)} locals {max(len(parameters), len(results) - 1)}"
    for place in narrow:
        yield from (f"LOAD local {place}", f"PUSH {-SIGN}", "LT", "JNZ outside")
        yield from (f"LOAD local {place}", f"PUSH {SIGN}", "GTE", "JNZ outside")
    yield from stores
    for function in export.initialisers:
        yield from (*push_room, f"CALL {function_label(function)}")
    for place in range(len(parameters)):
        yield f"LOAD local {place}"
        if place in narrow:
            yield from (f"PUSH {MASK}", "AND")
    yield from (*push_room, f"CALL {function_label(export.number)}")
    yield from (f"STORE local {place}" for place in reversed(range(len(results) - 1)))
    for place, kind in enumerate(results):
        if place:
            yield f"LOAD local {place - 1}"
        if kind == "i32":
            yield from TO_SIGNED
    yield "RET"
    if narrow:
        yield from ("outside:", f"PUSH {NOT_AN_I32}", "ABORT")
