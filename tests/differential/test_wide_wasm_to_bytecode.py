"""A module with i64, growth, bulk memory, tables or much code ends in wasmtime as its translation does."""

from __future__ import annotations

import subprocess
from itertools import product

import pytest
from blake3 import blake3
from tests.support.bytecode.i32_modules import RandomModule, agreed, run, wasm
from tests.support.bytecode.wide_modules import (
    BINARY,
    EDGES,
    LOADS,
    STORES,
    TESTS,
    UNARY,
    RandomWideModule,
    large_module,
)
from tests.support.long_mode import LONG, seeds
from tests.support.programs.compilers import need_rust

from quorate.errors import MalformedModule
from quorate.execute.contract_wasm.to_bytecode.contract import ModuleTranslation
from quorate.language.opcodes import Trap
from quorate.language.verify import load

pytestmark = pytest.mark.slow

A, B, C = "(local.get 0)", "(local.get 1)", "(local.get 2)"
PAGE = 65_536


def module(kind: str, body: str, head: str = "") -> bytes:
    return wasm(f'(module {head} (func (export "f") {kind} {body}))')


@pytest.mark.parametrize("name", BINARY + TESTS)
def test_an_i64_instruction_of_two_operands_agrees_on_edges(name):
    result = "i32" if name in TESTS else "i64"
    agreed(module(f"(param i64 i64) (result {result})", f"({name} {A} {B})"), product(EDGES, repeat=2))
    halves = [f"(i64.extend_i32_{sign} (i32.wrap_i64 {A}))" for sign in "su"]
    rights = [f"(i64.const {constant})" for constant in (1, 32, 63, -3)]
    body = " ".join(f"({name} {left} {right})" for left in (A, *halves) for right in rights)
    agreed(module(f"(param i64) (result{f' {result}' * 12})", body), product(EDGES))


def test_the_i64_instructions_of_one_operand_agree_on_edges_and_on_every_bit():
    body = " ".join(f"({name} {A})" for name in (*UNARY, "i64.eqz", "i32.wrap_i64"))
    values = (*EDGES, *(1 << bit for bit in range(63)))
    agreed(module(f"(param i64) (result{' i64' * len(UNARY)} i32 i32)", body), product(values))


@pytest.mark.parametrize("name", LOADS + STORES)
def test_an_access_traps_before_growth_and_beyond_the_maximum(name):
    access = f"({name} offset=1 {B})"
    if name in STORES:
        access = f"({name} offset=1 {B} (i64.const -0x123456789abcdef)) (i64.load (i32.const {PAGE - 8}))"
    head = f'(memory 1 2) (data (i32.const {PAGE - 4}) "\\81\\92\\a3\\f4")'
    data = module("(param i32 i32) (result i32 i32 i64)", f"(memory.grow {A}) (memory.size) {access}", head)
    places = [end - back for end in (PAGE, 2 * PAGE) for back in (1, 2, 3, 4, 5, 8, 9)]
    ends = agreed(data, product((0, 1, 2, -1), (*places, -1)))
    assert {end if isinstance(end, Trap) else end[:2] for end in ends} == {Trap.MEMORY_RANGE, (1, 1), (1, 2), (-1, 1)}


def test_a_store_sees_the_growth_that_computes_its_value():
    body = f"(i32.store (i32.const {PAGE}) (memory.grow {A})) (i32.load (i32.const {PAGE}))"
    data = module("(param i32) (result i32)", body, "(memory 1)")
    assert agreed(data, [(1,), (0,), (65_536,)], narrowed=True) == [(1,), Trap.MEMORY_RANGE, Trap.MEMORY_RANGE]


@pytest.mark.parametrize("name", ["copy", "fill", "init $passive", "init $active"])
@pytest.mark.parametrize("first", ["", "(drop (memory.grow (i32.const 0)))", "(data.drop $passive)"])
def test_bulk_memory_agrees_at_the_ends(name, first):
    head = '(memory 1 2) (data $active (i32.const 0) "abcdefghijklmnop") (data $passive "0123456789")'
    body = f"{first} (memory.{name} {A} {B} {C}) (i64.load (i32.const 0)) (i64.load (i32.const {PAGE - 8}))"
    places = (0, 1, 10, 11, PAGE - 1, PAGE, PAGE + 1, -1)
    data = module("(param i32 i32 i32) (result i64 i64)", body, head)
    assert Trap.MEMORY_RANGE in agreed(data, product(places, places, (0, 1, 9, -1)))


def test_the_upper_part_of_a_memory_that_does_not_fit_is_faithful():
    end = 300 * PAGE
    head = f'(memory 300) (data (i32.const 5) "low") (data (i32.const {end - 12 * 2**20 - 2}) "straddling")'
    body = f"""(drop (memory.grow {A})) (memory.copy (i32.const {end - 4}) (i32.const {end - 12 * 2**20}) (i32.const 4))
        (i32.load {B}) (memory.size)"""
    data = module("(param i32 i32) (result i32 i32)", body, head)
    ends = agreed(data, [(0, end - 4), (0, end - 3), (1, end - 3)], narrowed=True)
    assert ends == [(int.from_bytes(b"radd", "little"), 300), Trap.MEMORY_RANGE, (int.from_bytes(b"dda"), 301)]


