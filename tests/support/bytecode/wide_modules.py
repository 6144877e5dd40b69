"""Draws random modules with i64, a growing memory, passive data and indirect calls."""

from __future__ import annotations

import random

from tests.support.bytecode import i32_modules

from quorate.execute.contract_wasm.to_bytecode.wide_arithmetic import WIDE_ARITHMETIC

EDGES = (
    *(0, 1, -1, 2, 3, 32, 63, 64, 0x80, 2**31 - 1, 2**31, -(2**31), 2**32 - 1, 2**32, 2**62, 2**63 - 1, -(2**63)),
    *(1 - 2**63, 0x7FFFFFFF80000000, -0x7FFFFFFF80000000, 0x123456789ABCDEF1, -0x61C8864680B583EB),
)
UNARY = [f"i64.{name}" for name in ("clz", "ctz", "popcnt", "extend8_s", "extend16_s", "extend32_s")]
TESTS = [name for name in WIDE_ARITHMETIC if name[4:6] in ("eq", "ne", "lt", "gt", "le", "ge") and name != "i64.eqz"]
BINARY = [name for name in WIDE_ARITHMETIC if name not in (*UNARY, *TESTS, "i64.eqz") and "_i" not in name]
LOADS = ["i64.load", *(f"i64.load{bits}_{sign}" for bits in (8, 16, 32) for sign in "su")]
STORES = [f"i64.store{bits}" for bits in ("", 8, 16, 32)]


class RandomWideModule:
    """Three functions `(i64, i32) -> (i32, i64)`, each of which may call those before it. `f` calls the last one."""

    def __init__(self, seed: int) -> None:
        self.draw = random.Random(seed)
        self.callable = 0

    def number(self) -> int:
        if self.draw.random() < 0.6:
            return self.draw.choice(EDGES)
        bound = 1 << self.draw.randrange(1, 64)
        return self.draw.randrange(-bound, bound)

    def _small(self, depth: int, mask: int) -> str:
        return f"{self.narrow(depth)} i32.const {mask} i32.and"

    def _address(self, depth: int) -> str:
        """Mostly in the first words, and sometimes around the end of the first page."""
        return f"{self._small(depth, 31)} i32.const {65_520 if self.draw.random() < 0.04 else 0} i32.add"

    def narrow(self, depth: int) -> str:
        draw, below = self.draw, depth - 1
        if depth <= 0:
            return draw.choice([f"i32.const {draw.choice(i32_modules.EDGES)}", "local.get 1", "memory.size"])
        match draw.randrange(7):
            case 0:
                return f"{self.wide(below)} {self.wide(below)} {draw.choice(TESTS)}"
            case 1:
                return f"{self.wide(below)} i64.eqz"
            case 2 | 3:
                name = draw.choice(i32_modules.BINARY)
                return f"{self.narrow(below)} {self.narrow(below)} {self._operator(name)}"
        return f"{self.wide(below)} i32.wrap_i64"

    def _operator(self, name: str) -> str:
        if name[4:7] in ("div", "rem") and self.draw.random() < 0.95:
            return f"{name[:3]}.const 1 {name[:3]}.or {name}"
        return name

    def _call(self, depth: int) -> str:
        draw = self.draw
        position = draw.randrange(3, 7) if draw.random() < 0.05 else draw.randrange(self.callable)
        call = draw.choice([f"call {draw.randrange(self.callable)}", f"i32.const {position} call_indirect (type $t)"])
        return f"{self.wide(depth)} {self.narrow(depth)} {call} local.set 2 i64.extend_i32_u local.get 2 i64.xor"

    def wide(self, depth: int) -> str:
        draw, below = self.draw, depth - 1
        if depth <= 0:
            return draw.choice([f"i64.const {self.number()}", "local.get 0", "local.get 2", "global.get $g"])
        match draw.randrange(20):
            case 0:
                return f"{self.wide(below)} {draw.choice(UNARY)}"
            case 1 | 2 | 3:
                return f"{self.narrow(below)} i64.extend_i32_{draw.choice('su')}"
            case 4 | 5:
                return f"{self._address(below)} {draw.choice(LOADS)} offset={draw.randrange(9)}"
            case 6:
                return f"{self.wide(below)} {self.wide(below)} {self.narrow(below)} select"
            case 7:
                arms = f"{self.wide(below)} i64.sub else {self.statement(below)}"
                return f"{self.wide(below)} {self.narrow(below)} if (param i64) (result i64) {arms} end"
            case 8:
                leave = f"{self.wide(0)} {self.wide(below)} {self.narrow(below)} br_if 0"
                return f"block (result i64) {leave} i64.add end"
            case 9 if self.callable:
                return self._call(below)
            case 10 | 11:
                return self.wide(0)
        return f"{self.wide(below)} {self.wide(below)} {self._operator(draw.choice(BINARY))}"

    def statement(self, depth: int) -> str:
        draw = self.draw
        match draw.randrange(12):
            case 0 | 1 | 2:
                return f"{self._address(depth)} {self.wide(depth)} {draw.choice(STORES)} offset={draw.randrange(9)}"
            case 3:
                return f"{self.wide(depth)} global.set $g"
            case 4 | 5:
                return f"{self._small(0, 3)} memory.grow local.set 1"
            case 6 | 7:
                name = draw.choice(["copy", "fill", "init $passive"])
                return f"{self._address(0)} {self._small(0, 15)} {self._small(0, 15)} memory.{name}"
            case 8 if draw.random() < 0.1:
                return "data.drop $passive"
        return f"{self.wide(depth)} local.set {draw.choice((0, 2))}"

    def _data(self, count: int) -> str:
        return "".join(f"\\{byte:02x}" for byte in self.draw.randbytes(count))

    def text(self) -> str:
        functions = []
        for self.callable in range(3):
            statements = " ".join(self.statement(3) for _ in range(4))
            functions.append(f"(func (type $t) (local i64) {statements} {self.narrow(3)} {self.wide(4)})")
        seen = " ".join(f"i64.const 31 i64.mul i32.const {at} i64.load i64.add" for at in range(0, 48, 8))
        return f"""(module (type $t (func (param i64 i32) (result i32 i64))) (memory 1 4) (table 6 funcref)
            (elem (i32.const 0) 0 1) (elem (i32.const 4) $f) (global $g (mut i64) (i64.const {self.number()}))
            (data (i32.const 3) "{self._data(40)}") (data $passive "{self._data(29)}") {" ".join(functions)}
            (func $f (export "f") (param i64 i64) (result i32 i64 i64 i32)
                local.get 0 local.get 1 i32.wrap_i64 call 2 global.get $g {seen} memory.size))"""


def large_module(numbers: int = 100) -> bytes:
    """It has more code than a contract has room for, and as data the digits of so many `numbers`.

    `f(which, value)` runs the function `which` of 300.
    """
    steps = "(i64.const 0x1234567890abcdef) i64.xor " * 31
    body = "(local.get 0) (i64.load (i32.const {})) i64.add " + steps
    functions = "".join(f"(func (param i64) (result i64) {body.format(at * 301)})" for at in range(300))
    return i32_modules.wasm(f"""(module (memory 2) (data (i32.const 0) "{"".join(map(str, range(numbers)))}")
        {functions} (table funcref (elem {" ".join(map(str, range(300)))}))
        (func (export "f") (param $which i32) (param $value i64) (result i64)
            (call_indirect (param i64) (result i64) (local.get 1) (local.get 0))))""")
