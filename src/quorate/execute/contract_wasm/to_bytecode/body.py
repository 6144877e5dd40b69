"""Decodes the functions that a call can reach. Whatever has no translation is refused here, by name."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, NamedTuple

from quorate.execute.contract_wasm.to_bytecode.arithmetic import ARITHMETIC
from quorate.execute.contract_wasm.to_bytecode.memory import ACCESSES, USES_MEMORY
from quorate.execute.contract_wasm.to_bytecode.module import ValidModule, printable, signed_number, too_large
from quorate.execute.wasm.sections import VALUE_TYPES, FunctionType, Reader
from quorate.language.binary import FUNCTIONS_MAX, RESULTS_MAX
from quorate.model.units import KIB

REACHED_BYTES_MAX: Final = 256 * KIB
"""Bounds the work for a hostile module. The translation of so much real code would not fit a contract anyway."""
OPENERS: Final = frozenset({"block", "loop", "if"})
LOCAL_USES: Final = frozenset({"local.get", "local.set", "local.tee"})
_PLAIN: Final = frozenset({"unreachable", "nop", "else", "end", "return", "drop", "select", *ARITHMETIC})
_INDICES: Final = {"br": 1, "br_if": 1, "call": 1, "global.get": 1, "global.set": 1, "memory.copy": 2}
_INDICES.update(dict.fromkeys(("memory.size", "memory.fill", *LOCAL_USES), 1) | dict.fromkeys(ACCESSES, 2))
_TYPED_SELECT: Final = 0x1C
_NO_RESULT: Final = -0x40
_NO_IMPORTS: Final = "build the module without imports, or run it as a job with --proof quorum"
PREFIX: Final = 0xFC
# The names of WebAssembly's instructions. Source: core specification 2.0, section 5.4.
_INTEGER_TESTS = "eqz eq ne lt_s lt_u gt_s gt_u le_s le_u ge_s ge_u"
_FLOAT_TESTS = "eq ne lt gt le ge"
_INTEGER = "clz ctz popcnt add sub mul div_s div_u rem_s rem_u and or xor shl shr_s shr_u rotl rotr"
_FLOAT = "abs neg ceil floor trunc nearest sqrt add sub mul div min max copysign"
_TRUNCATIONS = "trunc_f32_s trunc_f32_u trunc_f64_s trunc_f64_u"
_SATURATIONS = _TRUNCATIONS.replace("trunc", "trunc_sat")
_CONVERSIONS = "convert_i32_s convert_i32_u convert_i64_s convert_i64_u"

_RUNS: Final = (
    (0x00, "", "unreachable nop block loop if else try catch throw rethrow throw_ref end br br_if br_table return"),
    (0x10, "", "call call_indirect return_call return_call_indirect"),
    (0x1A, "", "drop select select"),
    (0x1F, "", "try_table local.get local.set local.tee global.get global.set table.get table.set"),
    (0x28, "", "i32.load i64.load f32.load f64.load"),
    (0x2C, "i32.", "load8_s load8_u load16_s load16_u"),
    (0x30, "i64.", "load8_s load8_u load16_s load16_u load32_s load32_u"),
    (0x36, "", "i32.store i64.store f32.store f64.store i32.store8 i32.store16 i64.store8 i64.store16 i64.store32"),
    (0x3F, "", "memory.size memory.grow i32.const i64.const f32.const f64.const"),
    (0x45, "i32.", _INTEGER_TESTS),
    (0x50, "i64.", _INTEGER_TESTS),
    (0x5B, "f32.", _FLOAT_TESTS),
    (0x61, "f64.", _FLOAT_TESTS),
    (0x67, "i32.", _INTEGER),
    (0x79, "i64.", _INTEGER),
    (0x8B, "f32.", _FLOAT),
    (0x99, "f64.", _FLOAT),
    (0xA7, "i32.", f"wrap_i64 {_TRUNCATIONS}"),
    (0xAC, "i64.", f"extend_i32_s extend_i32_u {_TRUNCATIONS}"),
    (0xB2, "f32.", f"{_CONVERSIONS} demote_f64"),
    (0xB7, "f64.", f"{_CONVERSIONS} promote_f32"),
    (0xBC, "", "i32.reinterpret_f32 i64.reinterpret_f64 f32.reinterpret_i32 f64.reinterpret_i64"),
    (0xC0, "", "i32.extend8_s i32.extend16_s i64.extend8_s i64.extend16_s i64.extend32_s"),
    (0xD0, "ref.", "null is_null func"),
    (0xFD, "", "v128"),
    (0xFC00, "i32.", _SATURATIONS),
    (0xFC04, "i64.", _SATURATIONS),
    (0xFC08, "", "memory.init data.drop memory.copy memory.fill table.init elem.drop"),
    (0xFC0E, "table.", "copy grow size fill"),
)
NAMES: Final = {code: family + name for first, family, names in _RUNS for code, name in enumerate(names.split(), first)}
"""By opcode. An instruction behind `PREFIX` has the key 0xFC00 plus its number. All vector instructions are `v128`."""


class WasmInstruction(NamedTuple):
    """`operands` are the immediates. Those of a block are the counts of its parameters and results."""

    name: str
    operands: tuple[int, ...]


class DecodedBody(NamedTuple):
    """`wide_locals` are those of type i64."""

    signature: FunctionType
    wide_locals: frozenset[int]
    instructions: list[WasmInstruction]


def _foreign(signature: FunctionType) -> bool:
    return any(kind != "i32" for kind in signature.params + signature.results)


class _Decoder:
    def __init__(self, module: ValidModule, function: int, reader: Reader) -> None:
        self.module, self.function, self.reader = module, function, reader
        self.signature = module.outline.functions[function]
        self.local_types = list(self.signature.params)
        for _ in range(reader.count()):  # validation has bounded the sum
            count = reader.number()
            self.local_types += [self._value_type(reader.byte())] * count
        self.type_faults: list[str] = []

    def _value_type(self, code: int) -> str:
        if code not in VALUE_TYPES:
            raise self.module.refusal(self.function, f"the type {code:#x}")
        return VALUE_TYPES[code]

    def _block_type(self, name: str) -> tuple[int, int]:
        code = signed_number(self.reader)
        if code >= 0:
            signature = self.module.types[code]
        else:
            signature = FunctionType((), () if code == _NO_RESULT else (self._value_type(code & 0x7F),))
        if _foreign(signature):
            self.type_faults.append(f"{name} of the type {printable(str(signature))}")
        if max(map(len, signature)) > RESULTS_MAX:
            raise too_large("values of a block", RESULTS_MAX)
        return len(signature.params), len(signature.results)

    def _operands(self, code: int, name: str) -> tuple[int, ...]:
        reader = self.reader
        if code == _TYPED_SELECT:
            reader.number()
            self._value_type(reader.byte())
        if name in _PLAIN:
            return ()
        if name in _INDICES:
            return tuple(reader.number() for _ in range(_INDICES[name]))
        if name in OPENERS:
            return self._block_type(name)
        if name in ("i32.const", "i64.const"):
            return (signed_number(reader),)
        if name == "br_table":
            return tuple(reader.number() for _ in range(reader.count() + 1))
        raise self.module.refusal(self.function, name)

    def _check_target(self, name: str, operands: tuple[int, ...]) -> None:
        module = self.module
        if name == "call" and operands[0] < len(module.imported_functions):
            raise module.refusal(self.function, f"call of {_import_named(module, operands[0])}", fix=_NO_IMPORTS)
        if name.startswith("global.") and isinstance(reason := module.globals[operands[0]], str):
            raise module.refusal(self.function, f"{name} of {reason}")
        if name in USES_MEMORY and module.imported_memory:
            what = f"{name} of the import {printable(module.imported_memory)}"
            raise module.refusal(self.function, what, fix=_NO_IMPORTS)
        if name in LOCAL_USES and self.local_types[operands[0]] not in ("i32", "i64"):
            self.type_faults.append(f"{name} of a local {self.local_types[operands[0]]}")

    def body(self) -> DecodedBody:
        instructions = []
        while self.reader.at < self.reader.end:
            code = self.reader.byte()
            if code == PREFIX:
                code = (PREFIX << 8) + self.reader.number()
            name = NAMES.get(code, f"the instruction {code:#x}")
            operands = self._operands(code, name)
            self._check_target(name, operands)
            instructions.append(WasmInstruction(name, operands))
        # Types come last: the name of an instruction tells the author more.
        if _foreign(self.signature):
            self.type_faults.append(f"the type {printable(str(self.signature))}")
        if self.type_faults:
            raise self.module.refusal(self.function, self.type_faults[0])
        if len(self.signature.results) > RESULTS_MAX:
            raise too_large("results of a function", RESULTS_MAX)
        used = {operands[0] for name, operands in instructions if name in LOCAL_USES}
        return DecodedBody(
            self.signature, frozenset(one for one in used if self.local_types[one] == "i64"), instructions
        )


def _import_named(module: ValidModule, function: int) -> str:
    item = module.imported_functions[function]
    return f"the import {printable(f'{item.module}.{item.name}')}"


def reached_bodies(module: ValidModule, roots: Iterable[int]) -> dict[int, DecodedBody]:
    """The functions `roots` and all that they call, by index. Raises NotProvable."""
    bodies: dict[int, DecodedBody] = {}
    waiting, size_bytes = list(roots), 0
    for function in waiting:
        if function in bodies:
            continue
        if function < len(module.imported_functions):
            raise module.refusal(function, _import_named(module, function), fix=_NO_IMPORTS)
        start, end = module.outline.bodies[function - len(module.imported_functions)]
        size_bytes += end - start
        if size_bytes > REACHED_BYTES_MAX:
            raise too_large("bytes of WebAssembly code", REACHED_BYTES_MAX)
        if len(bodies) == FUNCTIONS_MAX:
            raise too_large("functions", FUNCTIONS_MAX)
        bodies[function] = _Decoder(module, function, Reader(module.data, start, end)).body()
        waiting += [operands[0] for name, operands in bodies[function].instructions if name == "call"]
    return dict(sorted(bodies.items()))
