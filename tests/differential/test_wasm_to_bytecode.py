"""A module of i32 functions ends in wasmtime as its translation does in the reference interpreter."""

from __future__ import annotations

import subprocess
import sys
from itertools import product

import pytest
from tests.support.bytecode.i32_modules import BINARY, EDGES, LOADS, STORES, UNARY, RandomModule, agreed, wasm
from tests.support.long_mode import LONG, seeds
from tests.support.programs.compilers import need_rust
from tests.support.repository import ROOT

from quorate.client.drafting.toolchains import rust_target
from quorate.language.opcodes import Trap

pytestmark = pytest.mark.slow


HARD = (0, 1, -1, 31, 33, 2**31 - 1, -(2**31), -0x789ABCD)
PAIRS = list(product(EDGES if LONG > 1 else HARD, repeat=2))
CONSTANTS = EDGES if LONG > 1 else (0, -1, 33, -(2**31))
A, B = "(local.get 0)", "(local.get 1)"
PAGE = 65_536


def functions(*bodies: str, results: int = 1, head: str = "") -> tuple[bytes, list[str]]:
    kind = f"(param i32 i32) (result{' i32' * results})"
    text = "".join(f'(func (export "f{at}") {kind} {body})' for at, body in enumerate(bodies))
    return wasm(f"(module {head} {text})"), [f"f{at}" for at in range(len(bodies))]


@pytest.mark.parametrize("name", BINARY)
def test_an_instruction_of_two_operands_agrees_on_edges(name):
    module, names = functions(f"({name} {A} {B})")
    agreed(module, PAIRS, names)
    for order in ("{0} (i32.const {1})", "(i32.const {1}) {0}"):
        module, names = functions(*(f"({name} {order.format(A, constant)})" for constant in CONSTANTS))
        agreed(module, [(value, 0) for value in HARD], names)


@pytest.mark.parametrize("name", UNARY)
def test_an_instruction_of_one_operand_agrees_on_edges_and_on_every_bit(name):
    module, names = functions(f"({name} {A})", f"({name} (i32.sub {B} {A}))")
    agreed(module, [(value, 0) for value in (*EDGES, *(1 << bit for bit in range(31)))], names)


@pytest.mark.parametrize("name", BINARY + UNARY)
def test_the_bounds_of_a_result_hold_for_whoever_takes_it(name):
    """Masks are left out where bounds allow it. Each of these takers trusts another side of the bounds."""
    odd = f"(i32.sub (i32.const 0) {A})", f"(i32.mul {B} (i32.const -1))"
    takers = ("(i32.const 3) i32.div_u", "(i32.const 3) i32.div_s", "(i32.const 0x7fffffff) i32.mul", "i32.eqz")
    for operands in ((A, B), odd, (A, "(i32.const 3)")):
        value = f"({name} {' '.join(operands[: 1 + (name in BINARY)])})"
        module, names = functions(" ".join(f"{value} {taker}" for taker in takers), results=len(takers))
        agreed(module, PAIRS if LONG > 1 else product((1, -1, 2**31 - 1, -(2**31)), repeat=2), names)


def test_a_sum_that_has_wrapped_is_the_same_wherever_it_goes():
    head = f"(func (param i32) (result i32) (i32.eqz {A}))"
    total = f"(i32.add {A} (i32.const 1))"
    ways = (
        "i32.eqz",
        "call 0",
        "local.tee 1 i32.eqz",
        "block (param i32) (result i32) i32.eqz end",
        "block (param i32) (result i32) end i32.eqz",
        "block (param i32) (result i32) br 0 end i32.eqz",
        "if (result i32) i32.const 0 else i32.const 1 end",
        "block (param i32) block (param i32) br_table 1 0 end i32.const 0 return end i32.const 1",
    )
    module, names = functions(*(f"{total} {way}" for way in ways), head=head)
    assert agreed(module, [(-1, 0), (0, 0)], names) == [(1,), (0,)] * len(ways)


