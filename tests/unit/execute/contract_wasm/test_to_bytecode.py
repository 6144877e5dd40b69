"""What the translation of a module promises beside equal results, and what it refuses."""

from __future__ import annotations

import random
import re

import pytest
from blake3 import blake3
from tests.support.i32_modules import BINARY, UNARY, RandomModule, agreed, run, wasm
from tests.support.long_mode import FRESH, LONG
from tests.support.repository import ROOT

from quorate.errors import MalformedModule, NotProvable, NotWasm, TooLarge, UnknownFunction, UserError
from quorate.execute.contract_wasm.to_bytecode.body import NAMES
from quorate.execute.contract_wasm.to_bytecode.contract import NOT_AN_I32, translate
from quorate.execute.contract_wasm.to_bytecode.module import MODULE_BYTES_MAX
from quorate.language.opcodes import Trap
from quorate.language.verify import load

GCD = wasm((ROOT / "examples/proofs/gcd.wat").read_text())


def module(body: str, head: str = "") -> bytes:
    return wasm(f'(module {head} (func (export "f") {body}))')


def parameters_of(data: bytes, function: str = "f") -> list[str]:
    return [parameter.name for parameter in load(translate(data, function)).binary.exports[0].parameters]


@pytest.mark.slow
def test_the_translation_never_changes():
    """A proof names the address of the translation. If this fails, proofs of modules that people hold fail too."""
    every = " ".join(f"local.get 0 {name}" for name in BINARY) + " " + " ".join(UNARY)
    modules = [
        module(f"(param i32) (result i32) local.get 0 {every}"),
        *(wasm(RandomModule(n).text()) for n in range(8)),
    ]
    assert blake3(translate(GCD, "gcd")).hexdigest()[:16] == "8725de5007eb7cd0"
    assert blake3(b"".join(translate(data, "f") for data in modules)).hexdigest()[:16] == "788615d4e56f94c4"


@pytest.mark.parametrize("outside", [2**31, 2**32 + 12, -(2**31) - 1, 2**63 - 1, -(2**63)])
def test_an_argument_that_is_no_i32_gives_no_result(outside):
    contract = load(translate(GCD, "gcd"))
    assert run(contract, "gcd", (12, 18)).results == (6,)
    for arguments in ((outside, 18), (18, outside)):
        end = run(contract, "gcd", arguments)
        assert (end.trap, end.code, end.results) == (Trap.ABORTED, NOT_AN_I32, ())


def test_parameters_have_their_names_where_a_contract_can_hold_them():
    assert parameters_of(GCD, "gcd") == ["a", "b"]
    assert parameters_of(module("(param i32) (param $bar i32) (param $a.b i32)")) == ["p0", "bar", "p2"]
    assert parameters_of(module("(param i32) (param $p0 i32)")) == ["p0", "p1"]
    assert parameters_of(GCD.replace(b"\x01b", b"\x7fb"), "gcd") == ["p0", "p1"], "broken names leave a module valid"


def test_only_what_the_function_can_reach_counts():
    head = """(import "env" "now" (func)) (import "env" "limit" (global i32)) (memory 1000) (table 1 funcref)
        (global f64 (f64.const 1.5)) (global v128 (v128.const i64x2 11 11)) (global $seven i32 (i32.const 7))
        (func (export "other") (drop (f32.const 1)) (call 0) (drop (memory.grow (i32.const 1))))"""
    contract = load(translate(module("(result i32) (global.get $seven)", head), "f"))
    assert run(contract, "f", ()).results == (7,)
    assert contract.binary.max_memory == 0


def test_the_start_function_and_the_initialiser_run_first():
    head = """(global (mut i32) (i32.const 1)) (start $first)
        (func $first (global.set 0 (i32.add (global.get 0) (i32.const 2))))
        (func (export "_initialize") (global.set 0 (i32.mul (global.get 0) (i32.const 5))))"""
    assert run(load(translate(module("(result i32) (global.get 0)", head), "f")), "f", ()).results == (15,)


def test_later_data_overwrites_earlier_data_and_passive_data_is_not_placed():
    head = '(memory 17) (data (i32.const 1048576) "abcd") (data "zz") (data (i32.const 1048577) "\\00X")'
    data = module("(param i32) (result i32) (i32.load (local.get 0))", head)
    assert agreed(data, [(1 << 20,), (0,)]) == [(int.from_bytes(b"a\0Xd", "little"),), (0,)]


def test_endless_recursion_ends_with_a_trap():
    assert run(load(translate(module("(call 0)"), "f")), "f", ()).trap is Trap.CALL_DEPTH


def test_hundreds_of_short_lived_locals_share_slots():
    chain = " ".join(f"(local.set {at + 1} (i32.add (local.get {at}) (i32.const 1)))" for at in range(300))
    assert agreed(module(f"(param i32) (result i32) (local{' i32' * 300}) {chain} (local.get 300)"), [(1,)]) == [(301,)]


