"""Runs a module in wasmtime and, translated, in the reference; and draws random modules of i32 functions."""

from __future__ import annotations

import random
from collections.abc import Iterable, Sequence
from functools import cache

import wasmtime

from quorate.execute.contract_wasm.to_bytecode.arithmetic import ARITHMETIC
from quorate.execute.contract_wasm.to_bytecode.contract import ModuleTranslation
from quorate.language import reference
from quorate.language.host import Call, CallEnd, Context
from quorate.language.opcodes import Trap
from quorate.language.verify import VerifiedContract, load

EDGES = (0, 1, -1, 2, 31, 32, 33, 0x7F, 0x80, 0xFFFF, 0x8000, 2**31 - 1, -(2**31), -(2**31) + 1, 0x12345678, -0x789ABCD)
UNARY = [f"i32.{name}" for name in ("clz", "ctz", "popcnt", "eqz", "extend8_s", "extend16_s")]
BINARY = [name for name in ARITHMETIC if name not in UNARY]
LOADS = [f"i32.load{form}" for form in ("", "8_s", "8_u", "16_s", "16_u")]
STORES = [f"i32.store{form}" for form in ("", "8", "16")]
TRAPS = {
    wasmtime.TrapCode.UNREACHABLE: Trap.ABORTED,
    wasmtime.TrapCode.INTEGER_OVERFLOW: Trap.OVERFLOW,
    wasmtime.TrapCode.INTEGER_DIVISION_BY_ZERO: Trap.DIVISION_BY_ZERO,
    wasmtime.TrapCode.MEMORY_OUT_OF_BOUNDS: Trap.MEMORY_RANGE,
    wasmtime.TrapCode.TABLE_OUT_OF_BOUNDS: Trap.INDIRECT_CALL,
    wasmtime.TrapCode.INDIRECT_CALL_TO_NULL: Trap.INDIRECT_CALL,
    wasmtime.TrapCode.BAD_SIGNATURE: Trap.INDIRECT_CALL,
}
End = tuple[int, ...] | Trap


def wasm(text: str) -> bytes:
    return bytes(wasmtime.wat2wasm(text))


def translate(module: bytes, function: str) -> bytes:
    return ModuleTranslation(module, function).binary


@cache
def _engine() -> wasmtime.Engine:
    config = wasmtime.Config()
    config.parallel_compilation = False
    config.cranelift_opt_level = "none"
    return wasmtime.Engine(config)


def run(contract: VerifiedContract, function: str, arguments: Sequence[int], cycles: int = 10**6) -> CallEnd:
    return reference.run(contract, Call(function, tuple(arguments), cycles), None, Context(bytes(16), bytes(16)))


def _in_wasmtime(module: wasmtime.Module, function: str, arguments: Sequence[int]) -> End:
    with wasmtime.Store(_engine()) as store:
        try:
            called = wasmtime.Instance(store, module, []).exports(store)[function]
            assert isinstance(called, wasmtime.Func)
            results = called(store, *arguments)
        except wasmtime.Trap as trap:
            return TRAPS[trap.trap_code]
    return () if results is None else (results,) if isinstance(results, int) else tuple(results)


def _in_reference(contract: VerifiedContract, function: str, arguments: Sequence[int]) -> End:
    end = run(contract, function, arguments)
    return Trap.INDIRECT_CALL if end.code == Trap.INDIRECT_CALL else end.trap or end.results


def agreed(
    module: bytes, calls: Iterable[Sequence[int]], functions: Iterable[str] = ("f",), *, narrowed: bool = False
) -> list[End]:
    """The ends of all calls of all functions. Each must be the same on both sides, and if `narrowed`, also in the
    contract that is made for its arguments alone."""
    compiled, calls, ends = wasmtime.Module(_engine(), module), list(calls), []
    for function in functions:
        translation = ModuleTranslation(module, function)
        whole = [load(translation.binary)] if translation.is_whole or not narrowed else []
        for arguments in calls:
            ends.append(_in_wasmtime(compiled, function, arguments))
            for contract in [*whole, load(translation.narrow(arguments))] if narrowed else whole:
                assert _in_reference(contract, function, arguments) == ends[-1], (function, arguments)
    return ends