def test_divisions_trap_like_webassembly():
    module, names = functions(f"(i32.div_s {A} {B})", f"(i32.rem_s {A} {B})")
    ends = agreed(module, [(-(2**31), -1), (1, 0)], names)
    assert ends == [Trap.OVERFLOW, Trap.DIVISION_BY_ZERO, (0,), Trap.DIVISION_BY_ZERO]


@pytest.mark.parametrize("written_global", ["", "(global.set 0 (i32.const -1))"], ids=["plain", "behind-a-global"])
def test_loads_and_stores_end_where_the_memory_ends(written_global):
    head = f'(memory 1) (global (mut i32) (i32.const 7)) (data (i32.const {PAGE - 5}) "\\81\\92\\a3\\04\\f5")'
    seen = f"(i32.load (i32.const {PAGE - 4})) (global.get 0) i32.xor (memory.size) i32.add"
    loads = [f"({name} offset={offset} {A})" for name in LOADS for offset in (0, 3, 2**32 - 1)]
    stores = [f"({name} offset=1 {A} {B}) {seen}" for name in STORES]
    moves = [
        f"(i64.store {A} (i64.const -0x123456789abcdef)) {seen}",
        f"(i64.store (i32.const 0) (i64.load {A})) {seen}",
    ]
    module, names = functions(*(written_global + body for body in loads + stores + moves), head=head)
    ends = agreed(module, [(at, -0x789ABCD) for at in (0, -1, -3, -8, *range(PAGE - 8, PAGE + 1))], names)
    assert Trap.MEMORY_RANGE in ends


@pytest.mark.parametrize("name", ["copy", "fill"])
def test_copy_and_fill_agree_on_overlaps_and_at_the_end(name):
    data = "".join(f"\\{byte:02x}" for byte in range(200, 232))
    seen = " ".join(f"(i32.load (i32.const {at}))" for at in range(0, 32, 4))
    module = wasm(f"""(module (memory 1) (global (mut i32) (i32.const 0)) (data (i32.const 0) "{data}")
        (func (export "f") (param i32 i32 i32) (result{" i32" * 8})
            (global.set 0 {A}) (memory.{name} {A} {B} (local.get 2)) {seen}))""")
    places = (0, 1, 9, PAGE - 1, PAGE, PAGE + 1, -1)
    assert Trap.MEMORY_RANGE in agreed(module, product(places, places, (0, 1, 8, 19, -1)))


def test_a_local_that_is_read_before_it_is_written_is_zero():
    """Local 2 is dead early, so its slot is free for a local that is sure to be written first."""
    dead = "(local i32 i32 i32) (drop (local.tee 2 (i32.const 77)))"
    again = f"(br_if 0 (i32.gt_s (local.tee 0 (i32.sub {A} (i32.const 1))) (i32.const 0)))"
    module, names = functions(
        f"{dead} (if {A} (then (local.set 3 (i32.const 5)))) (local.get 3)",
        f"{dead} (if (result i32) {A} (then (local.tee 3 (i32.const 5))) (else (local.get 3)))",
        f"{dead} (block (br_if 0 {A}) (local.set 3 (i32.const 5))) (local.get 3)",
        f"{dead} (local.set 3 (i32.const 5)) (loop (local.set 1 (local.get 3)) (local.set 4 {A}) {again}) {B}",
        f"{dead} (loop (local.set 1 (local.get 3)) (local.set 3 (i32.const 5)) (local.set 4 {A}) {again}) {B}",
    )
    agreed(module, [(0, 0), (1, 0), (3, 0)], names)


@pytest.mark.parametrize("place", range(len(seeds(2))))
def test_random_programs_agree(place):
    ends = []
    for number in range(12 if LONG == 1 else 50):
        drawn = RandomModule(seeds(2)[place] * 1000 + number)
        ends += agreed(wasm(drawn.text()), [(drawn.number(), drawn.number()) for _ in range(4)])
    assert sum(not isinstance(end, Trap) for end in ends) > len(ends) / 3