REFUSED = {
    "i64.add in f": ("(drop (i64.add (i64.const 1) (i64.const 2)))", ""),
    "i32.wrap_i64 in f": ("(result i32) (i32.wrap_i64 (i64.const 1))", ""),
    "f64.mul in f": ("(param f64) (result f64) (f64.mul (local.get 0) (local.get 0))", ""),
    "f32.const in deep": ("(call $near)", "(func $deep (drop (f32.const 1))) (func $near (call $deep))"),
    "memory.grow in function 0": ("(call 0)", "(memory 1) (func (drop (memory.grow (i32.const 1))))"),
    "call_indirect in f": ("(call_indirect (i32.const 0))", "(table 1 funcref)"),
    "return_call in f": ("(return_call 0)", ""),
    "v128 in f": ("(drop (i32x4.splat (i32.const 1)))", ""),
    "data.drop in f": ("(data.drop 0)", '(data "a")'),
    "try_table in f": ("(try_table)", ""),
    "call of the import env.now in f": ("(call 0)", '(import "env" "now" (func))'),
    "the import env.now in function 0": ("", '(import "env" "now" (func)) (start 0)'),
    "global.get of the import env.g in f": ("(drop (global.get 0))", '(import "env" "g" (global i32))'),
    "memory.size of the import env.m in f": ("(drop (memory.size))", '(import "env" "m" (memory 1))'),
    "global.get of a global i64 in f": ("(drop (global.get 0))", "(global i64 (i64.const 1))"),
    "global.get of a computed global": ("(drop (global.get 0))", "(global i32 (i32.add (i32.const 1) (i32.const 1)))"),
    "the type (i64) -> () in f": ("(param i64)", ""),
    "block of the type () -> (i64) in f": ("(drop (block (result i64) (i64.const 1)))", ""),
    "local.get of a local f32 in f": ("(local f32) (drop (local.get 0))", ""),
    "call of the import ?[2J.? in f": ("(call 0)", '(import "\\1b[2J" "\\n" (func))'),
}


@pytest.mark.slow
@pytest.mark.parametrize("named", REFUSED)
def test_anything_else_is_refused_by_name(named):
    with pytest.raises(NotProvable, match=re.escape(named) + ".*--proof quorum"):
        translate(module(*REFUSED[named]), "f")


def test_a_panic_of_rust_is_told_its_cure():
    with pytest.raises(NotProvable, match="-C lto"):
        translate(module("(call 0)", "(func $panic_fmt (drop (i64.extend_i32_u (i32.const 1))))"), "f")


def test_numeric_instructions_have_the_names_of_the_text_format():
    numeric = {code: name for code, name in NAMES.items() if name[1:4] in ("32.", "64.") and "const" not in name}
    assert len(numeric) == 159
    for code, name in numeric.items():
        written = bytes([code]) if code < 256 else code.to_bytes(2)
        assert b"\x01\x01\x01" + written in module(f"nop nop nop {name}"), name


def _live_locals(count: int) -> str:
    return f"(local{' i32' * count})" + "".join(f"(drop (local.get {at}))" for at in range(count))


TOO_MUCH = {
    "locals in f": lambda: module(_live_locals(129)),
    "operands at once": lambda: module("i32.const 1 " * 254 + "drop " * 254),
    "254 cells": lambda: module("i32.const 1 " * 253 + "i32.eqz " + "drop " * 253),
    "parameters": lambda: module(f"(param{' i32' * 17})"),
    "results of a function": lambda: module(f"(result{' i32' * 17}) unreachable"),
    "values of a block": lambda: module(f"(block (result{' i32' * 17}) unreachable) unreachable"),
    "functions": lambda: module("".join(f"(call {at})" for at in range(255)), "(func)" * 255),
    "bytes of memory": lambda: module("(drop (memory.size))", "(memory 257)"),
    "bytes of code and data": lambda: module(
        "(drop (memory.size))", f'(memory 1) (data (i32.const 0) "{"x" * 40_000}")'
    ),
    "bytes of code for": lambda: module("block " + "i32.const 1 " * 250 + "br_table" + " 0 1" * 2000 + " end"),
    "bytes of WebAssembly code": lambda: module("nop " * 263_000),
    "computed address": lambda: module("", '(import "e" "g" (global i32)) (memory 1) (data (global.get 0) "a")'),
}


@pytest.mark.slow
@pytest.mark.parametrize("named", TOO_MUCH)
def test_what_a_contract_has_no_room_for_is_refused_by_name(named):
    with pytest.raises(NotProvable, match=named):
        translate(TOO_MUCH[named](), "f")


@pytest.mark.slow
def test_deep_nesting_needs_no_recursion():
    assert agreed(
        module("(result i32) " + "block loop " * 2000 + "br 3999 " + "end " * 4000 + "i32.const 5"), [()]
    ) == [(5,)]


def test_what_is_no_valid_module_or_no_export_is_refused():
    for error, data, function in (
        (NotWasm, b"(module)", "f"),
        (TooLarge, GCD + bytes(MODULE_BYTES_MAX), "gcd"),
        (TooLarge, GCD + b"\0\1\0" * 1000, "gcd"),
        (MalformedModule, module("(result i32) i32.add"), "f"),
        (MalformedModule, module("", "(memory 1) (memory 1)"), "f"),
        (MalformedModule, module("", "(memory i64 1)"), "f"),
        (MalformedModule, module("", '(memory 1) (data (i32.const 65535) "ab")'), "f"),
        (UnknownFunction, GCD, "lcm"),
        (NotProvable, wasm('(module (func (export "a-b")))'), "a-b"),
    ):
        with pytest.raises(error):
            translate(data, function)


@pytest.mark.slow
def test_a_damaged_module_is_refused_or_gives_a_valid_contract():
    draw, whole, translated = random.Random(FRESH), wasm(RandomModule(3).text()), 0
    for _ in range(100 * LONG):
        damaged = bytearray(whole)
        damaged[draw.randrange(len(whole))] = draw.randrange(256)
        try:
            contract = translate(bytes(damaged), "f")
        except UserError:
            continue
        load(contract)
        translated += 1
    assert 0 < translated < 100 * LONG
