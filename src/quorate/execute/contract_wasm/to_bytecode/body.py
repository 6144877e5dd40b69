"""Decodes a WebAssembly function for translation to bytecode, whose runs can be proved (hence NotProvable).
Untranslatable instructions are kept too, so that errors can name them."""

from __future__ import annotations

from typing import Final, NamedTuple

from quorate.errors import NotProvable
from quorate.execute.contract_wasm.to_bytecode.memory import ACCESSES
from quorate.execute.contract_wasm.to_bytecode.module import NULL, ValidModule, signed_number, too_large
from quorate.execute.wasm.sections import VALUE_TYPES, FunctionType, Reader
from quorate.language.binary import RESULTS_MAX
from quorate.language.opcodes import Trap

OPENERS: Final = frozenset({"block", "loop", "if", "try_table"})
LOCAL_USES: Final = frozenset({"local.get", "local.set", "local.tee"})
_ONE_INDEX: Final = """br br_if call return_call throw global.get global.set memory.size memory.grow memory.fill
    data.drop elem.drop ref.func table.get table.set table.grow table.size table.fill"""
_TWO_INDICES: Final = "call_indirect return_call_indirect memory.copy memory.init table.init table.copy"
# how many numbers follow each opcode: indexes, or the alignment and offset of a load or store
_INDICES: Final = {
    **dict.fromkeys((*_ONE_INDEX.split(), *LOCAL_USES), 1),
    **dict.fromkeys((*_TWO_INDICES.split(), *ACCESSES, "f32.load", "f64.load", "f32.store", "f64.store"), 2),
}
_FLOAT_BYTES: Final = {"f32.const": 4, "f64.const": 8}
_VECTOR_ACCESSES: Final = frozenset({*range(12), *range(84, 94)})
_VECTOR_BYTES: Final = {12: 16, 13: 16, **dict.fromkeys((*range(21, 35), *range(84, 92)), 1)}
_CATCHES_WITH_TAG: Final = (0, 1)
_TYPED_SELECT: Final = 0x1C
_NO_RESULT: Final = -0x40
_TABLE_POSITIONS_MAX: Final = 1 << 16
PREFIX: Final = 0xFC
# The names of WebAssembly's instructions. Source: core specification 2.0, section 5.4.
_INTEGER_TESTS = "eqz eq ne lt_s lt_u gt_s gt_u le_s le_u ge_s ge_u"
_FLOAT_TESTS = "eq ne lt gt le ge"
_INTEGER = "clz ctz popcnt add sub mul div_s div_u rem_s rem_u and or xor shl shr_s shr_u rotl rotr"
_FLOAT = "abs neg ceil floor trunc nearest sqrt add sub mul div min max copysign"
_TRUNCATIONS = "trunc_f32_s trunc_f32_u trunc_f64_s trunc_f64_u"
_SATURATIONS = _TRUNCATIONS.replace("trunc", "trunc_sat")
_CONVERSIONS = "convert_i32_s convert_i32_u convert_i64_s convert_i64_u"

# rows of (first opcode, name prefix, names of consecutive opcodes)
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
"""Names by opcode. An instruction after `PREFIX` has the key 0xFC00 plus its number. All vector ones are `v128`."""


class WasmInstruction(NamedTuple):
    """An instruction with its immediate `operands`. A block's operand is an index into `DecodedBody.block_types`."""

    name: str
    operands: tuple[int, ...] = ()


class DecodedBody(NamedTuple):
    """A decoded function. `local_types` begins with the types of the parameters."""

    signature: FunctionType
    local_types: list[str]
    block_types: list[FunctionType]
    instructions: list[WasmInstruction]