def test_indirect_calls_agree_with_their_traps():
    """Function 70 has an index whose encoding would be negative if it were read with a sign."""
    functions = "".join(f"(func (type $one) (i32.const {number}))" for number in range(71))
    head = f"""(type $one (func (result i32))) (type $same (func (result i32))) {functions} (func $other)
        (table 1 funcref) (table $used 8 funcref) (elem func 1) (elem declare func 2) (elem (i32.const 0) 9)
        (elem (table $used) (i32.const 1) func 3 4 $other 3)
        (elem (table $used) (i32.const 4) funcref (ref.null func) (ref.func 70))"""
    data = module("(param i32) (result i32)", f"(call_indirect $used (type $same) {A})", head)
    trap = Trap.INDIRECT_CALL
    assert agreed(data, product(range(-1, 9)), narrowed=True) == [
        trap,
        trap,
        (3,),
        (4,),
        trap,
        trap,
        (70,),
        *[trap] * 3,
    ]
    with pytest.raises(MalformedModule, match="outside the module's table"):
        ModuleTranslation(module("", "(call_indirect (i32.const 0))", "(table 1 funcref) (elem (i32.const 1) 0)"), "f")


def test_instructions_without_a_translation_are_stepped_over():
    others = """(drop (f64.const 0x1.b0b0b0b0b0b0bp0)) (drop (f32.load offset=11 (i32.const 0)))
        (drop (v128.const i64x2 0x0b0b0b0b 11)) (drop (v128.load offset=11 (i32.const 0)))
        (drop (i8x16.extract_lane_s 11 (v128.load8_lane offset=11 11 (i32.const 0) (v128.load32_zero (i32.const 0)))))
        (block (try_table (catch 0 0) (catch_all 0) (throw 0))) (drop (ref.is_null (ref.null func)))
        (table.copy (i32.const 0) (i32.const 0) (i32.const 0)) (return_call 0 (i32.const 0))"""
    data = module(
        "(param i32) (result i32)", f"(if {A} (then {others})) (i32.const 7)", "(memory 1) (table 1 funcref) (tag)"
    )
    assert agreed(data, [(0,)], narrowed=True) == [(7,)]


@pytest.mark.parametrize("place", range(len(seeds(2))))
def test_random_programs_agree(place):
    ends = []
    for number in range(12 if LONG == 1 else 50):
        drawn = RandomWideModule(seeds(2)[place] * 1000 + number)
        data = wasm(drawn.text())
        ends += agreed(data, [(drawn.number(), drawn.number()) for _ in range(3)])
        ends += agreed(data, [(drawn.number(), drawn.number())], narrowed=True)
        loops = RandomModule(seeds(2)[place] * 1000 + number)
        agreed(wasm(loops.text()), [(loops.number(), loops.number())], narrowed=True)
    assert sum(not isinstance(end, Trap) for end in ends) > len(ends) / 8


def test_code_and_data_that_a_run_does_not_use_take_no_room():
    assert agreed(large_module(25_000), [(0, 1), (299, 1), (300, 1)], narrowed=True)[2] is Trap.INDIRECT_CALL


def test_a_narrowed_contract_gives_no_result_for_other_arguments():
    data = module("(param i32) (result i64)", f"(i64.load {A})", '(memory 1) (data (i32.const 0) "0123456789abcdef")')
    assert run(load(ModuleTranslation(data, "f").narrow((0,))), "f", (8,), 1000).trap is Trap.OUT_OF_CYCLES


def test_the_general_translation_never_changes():
    """A proof names the address of the translation. If this fails, proofs of modules that people hold fail too."""
    contracts = [ModuleTranslation(wasm(RandomWideModule(seed).text()), "f").binary for seed in range(8)]
    large = ModuleTranslation(large_module(), "f")
    contracts += [large.for_statement(shown) for shown in ((299, 7), (299, None), (None, None))]
    assert blake3(b"".join(contracts)).hexdigest()[:16] == "ea2b2bce6646d629"


RUST_SOURCE = """use std::collections::BTreeMap;
trait Shape { fn area(&self) -> u64; }
struct Square(u64);
impl Shape for Square { fn area(&self) -> u64 { self.0.wrapping_mul(self.0) } }
impl Shape for u8 { fn area(&self) -> u64 { *self as u64 } }
#[no_mangle] pub extern "C" fn f(which: i32, n: i64) -> i64 {
    match which {
        0 => format!("{:>8}|{:x?}", n, Some(n)).bytes().map(i64::from).sum(),
        1 => (0..14).map(|i| (n.wrapping_mul(i) % 97, i)).collect::<BTreeMap<_, _>>().values().take(5).sum(),
        2 => vec![Box::new(Square(n as u64)) as Box<dyn Shape>, Box::new(7u8)][n as usize & 1].area() as i64,
        3 => ((n as u64 as u128).pow(2) % 0xffff_ffff_ffff_ffc5) as i64,
        4 => n.to_string().parse::<u32>().unwrap() as i64,
        _ => format!("{}", n as f64 / 3.0).len() as i64,
    }
}
"""


@pytest.mark.parametrize("options", [[], ["-Clto"]], ids=["plain", "lto"])
def test_rust_with_its_standard_library_agrees(options, tmp_path, monkeypatch):
    need_rust(monkeypatch)
    (tmp_path / "f.rs").write_text(RUST_SOURCE)
    flags = ["--target", "wasm32-unknown-unknown", "--crate-type=cdylib", "-O", *options]
    subprocess.run(["rustc", *flags, "f.rs"], cwd=tmp_path, check=True)
    ends = agreed((tmp_path / "f.wasm").read_bytes(), product(range(5), (12, -0x123456789ABCDEF)), narrowed=True)
    assert ends.count(Trap.ABORTED) == 1