class RandomModule:
    """Three functions `(i32, i32) -> (i32, i32)`, each of which may call those before it. Every loop uses up a global,
    so every run ends. `f` is the last one, and adds a sum of memory and globals to its results."""

    LOCALS = 8

    def __init__(self, seed: int) -> None:
        self.draw = random.Random(seed)
        self.labels: list[int | None] = []
        """How many values a branch to each open block carries. None for a loop."""
        self.callable = 0

    def number(self) -> int:
        return self.draw.choice(EDGES) if self.draw.random() < 0.7 else self.draw.randrange(-(2**31), 2**31)

    def _inside(self, carried: int | None, depth: int, results: int) -> str:
        self.labels.append(carried)
        text = self.statements(depth) + self.values(results, depth)
        self.labels.pop()
        return text

    def _address(self, depth: int) -> str:
        return self.value(depth) + ("" if self.draw.random() < 0.02 else " i32.const 31 i32.and")

    def _local(self) -> int:
        return self.draw.randrange(self.LOCALS)

    def values(self, count: int, depth: int) -> str:
        return "".join(" " + self.value(depth) for _ in range(count))

    def value(self, depth: int) -> str:
        draw, below = self.draw, depth - 1
        if depth <= 0:
            return draw.choice([f"i32.const {self.number()}", *[f"local.get {self._local()}"] * 2, "global.get $g"])
        match draw.randrange(20):
            case 0 | 1:
                return f"{self.value(below)} {draw.choice(UNARY)}"
            case 2:
                return f"{self._address(below)} {draw.choice(LOADS)} offset={draw.randrange(9)}"
            case 3:
                return f"{self.values(3, below)} select"
            case 4:
                return f"{self.value(below)} local.tee {self._local()}"
            case 5:
                arms = [self._inside(1, below, 1) for _ in range(2)]
                return f"{self.value(below)} if (result i32) {arms[0]} else {arms[1]} end"
            case 6:
                return f"block (result i32 i32) {self._inside(2, below, 2)} end {self._operator()}"
            case 7 if self.callable:
                return f"{self.values(2, below)} call {draw.randrange(self.callable)} {self._operator()}"
            case 8:
                return f"{self.values(2, below)} {self._with_parameters(below)}"
            case 9:
                return self.value(0)
        return f"{self.values(2, below)} {self._operator()}"

    def _operator(self) -> str:
        name = self.draw.choice(BINARY + ["i32.add", "i32.sub", "i32.mul"] * 4)
        return f"i32.const 1 i32.or {name}" if name[4:7] in ("div", "rem") and self.draw.random() < 0.9 else name

    def _with_parameters(self, depth: int) -> str:
        kind = "(param i32 i32) (result i32)"
        if self.draw.random() < 0.5:
            return f"{self.value(depth)} if {kind} {self._operator()} else {self._operator()} end"
        return f"loop {kind} {self._operator()} i32.const {self.number()} {self._again()} {self._operator()} end"

    def _again(self) -> str:
        less = "(global.set $fuel (i32.sub (global.get $fuel) (i32.const 1)))"
        some = "(i32.mul (i32.and (global.get $fuel) (i32.const 3)) (i32.gt_s (global.get $fuel) (i32.const 0)))"
        return f"{less} {some} br_if 0"

    def _branch(self, depth: int) -> str:
        """With a value below that the branch must drop."""
        draw = self.draw
        open_blocks = [(at, carried) for at, carried in enumerate(reversed(self.labels)) if carried is not None]
        target, carried = draw.choice(open_blocks)
        if draw.random() < 0.6:
            surplus = draw.randrange(2)
            kept = "".join(f" {draw.choice(UNARY)} local.set {self._local()}" for _ in range(carried + surplus))
            return f"{self.values(carried + surplus + 1, depth)} br_if {target}{kept}"
        self.labels.append(0)
        values, index = self.values(carried + 1, depth), self.value(depth)
        self.labels.pop()
        alike = [at + 1 for at, other in open_blocks if other == carried]
        table = " ".join(str(draw.choice(alike)) for _ in range(draw.randrange(1, 7)))
        leave = draw.choice([f"br {target + 1}", f"{index} i32.const 7 i32.and br_table {table}"])
        return f"{self.value(depth)} if {values} {leave} block i32.const 1 if else end end end"

    def statement(self, depth: int) -> str:
        draw, below = self.draw, depth - 1
        match draw.randrange(10) if depth > 0 else 9:
            case 0:
                return f"{self._address(below)} {self.value(below)} {draw.choice(STORES)} offset={draw.randrange(9)}"
            case 1:
                return f"{self.value(below)} global.set $g"
            case 2:
                return f"loop {self._inside(None, below, 0)} {self._again()} end"
            case 3:
                return f"{self.value(below)} if {self._inside(0, below, 0)} end"
            case 4:
                return f"block {self._inside(0, below, 0)} end"
            case 5 | 6:
                return self._branch(below)
            case 7:
                return f"{' '.join(self._address(0) for _ in range(3))} memory.{draw.choice(['copy', 'fill'])}"
        return f"{self.value(depth)} local.set {self._local()}"

    def statements(self, depth: int) -> str:
        return "".join(f" {self.statement(depth)} " for _ in range(self.draw.randrange(1, 3)))

    def text(self) -> str:
        functions = []
        for self.callable in range(3):
            body = self._inside(2, 3, 2)
            functions.append(f"(func (param i32 i32) (result i32 i32) (local{' i32' * (self.LOCALS - 2)}) {body})")
        data = "".join(f"\\{byte:02x}" for byte in self.draw.randbytes(40))
        seen = " ".join(f"i32.const 31 i32.mul i32.const {at} i32.load i32.add" for at in range(0, 64, 4))
        return f"""(module (memory 1) (data (i32.const 3) "{data}")
            (global $g (mut i32) (i32.const {self.number()})) (global $fuel (mut i32) (i32.const 24))
            {" ".join(functions)}
            (func (export "f") (param i32 i32) (result i32 i32 i32)
                local.get 0 local.get 1 call 2 global.get $g {seen}))"""
