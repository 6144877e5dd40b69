"""The names of WebAssembly's instructions. Source: core specification 2.0, section 5.4."""

from __future__ import annotations

from typing import Final

PREFIX: Final = 0xFC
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
