"""Section 3 of stark-machine.md: the steps of one instruction. Costs, modes and traps are those of bytecode.md."""

from __future__ import annotations

from typing import Final

from tests.support.stark.second.field import Invalid
from tests.support.stark.second.steps import (
    LINK,
    NOWHERE,
    POWER,
    Ahead,
    Constant,
    End,
    Label,
    Q,
    R,
    Step,
    T,
    U,
    nothing,
    skip,
)

from quorate.language.decoding import Instruction
from quorate.language.verify import VerifiedContract

OK, OUT_OF_CYCLES, OVERFLOW, DIVISION_BY_ZERO, SHIFT_RANGE, MEMORY_RANGE, CALL_DEPTH, STACK_OVERFLOW, ABORTED = range(9)
FIRST: Final = -1
_LOCAL, _STATE = 0x40, 0x08
_ZERO, _MINUS_ONE = Constant(0), Constant(-1)
_COSTS: Final = {
    **dict.fromkeys(("MUL", "JMP", "JZ", "JNZ", "HALT", "ABORT", "MSIZE"), 2),
    **dict.fromkeys(("DIV", "MOD", "RET", "LOAD", "STORE"), 3),
    "CALL": 5,
}
_COMPARISONS: Final = {"EQ": "==", "NEQ": "!=", "LT": "<", "GT": ">", "LTE": "<=", "GTE": ">="}


