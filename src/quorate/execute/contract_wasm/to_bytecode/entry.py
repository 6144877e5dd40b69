"""Finds the function that is to be proved, and writes the contract's export, which calls it."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from types import MappingProxyType
from typing import Final, NamedTuple

from quorate.errors import NotProvable, UnknownFunction
from quorate.execute.contract_wasm.to_bytecode.function import function_label
from quorate.execute.contract_wasm.to_bytecode.linking import BYTES_CYCLES_MAX, CYCLES_MAX
from quorate.execute.contract_wasm.to_bytecode.module import ValidModule, printable, too_large
from quorate.execute.contract_wasm.to_bytecode.operands import MASK, SIGN, TO_SIGNED
from quorate.execute.wasm.sections import FunctionType
from quorate.language import binary
from quorate.model.units import MIB

ENTRY: Final = "entry"
NOT_AN_I32: Final = 1
"""The code of the ABORT that ends a call with an i32 argument outside -2^31 to 2^31 - 1."""
_ARGUMENT_BYTES_MAX: Final = 4 * MIB


class ExportedFunction(NamedTuple):
    """The function with the index `number` that a module exports as `name`.

    `sizes` has the number of bytes for the place of each parameter that points to some. They lie from the linear
    address `arguments_at` on.
    """

    module: ValidModule
    name: str
    number: int
    sizes: Mapping[int, int] = MappingProxyType({})
    arguments_at: int = 0

    @property
    def cycles_max(self) -> int:
        return BYTES_CYCLES_MAX if self.sizes else CYCLES_MAX

    @property
    def parameter_names(self) -> list[str]:
        known = self.module.local_names(self.number)
        count = len(self.signature.params)
        names = [known[place] if _is_name(known.get(place, "")) else f"p{place}" for place in range(count)]
        return names if len(set(names)) == count else [f"p{place}" for place in range(count)]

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
            fix="export a function that takes integers and pointers, and returns integers",
        )
    return ExportedFunction(source, function, exports[function][1])


def pass_bytes(export: ExportedFunction, sizes: Mapping[str, int]) -> ExportedFunction:
    """Return the function for a call in which these arguments are bytes, with these sizes.

    Raises NotProvable if a parameter for bytes is no pointer, or if the memory has no room for them.
    """
    names = export.parameter_names
    pointers = {place: sizes[name] for place, name in enumerate(names) if name in sizes}
    if not pointers:
        return export
    for place in pointers:
        if export.signature.params[place] != "i32":
            message = "the argument is bytes, but the module's parameter is an i64, and so is no pointer"
            raise NotProvable(
                message, field=names[place], fix="pass an integer, or give the bytes to another parameter"
            )
    if sum(pointers.values()) > _ARGUMENT_BYTES_MAX:
        raise too_large("bytes of arguments", _ARGUMENT_BYTES_MAX, "pass fewer")
    grown = export.module.grow(_place_bytes(pointers)[1])
    return export._replace(module=grown, sizes=pointers, arguments_at=export.module.memory_bytes)


def _place_bytes(sizes: Mapping[int, int]) -> tuple[dict[int, int], int]:
    """Return the offsets of the values that must be copied, and the room for all.

    A string in C ends at a zero. The machine leaves none between a value of whole words and the next one.
    """
    end = sum(size + -size % binary.ALIGNMENT for size in sizes.values()) + binary.ALIGNMENT
    copies = {}
    for place, size in list(sizes.items())[:-1]:
        if size % binary.ALIGNMENT == 0:
            copies[place], end = end, end + size + binary.ALIGNMENT
    return copies, end


def _copy_words(slot: int, size: int, address: int) -> Iterator[str]:
    """Copy the bytes to which a local points, and let it point to the copy."""
    yield from (f"PUSH {size}", f"copy{slot}:", "DUP", f"JZ copied{slot}", f"PUSH {binary.ALIGNMENT}", "SUB")
    yield from ("DUP", f"PUSH {address}", "ADD", "OVER", f"LOAD local {slot}", "ADD", "LOAD i64", "STORE i64")
    yield from (f"JMP copy{slot}", f"copied{slot}:", "POP", f"PUSH {address}", f"STORE local {slot}")


def entry_lines(
    export: ExportedFunction, stores: Iterable[str], push_room: tuple[str, ...], shift: int = 0
) -> Iterator[str]:
    """Yield the contract's export. It runs `stores` before the module's code, and `push_room` before each call.
    `shift` is how far above its linear address a byte lies in the contract's memory.

    An i32 argument out of range aborts. Wrapped, it would differ from the number that the proof's statement shows.
    """
    parameters, results = export.signature
    sizes = export.sizes
    narrow = [place for place, kind in enumerate(parameters) if kind == "i32" and place not in sizes]
    names = enumerate(export.parameter_names)
    listed = ", ".join(f"{name}: {'bytes' if place in sizes else 'int'}" for place, name in names)
    # Bytes take two locals: their address, and their length.
    slots = [place + sum(other < place for other in sizes) for place in range(len(parameters))]
    yield f".func {ENTRY}({listed}) -> {len(results)} locals {max(len(parameters) + len(sizes), len(results) - 1)}"
    for place in narrow:
        yield from (f"LOAD local {slots[place]}", f"PUSH {-SIGN}", "LT", "JNZ outside")
        yield from (f"LOAD local {slots[place]}", f"PUSH {SIGN}", "GTE", "JNZ outside")
    for place, offset in _place_bytes(sizes)[0].items():
        yield from _copy_words(slots[place], sizes[place], shift + export.arguments_at + offset)
    yield from stores
    for function in export.initialisers:
        yield from (*push_room, f"CALL {function_label(function)}")
    for place, slot in enumerate(slots):
        yield f"LOAD local {slot}"
        if place in narrow:
            yield from (f"PUSH {MASK}", "AND")
        elif place in sizes:
            yield from (f"PUSH {shift}", "SUB")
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