class _Decoder:
    def __init__(self, module: ValidModule, function: int, reader: Reader) -> None:
        self.module, self.reader = module, reader
        signature = module.outline.functions[function]
        self.body = DecodedBody(signature, list(signature.params), [], [])

    def _value_type(self, code: int) -> str:
        if code not in VALUE_TYPES:
            raise NotProvable(f"the module uses the type {code:#x}", field="module")
        return VALUE_TYPES[code]

    def _block_type(self, name: str) -> int:
        reader = self.reader
        code = signed_number(reader)
        if code >= 0:
            signature = self.module.types[code]
        else:
            signature = FunctionType((), () if code == _NO_RESULT else (self._value_type(code & 0x7F),))
        if max(map(len, signature)) > RESULTS_MAX:
            raise too_large("values of a block", RESULTS_MAX)
        for _ in range(reader.count() if name == "try_table" else 0):
            if reader.byte() in _CATCHES_WITH_TAG:
                reader.number()
            reader.number()
        self.body.block_types.append(signature)
        return len(self.body.block_types) - 1

    def _operands(self, code: int, name: str) -> tuple[int, ...]:
        reader = self.reader
        if name in _INDICES:
            return tuple(reader.number() for _ in range(_INDICES[name]))
        if name in OPENERS:
            return (self._block_type(name),)
        if name in ("i32.const", "i64.const", "ref.null"):
            return (signed_number(reader),)
        if name == "br_table":
            return tuple(reader.number() for _ in range(reader.count() + 1))
        if code == _TYPED_SELECT:
            reader.number()
            self._value_type(reader.byte())
        elif name == "v128":
            number = reader.number()
            if number in _VECTOR_ACCESSES:
                reader.number()
                reader.number()
            reader.skip(_VECTOR_BYTES.get(number, 0))
        reader.skip(_FLOAT_BYTES.get(name, 0))
        return ()

    def run(self) -> DecodedBody:
        reader = self.reader
        for _ in range(reader.count()):  # validation has already limited the total number of locals
            count = reader.number()
            self.body.local_types.extend([self._value_type(reader.byte())] * count)
        while reader.at < reader.end:
            code = reader.byte()
            if code == PREFIX:
                code = (PREFIX << 8) + reader.number()
            if code not in NAMES:
                raise NotProvable(f"the module uses the instruction {code:#x}", field="module")
            self.body.instructions.append(WasmInstruction(NAMES[code], self._operands(code, NAMES[code])))
        return self.body


def body_span(module: ValidModule, function: int) -> tuple[int, int]:
    """Return where the body of a function that is not imported begins and ends in the module."""
    return module.outline.bodies[function - len(module.imported_functions)]


def decode_body(module: ValidModule, function: int) -> DecodedBody:
    """Decode a function that is not imported. Raise NotProvable for an unknown type or instruction."""
    return _Decoder(module, function, Reader(module.data, *body_span(module, function))).run()


def dispatcher_body(module: ValidModule, table: dict[int, int], signature: FunctionType) -> DecodedBody:
    """Return a function that implements `call_indirect` for this table and type. May raise NotProvable."""
    fitting = {
        at: callee for at, callee in table.items() if callee != NULL and module.outline.functions[callee] == signature
    }
    positions = max(fitting, default=-1) + 1
    if positions > _TABLE_POSITIONS_MAX:
        raise too_large("elements of a table", _TABLE_POSITIONS_MAX)
    depths = {function: depth for depth, function in enumerate(dict.fromkeys(fitting.values()))}
    branches = [depths.get(fitting.get(at, NULL), len(depths)) for at in range(positions + 1)]
    end = WasmInstruction("end")
    *arguments, position = (WasmInstruction("local.get", (local,)) for local in range(len(signature.params) + 1))
    instructions = [WasmInstruction("block", (0,))] * (len(depths) + 1)
    instructions += [position, WasmInstruction("br_table", tuple(branches))]
    for function in depths:
        instructions += [end, *arguments, WasmInstruction("call", (function,)), WasmInstruction("return")]
    instructions += [end, WasmInstruction("unreachable", (int(Trap.INDIRECT_CALL),)), end]
    own = FunctionType((*signature.params, "i32"), signature.results)
    return DecodedBody(own, list(own.params), [FunctionType((), ())], instructions)
