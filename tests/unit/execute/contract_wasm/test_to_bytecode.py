"""What the translation of a module promises beside equal results, and what it refuses."""

from __future__ import annotations

import random
import re
from functools import partial
from hashlib import sha256

import pytest
from blake3 import blake3
from tests.support.bytecode.i32_modules import BINARY, UNARY, RandomModule, agreed, run, translate, wasm
from tests.support.long_mode import FRESH, LONG
from tests.support.repository import ROOT

from quorate.errors import MalformedModule, NotProvable, NotWasm, TooLarge, UnknownFunction, UserError
from quorate.execute.contract_wasm.to_bytecode.body import NAMES
from quorate.execute.contract_wasm.to_bytecode.contract import ModuleTranslation
from quorate.execute.contract_wasm.to_bytecode.entry import NOT_AN_I32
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


def test_a_module_that_only_moves_i64_keeps_the_bytecode_of_release_5():
    head = """(memory 2) (global (mut i32) (i32.const -4)) (global (mut i32) (i32.const -9)) (global i64 (i64.const 1))
        (data "p") (data (i32.const 9) "abc") (table 1 funcref) (elem (i32.const 5) 0) (func)"""
    body = """(param i32) (result i32) (local i64 f32)
        (local.set 1 (select (i64.load (local.get 0)) (i64.const -5) (local.get 0)))
        (i64.store (i32.const 8) (local.tee 1 (local.get 1))) (global.set 1 (memory.size))
        (global.get 0) return (call 0) unreachable"""
    assert sha256(translate(module(body, head), "f")).hexdigest()[:16] == "e1ecd0b4f53392b8"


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


def test_endless_recursion_of_a_plain_module_is_not_provable():
    with pytest.raises(NotProvable, match="nested too deeply in f"):
        ModuleTranslation(module("(call 0)"), "f").for_run((), ())


def test_hundreds_of_short_lived_locals_share_slots():
    chain = " ".join(f"(local.set {at + 1} (i32.add (local.get {at}) (i32.const 1)))" for at in range(300))
    assert agreed(module(f"(param i32) (result i32) (local{' i32' * 300}) {chain} (local.get 300)"), [(1,)]) == [(301,)]


REFUSED = {
    "f64.mul in f": ("(local f64) (drop (f64.mul (local.get 0) (local.get 0)))", ""),
    "f32.const in deep": ("(call $near)", "(func $deep (drop (f32.const 1))) (func $near (call $deep))"),
    "i32.trunc_sat_f32_s in f": ("(local f32) (drop (i32.trunc_sat_f32_s (local.get 0)))", ""),
    "f64.load in function 0": ("(call 0)", "(memory 1) (func (drop (f64.load (i32.const 1))))"),
    "table.grow in f": ("(local funcref) (drop (table.grow (local.get 0) (i32.const 1)))", "(table 1 funcref)"),
    "imported table in f": ("(call_indirect (i32.const 0))", '(import "e" "t" (table 1 funcref))'),
    "return_call in f": ("(return_call 0)", ""),
    "v128 in f": ("(drop (i32x4.splat (i32.const 1)))", ""),
    "try_table in f": ("(try_table)", ""),
    "call of the import env.now in f": ("(call 0)", '(import "env" "now" (func))'),
    "call of the import env.now": ("", '(import "env" "now" (func)) (start 0)'),
    "global.get of a global (import)": ("(drop (global.get 0))", '(import "env" "g" (global i32))'),
    "global.get of a global (f32)": ("(drop (global.get 0))", "(global f32 (f32.const 1))"),
    "global.set of a global (i32)": (
        "(global.set 0 (i32.const 1))",
        "(global (mut i32) (i32.add (i32.const 1) (i32.const 1)))",
    ),
    "memory.size of the import env.m in f": ("(drop (memory.size))", '(import "env" "m" (memory 1))'),
    "memory.grow beyond 16 MiB in f": ("(drop (memory.grow (i32.const 300)))", "(memory 1)"),
    "i32.load below the last 12 MiB of the memory in f": ("(drop (i32.load (i32.const 8)))", "(memory 300)"),
    "memory.copy below the last": ("(memory.copy (i32.const 19000000) (i32.const 0) (i32.const 1))", "(memory 300)"),
    "nested too deeply in f": ("(drop (i64.eqz (i64.const 1))) (call 0)", ""),
    "call of the import ?[2J.? in f": ("(call 0)", '(import "\\1b[2J" "\\n" (func))'),
}