class Site:
    """One instruction in one copy of its function."""

    def __init__(self, contract: VerifiedContract, function: int, copy: int, instruction: Instruction) -> None:
        self.binary, self.function, self.copy = contract.binary, contract.binary.functions[function], copy
        self.name, self.pc, self.operand = instruction.op.name, instruction.pc, instruction.immediate
        self.height = contract.heights[self.pc]
        self.z = self.function.locals + 3 + self.height
        self.y, self.x = self.z - 1, self.z - 2

    def steps(self) -> list[Step]:
        first, *rest = self._moves() or self._arithmetic() or self._control() or self._access()
        return [first._replace(cost=_COSTS.get(self.name, 1), starved=self._end(OUT_OF_CYCLES)), *rest]

    def _end(self, trap: int, cells: int = 0) -> End:
        return End(trap, self.pc, self.z - cells, cells)

    def _moves(self) -> list[Step] | None:
        w, x, y, z = range(self.z - 3, self.z + 1)
        moves: dict[str, list[tuple[int, int | Constant]]] = {
            "PUSH": [(z, Constant(self.operand))],
            "POP": [(T, _ZERO)],
            "DUP": [(z, y)],
            "SWAP": [(T, x), (x, y), (y, T)],
            "OVER": [(z, x)],
            "ROT": [(T, w), (w, x), (x, y), (y, T)],
            "MSIZE": [(z, Constant(self.binary.max_memory))],
        }
        return [Step(a, "=", b) for a, b in moves.get(self.name, ())]

    def _arithmetic(self) -> list[Step] | None:
        x, y, name, overflow = self.x, self.y, self.name, self._end(OVERFLOW)
        match name:
            case "ADD" | "SUB" | "MUL":
                return [Step(x, name.lower(), y, overflow)]
            case "DIV" | "MOD":
                return self._division()
            case "NEG":
                return [Step(y, "mul", _MINUS_ONE, overflow)]
            case "ABS":
                return [Step(T, "=", y), Step(T, ">=", _ZERO, skip(1)), Step(y, "mul", _MINUS_ONE, overflow)]
            case "MIN" | "MAX":
                return [Step(T, "=", x), Step(T, "<=" if name == "MIN" else ">=", y, skip(1)), Step(x, "=", y)]
            case "AND" | "OR" | "XOR":
                return [Step(x, name.lower(), y)]
            case "NOT":
                return [Step(y, "xor", _MINUS_ONE)]
            case "SHL" | "SHR":
                return self._shift()
        return [Step(x, _COMPARISONS[name], y)] if name in _COMPARISONS else None

    def _shift(self) -> list[Step]:
        x, y = self.x, self.y
        count = [Step(T, "=", y), Step(T, "and", Constant(-64)), Step(T, "!=", _ZERO, self._end(SHIFT_RANGE))]
        link = Step(LINK, "=", Constant(2, relative=True))
        if self.name == "SHL":
            return [*count, link, Step(T, "=", y, then=1, indirect=True), Step(x, "mul", POWER)]
        rest = [Step(U, "=", Constant(64)), Step(U, "sub", y), Step(y, "==", _ZERO, skip(3))]
        return [*count, *rest, link, Step(T, "=", U, then=1, indirect=True), Step(x, "high", POWER)]

    def _division(self) -> list[Step]:
        x, y, is_div = self.x, self.y, self.name == "DIV"
        by_minus_one = Step(x, "mul", _MINUS_ONE, self._end(OVERFLOW)) if is_div else Step(x, "=", _ZERO)
        return [
            *(Step(T, "=", y), Step(T, "==", _ZERO, self._end(DIVISION_BY_ZERO))),
            *(Step(T, "=", y), Step(T, "!=", _MINUS_ONE, skip(1))),
            by_minus_one._replace(then=Ahead(17)),
            *(Step(Q, "=", x), Step(Q, "guess", y)),
            *(Step(T, "=", Q), Step(T, "mul", y, NOWHERE)),
            *(Step(R, "=", x), Step(R, "sub", T, NOWHERE)),
            *(Step(U, "=", R), Step(x, "<", _ZERO, skip(1)), Step(U, "mul", _MINUS_ONE)),
            *(Step(T, "=", U), Step(T, ">", _ZERO, NOWHERE)),
            *(Step(T, "=", y), Step(T, "<", _ZERO, skip(1)), Step(y, "mul", _MINUS_ONE)),
            Step(U, "<=", y, NOWHERE),
            Step(x, "=", Q if is_div else R),
        ]

    def _control(self) -> list[Step] | None:
        match self.name:
            case "JMP":
                return [nothing(Label(self.copy, self.operand))]
            case "JZ" | "JNZ":
                return [Step(self.y, "==" if self.name == "JZ" else "!=", _ZERO, Label(self.copy, self.operand))]
            case "CALL":
                return self._call()
            case "RET" if self.copy == FIRST:
                return [nothing(self._end(OK, self.function.results))]
            case "RET":
                return [Step(T, "=", self.function.locals, then=0, indirect=True)]
            case "HALT":
                return [nothing(self._end(OK))]
            case "ABORT":
                return [nothing(self._end(ABORTED, 1))]
        return None

    def _call(self) -> list[Step]:
        caller, callee = self.function, self.binary.functions[self.operand]
        k = self.z - callee.parameters
        n = k + callee.locals
        growth = self.height - callee.parameters + callee.locals + callee.stack - caller.stack
        *back, last = [Step(i, "=", callee.locals + 3 + i) for i in range(callee.results)] or [nothing()]
        return [
            *(Step(n + 1, "=", caller.locals + 1), Step(n + 1, "add", Constant(1), self._end(CALL_DEPTH))),
            *(Step(n + 2, "=", caller.locals + 2), Step(n + 2, "add", Constant(growth), self._end(STACK_OVERFLOW))),
            Step(n, "=", Constant(1, relative=True), then=Label(self.operand, None), shift=k),
            *back,
            last._replace(shift=-k),
        ]

    def _access(self) -> list[Step]:
        if self.name not in ("LOAD", "STORE") or self.operand == _STATE:
            raise Invalid("opcode", self.name)
        stores, outside = self.name == "STORE", self._end(MEMORY_RANGE)
        if self.operand >= _LOCAL:
            local = self.operand - _LOCAL
            return [Step(local, "=", self.y) if stores else Step(self.z, "=", local)]
        width = 2**self.operand
        unit = (5, stores, width > 1, width > 2, width > 4)
        if width > self.binary.max_memory:
            return [nothing(outside)]
        if not stores:
            return [Step(self.y, "load", _ZERO, outside, unit=unit)]
        cut = [Step(self.y, "and", Constant(256**width - 1))] if width < 8 else []
        return [*cut, Step(self.x, "store", self.y, outside, unit=unit)]
