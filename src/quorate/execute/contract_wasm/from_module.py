"""Builds a contract from a WebAssembly module that was compiled from Rust or C.

Contracts support only signed 64-bit integers and bytes. So each function is exported through an adapter, which aborts
the call if a number does not fit its type. Adapters are appended, so the compiler's code stays unchanged.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from quorate.errors import BadContract, InvalidField, MalformedModule, MissingEntry, ReplaceFix, TooLarge
from quorate.execute.contract_wasm import abi
from quorate.execute.contract_wasm.declaration import check_import, declare
from quorate.execute.engine import LIGHT
from quorate.execute.wasm import sections
from quorate.execute.wasm.compile_limits import CONTRACTS
from quorate.execute.wasm.sections import FunctionType, Outline, Reader
from quorate.execute.wasm.wasmtime_engine import WasmtimeEngine
from quorate.language.state import ContractState
from quorate.language.translate.writer import I32, I64, W, WasmCode, uleb
from quorate.model.contracts.contract import (
    CONTRACT_STATE_MAX,
    FUNCTIONS_MAX,
    NAME,
    PARAMETERS_MAX,
    FunctionSignature,
    Parameter,
)
from quorate.model.contracts.contract_call import ARGUMENT_BYTES_MAX
from quorate.model.contracts.contract_declaration import SCHEDULE, Declaration
from quorate.model.program import TIER_LIMITS
from quorate.model.units import KIB, Digest

RANGES: Final = {
    "bool": range(2),
    **{f"i{bits}": range(-(1 << bits - 1), 1 << bits - 1) for bits in (8, 16, 32, 64)},
    **{f"u{bits}": range(1 << min(bits, 63)) for bits in (8, 16, 32, 64)},
}
LIMITS: Final = {
    "cycles": (LIGHT.fuel, TIER_LIMITS["full"][1]),
    "memory": (LIGHT.memory_bytes, TIER_LIMITS["full"][0]),
    "state": (64 * KIB, CONTRACT_STATE_MAX),
    "arguments": (0, ARGUMENT_BYTES_MAX),
}
"""The default and the maximum of each limit."""
_WASM_TYPES: Final = dict.fromkeys(RANGES, ("i32",)) | {"i64": ("i64",), "u64": ("i64",), "bytes": ("i32", "i32")}
_INITIALIZERS: Final = ("_initialize", "__wasm_call_ctors")
"""If a module exports one of these, the host must call it to run static constructors. The first calls the second."""
_SIGNATURE: Final = re.compile(r"(\w+)\(((?:\w+:\w+,)*(?:\w+:\w+)?)\)(?:->(\w+))?")
_CHOOSE: Final = "build the contract with --function 'NAME(PARAMETER: TYPE, ...) -> TYPE' for each of its functions"


class Signature(NamedTuple):
    """A function with the types of its source. `parameters` are pairs of name and type."""

    name: str
    parameters: tuple[tuple[str, str], ...]
    results: tuple[str, ...]

    def __str__(self) -> str:
        listed = ", ".join(f"{name}: {kind}" for name, kind in self.parameters)
        return " -> ".join((f"{self.name}({listed})", *self.results))


def build_contract(
    module: bytes, functions: Sequence[str] = (), limits: Mapping[str, int] | None = None
) -> tuple[bytes, list[Signature]]:
    """Return the contract for a module, and its functions. Raises a UserError if providers would refuse it.

    Args:
        module: The module, as the compiler wrote it.
        functions: The functions that anyone may call, such as `due(days: u32) -> i64`. Default: all exported functions,
            with signed integers and the parameter names p0, p1 and so on.
        limits: Values for `cycles`, and for `memory`, `state` and `arguments` in bytes.
    """
    with ReplaceFix(MalformedModule, fix="compile it again, or copy it again if it was cut short"):
        # This drops the custom sections, whose debug information is most of what rustc writes.
        parts = {number: module[start:end] for number, (start, end) in sections.sections_of(module).items()}
    outline = _validate(_join(parts))
    for item in outline.imports:
        check_import(item)
    signatures = [_parse_signature(text) for text in functions] or _list_exports(outline)
    signatures.sort()
    if not 1 <= len(signatures) <= FUNCTIONS_MAX:
        fix = _CHOOSE
        if not signatures:
            fix = 'mark each one as #[no_mangle] pub extern "C" in Rust, or with the attribute export_name in C'
        message = f"the module exports {len(signatures)} functions"
        raise MissingEntry(message, field="function", limit=f"1 to {FUNCTIONS_MAX}", fix=fix)
    declaration = _build_declaration(signatures, limits or {})
    exports = dict(outline.exports)
    for place, signature in enumerate(signatures):
        _add_adapter(parts, outline, signature)
        exports[signature.name] = ("func", len(outline.functions) + place)
    parts[sections.EXPORT] = uleb(len(exports))
    for name, (kind, index) in exports.items():
        parts[sections.EXPORT] += _sized(name.encode()) + bytes([sections.KINDS.index(kind)]) + uleb(index)
    contract = declare(_join(parts), declaration)
    _validate(contract)
    return contract, signatures


def _validate(module: bytes) -> Outline:
    smaller = "compile it for size (rustc -C opt-level=s -C lto, or clang -Os), or with less code and data"
    plainer = "compile it again for wasm32, without options that enable threads, exceptions or other features"
    with ReplaceFix(TooLarge, fix=smaller), ReplaceFix(MalformedModule, fix=plainer):
        return WasmtimeEngine(CONTRACTS).validate(module)


def _list_exports(outline: Outline) -> list[Signature]:
    """Return the signatures of all exported functions, inferred from their WebAssembly types."""
    if abi.ARGUMENTS in outline.exports:
        raise BadContract("the module takes bytes, but does not say in which parameters", field="function", fix=_CHOOSE)
    signatures = []
    for name in outline.exports:
        found = outline.function_named(name)
        if found is None or name in _INITIALIZERS:
            continue
        has_integers = set(found.params + found.results) <= {"i32", "i64"}
        if not (has_integers and NAME.fullmatch(name)) or len(found.results) > 1:
            raise BadContract(
                f"the export {name[:80]!r}, of type {found}, cannot be a function of a contract",
                field="function",
                limit="integer parameters, at most one integer result, and a name of up to 32 letters, digits and _",
                fix=f"change it in the source, or leave it out: {_CHOOSE}",
            )
        parameters = tuple((f"p{place}", kind) for place, kind in enumerate(found.params))
        signatures.append(Signature(name, parameters, found.results))
    return signatures


def _parse_signature(text: str) -> Signature:
    if found := _SIGNATURE.fullmatch(re.sub(r"\s*([(),:]|->)\s*", r"\1", text.strip())):
        parameters = tuple(re.findall(r"(\w+):(\w+)", found[2]))
        results = tuple(filter(None, [found[3]]))
        if all(kind in _WASM_TYPES for _, kind in parameters) and all(kind in RANGES for kind in results):
            return Signature(found[1], parameters, results)
    raise InvalidField(
        f"{text[:80]!r} is not a valid signature",
        field="function",
        limit=f"the types {', '.join(RANGES)}, and bytes for parameters",
        fix="write it like 'due(days: u32, rate: i64) -> i64'",
    )


def _build_declaration(signatures: list[Signature], limits: Mapping[str, int]) -> Declaration:
    for name, value in limits.items():
        if name not in LIMITS or not 0 <= value <= LIMITS[name][1]:
            allowed = ", ".join(f"{known} up to {maximum}" for known, (_, maximum) in LIMITS.items())
            raise InvalidField(f"a contract cannot have the limit {name[:80]}={value}", field="limit", limit=allowed)
    chosen = {name: limits.get(name, default) for name, (default, _) in LIMITS.items()}
    functions = []
    for signature in signatures:
        if not NAME.fullmatch(signature.name):
            message = f"{signature.name[:80]!r} is not a valid name for a function of a contract"
            raise InvalidField(message, field="function", limit="32 letters, digits and _", fix="rename the export")
        if len(signature.parameters) > PARAMETERS_MAX:
            message = f"the function {signature.name} has too many parameters"
            raise TooLarge(message, field="function", limit=str(PARAMETERS_MAX), fix="pass several values as bytes")
        parameters = tuple(Parameter(name, "int" if kind in RANGES else "bytes") for name, kind in signature.parameters)
        # With a guessed size, a long argument could overwrite whatever follows the array.
        if not chosen["arguments"] and any(parameter.kind == "bytes" for parameter in parameters):
            raise InvalidField(
                f"{signature.name} takes bytes, but the module does not say how many fit",
                field="limit",
                fix="pass --limit arguments=N, where N is the size of the exported array quorate_arguments",
            )
        functions.append(FunctionSignature(signature.name, parameters))
    is_light = chosen["memory"] <= LIGHT.memory_bytes and chosen["cycles"] <= LIGHT.fuel
    return Declaration(
        schedule=SCHEDULE,
        wasm_tier="light" if is_light else "full",
        max_memory_bytes=chosen["memory"],
        max_cycles=chosen["cycles"],
        max_state_bytes=chosen["state"],
        argument_bytes=chosen["arguments"],
        state=Digest(ContractState().key),
        functions=tuple(functions),
    )


def _add_adapter(parts: dict[int, bytes], outline: Outline, signature: Signature) -> None:
    """Append a function that checks and converts the arguments, calls the export, and does the same for its result."""
    kinds = [kind for _, kind in signature.parameters for _ in _WASM_TYPES[kind]]
    wanted = FunctionType(*(tuple(_WASM_TYPES[kind][0] for kind in side) for side in (kinds, signature.results)))
    found = outline.function_named(signature.name)
    if found != wanted:
        raise MissingEntry(
            f"{signature} needs an export of type {wanted}, but the module has {found or 'none of that name'}",
            field="function",
            fix="write the name and the types as in the source; an address with its size is one parameter of bytes",
        )
    code = WasmCode()
    initializers = [name for name in _INITIALIZERS if outline.function_named(name) == FunctionType((), ())]
    if initializers:
        code.call(outline.exports[initializers[0]][1])
    for local, kind in enumerate(kinds):
        if kind in RANGES:
            _require_range(code, local, RANGES[kind])
        code.get(local)
        if _WASM_TYPES[kind] == ("i32",):
            code.raw(W.I32_WRAP_I64)
    code.call(outline.exports[signature.name][1])
    for kind in signature.results:
        if _WASM_TYPES[kind] == ("i32",):
            code.raw(W.I64_EXTEND_I32_S if RANGES[kind].start else W.I64_EXTEND_I32_U)
        code.tee(len(kinds))
        _require_range(code, len(kinds), RANGES[kind])
    takes = bytes(I64 if kind in RANGES else I32 for kind in kinds)
    type_index = _append(parts, sections.TYPE, b"\x60" + _sized(takes) + _sized(bytes([I64] * len(signature.results))))
    _append(parts, sections.FUNCTION, uleb(type_index))
    one_local = bytes([1, 1, I64])
    _append(parts, sections.CODE, _sized(one_local + code.out + bytes([W.END])))


def _require_range(code: WasmCode, local: int, allowed: range) -> None:
    for bound, is_beyond in ((allowed.start, W.I64_LT_S), (allowed.stop - 1, W.I64_GT_S)):
        code.get(local)
        code.i64(bound)
        code.raw(is_beyond)
        code.open(W.IF)
        code.raw(W.UNREACHABLE)
        code.end()


def _append(parts: dict[int, bytes], section: int, item: bytes) -> int:
    """Append an item to the vector of a section, and return its index."""
    reader = Reader(parts[section], 0, len(parts[section]))
    count = reader.count()
    parts[section] = uleb(count + 1) + parts[section][reader.at :] + item
    return count


def _sized(data: bytes) -> bytes:
    return uleb(len(data)) + data


def _join(parts: dict[int, bytes]) -> bytes:
    return sections.MAGIC + b"".join(bytes([number]) + _sized(contents) for number, contents in parts.items())