@pytest.mark.slow
@pytest.mark.parametrize("named", REFUSED)
def test_a_run_that_reaches_anything_else_is_refused_by_name_and_never_ends(named):
    translation = ModuleTranslation(module(*REFUSED[named]), "f")
    for attempt in (partial(translation.for_run, shown=()), translation.narrow):
        with pytest.raises(NotProvable, match=re.escape(named) + ".*--proof confirm"):
            attempt(())
    assert run(load(translation.binary), "f", (), 10_000).trap is Trap.OUT_OF_CYCLES


@pytest.mark.slow
@pytest.mark.parametrize("locals_count", [0, 12, 60, 126])
def test_recursion_stops_before_any_limit_of_the_machine(locals_count):
    """Each level also calls a function with the largest frame, which calls two routines."""
    leaf = f"(func {_live_locals(127)} {'i64.const 1 ' * 63} i64.clz {'drop ' * 63})"
    translation = ModuleTranslation(module(f"{_live_locals(locals_count)} (call 0) (call 1)", leaf), "f")
    with pytest.raises(NotProvable, match="nested too deeply in f"):
        translation.for_run((), ())
    assert run(load(translation.binary), "f", (), 100_000).trap is Trap.OUT_OF_CYCLES


def test_numeric_instructions_have_the_names_of_the_text_format():
    numeric = {code: name for code, name in NAMES.items() if name[1:4] in ("32.", "64.") and "const" not in name}
    assert len(numeric) == 159
    for code, name in numeric.items():
        written = bytes([code]) if code < 256 else code.to_bytes(2)
        assert b"\x01\x01\x01" + written in module(f"nop nop nop {name}"), name


def _live_locals(count: int) -> str:
    return f"(local{' i32' * count})" + "".join(f"(drop (local.get {at}))" for at in range(count))


TOO_MUCH = {
    "locals in one function": lambda: module(_live_locals(129)),
    "operands at once": lambda: module("i32.const 1 " * 254 + "drop " * 254),
    "locals and operands": lambda: module("i32.const 1 " * 253 + "i32.eqz " + "drop " * 253),
    "f has the type": lambda: module("(param f32)"),
    "parameters": lambda: module(f"(param{' i32' * 17})"),
    "results of a function": lambda: module(f"(result{' i32' * 17}) unreachable"),
    "values of a block": lambda: module(f"(block (result{' i32' * 17}) unreachable) unreachable"),
    "functions": lambda: module("".join(f"(call {at})" for at in range(255)), "(func)" * 255),
    "bytes of code and data": lambda: module(
        "(memory.copy (i32.const 40000) (i32.const 0) (i32.const 40000))",
        f'(memory 2) (data (i32.const 0) "{"x" * 40_000}")',
    ),
    "bytes of code for": lambda: module("block " + "i32.const 1 " * 150 + "br_table" + " 0 1" * 2000 + " end"),
    "elements of a table": lambda: module(
        "(call_indirect (i32.const 0))", "(table 99999 funcref) (elem (i32.const 70000) 0)"
    ),
    "computed address": lambda: module("", '(import "e" "g" (global i32)) (memory 1) (data (global.get 0) "a")'),
}


@pytest.mark.slow
@pytest.mark.parametrize("named", TOO_MUCH)
def test_what_a_contract_has_no_room_for_is_refused_by_name(named):
    with pytest.raises(NotProvable, match=named):
        ModuleTranslation(TOO_MUCH[named](), "f").narrow(())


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