C_SOURCE = """
typedef unsigned u32;
struct point { int x, y, z; signed char c; };
__attribute__((noinline)) static struct point make(int a, int b) { struct point p = {a, b, a ^ b, a}; return p; }
__attribute__((noinline)) static void sort(int *a, int n) {
    for (int i = 1; i < n; i++)
        for (int j = i; j && a[j - 1] > a[j]; j--) { int v = a[j]; a[j] = a[j - 1]; a[j - 1] = v; }
}
static int fib(int n) { return n < 2 ? n : fib(n - 1) + fib(n - 2); }
__attribute__((export_name("f"))) int f(int a, int b) {
    struct point p = make(a, b), q = p;
    int drawn[9] = {0};
    u32 x = b;
    switch (a) {
    case 0: return fib(b & 7);
    case 1: return __builtin_popcount(b) + (x << 3 | x >> 29);
    case 2: return q.c * (q.z >> 9) + b / 7;
    case 3: for (const char *t = "proof"; *t; t++) x = x * 31 + *t; return x;
    case 4: for (int i = 0; i < 7; i++) drawn[i] = x ^= x << 13 ^ x >> 17; sort(drawn, 9); return drawn[x % 9];
    default: __builtin_trap();
    }
}
"""
RUST_SOURCE = """#![no_std]
#[panic_handler] fn panic(_: &core::panic::PanicInfo) -> ! { core::arch::wasm32::unreachable() }
// Debian's Rust links no C library into such a module, and would import this function.
#[no_mangle] pub unsafe extern "C" fn memset(to: *mut u8, byte: i32, count: usize) -> *mut u8 {
    for at in 0..count { to.add(at).write_volatile(byte as u8); }
    to
}
static TABLE: [u16; 6] = [3, 1, 4, 1, 5, 900];
#[no_mangle] pub extern "C" fn f(a: i32, b: i32) -> i32 {
    let mut drawn = [0i32; 9];
    for (i, one) in drawn.iter_mut().enumerate().take(7) { *one = b.rotate_left(5 * i as u32); }
    for i in 1..9 { let mut j = i; while j > 0 && drawn[j - 1] > drawn[j] { drawn.swap(j, j - 1); j -= 1; } }
    match a {
        0 => TABLE[b as usize & 7] as i32,
        1 => 1000 / b,
        2 => b.saturating_add(9).swap_bytes(),
        3 => 3i32.wrapping_pow(b as u32),
        _ => drawn[a as usize],
    }
}
"""
CALLS = list(product(range(6), (0, -1, 5, 2**31 - 1)))


@pytest.mark.parametrize("level", ["-O0", "-O2"])
def test_what_a_c_compiler_writes_agrees(level, tmp_path):
    pytest.importorskip("ziglang")
    (tmp_path / "f.c").write_text(C_SOURCE)
    flags = ["--target=wasm32-freestanding", level, "-fno-sanitize=undefined", "-nostdlib", "-Wl,--no-entry"]
    sources = ["f.c", str(ROOT / "examples/proofs/loan.c")]
    subprocess.run([sys.executable, "-m", "ziglang", "cc", *flags, *sources, "-o", "f.wasm"], cwd=tmp_path, check=True)
    module = (tmp_path / "f.wasm").read_bytes()
    assert agreed(module, CALLS).count(Trap.ABORTED) == 4
    assert agreed(module, [(4200, 30_000, 36), (3000, 30_000, 36)], ["repays"]) == [(1,), (0,)]


def test_what_rust_writes_agrees(tmp_path, monkeypatch):
    need_rust(monkeypatch)
    (tmp_path / "f.rs").write_text(RUST_SOURCE)
    flags = ["--target", rust_target(tmp_path), "--crate-type=cdylib", "-Copt-level=s", "-Clto"]
    subprocess.run(["rustc", *flags, "f.rs"], cwd=tmp_path, check=True)
    assert agreed((tmp_path / "f.wasm").read_bytes(), CALLS).count(Trap.ABORTED) == 3
