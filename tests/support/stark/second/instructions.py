"""Section 3 of stark-machine.md: the steps of one block. Costs, modes and traps are those of bytecode.md."""

from __future__ import annotations

from typing import Final

from tests.support.stark.second.field import Invalid
from tests.support.stark.second.operands import Operands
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
_NEGATIONS: Final = {"==": "!=", "!=": "==", "<": ">=", ">=": "<", ">": "<=", "<=": ">"}
LEAVING: Final = ("JMP", "JZ", "JNZ", "CALL", "RET", "HALT", "ABORT")


def lower_block(contract: VerifiedContract, function: int, copy: int, block: list[Instruction]) -> list[Step]:
    stack = Operands(contract.binary.functions[function].locals + 3, contract.heights[block[0].pc])
    for instruction, following in zip(block, [*block[1:], None], strict=True):
        site = Site(contract, function, copy, instruction, stack)
        if site.name in _COMPARISONS and following and following.op.name in ("JZ", "JNZ"):
            sign = _COMPARISONS[site.name]
            site.branch(sign if following.op.name == "JNZ" else _NEGATIONS[sign], following.immediate)
            break
        site.lower(following)
    if block[-1].op.name not in LEAVING:
        stack.finish()
    first, *rest = stack.steps or [nothing()]
    cost = sum(_COSTS.get(one.op.name, 1) for one in block)
    return [first._replace(cost=cost, starved=End(OUT_OF_CYCLES, block[0].pc)), *rest]


class Site:
    """One instruction in one copy of its function. `x`, `y` and `z` are the slots of a stack that is finished."""

    def __init__(
        self, contract: VerifiedContract, function: int, copy: int, instruction: Instruction, stack: Operands
    ) -> None:
        self.binary, self.function, self.copy = contract.binary, contract.binary.functions[function], copy
        self.name, self.pc, self.operand = instruction.op.name, instruction.pc, instruction.immediate
        self.height, self.stack = contract.heights[self.pc], stack
        self.z = self.function.locals + 3 + self.height
        self.y, self.x = self.z - 1, self.z - 2

    def lower(self, following: Instruction | None) -> None:
        stack, name = self.stack, self.name
        shuffles = {
            "POP": (1, ()),
            "DUP": (1, (0, 0)),
            "SWAP": (2, (1, 0)),
            "OVER": (2, (0, 1, 0)),
            "ROT": (3, (1, 2, 0)),
        }
        if name in shuffles:
            size, order = shuffles[name]
            stack[-size:] = [stack[at - size] for at in order]
        elif name in ("PUSH", "MSIZE"):
            stack.append(Constant(self.operand if name == "PUSH" else self.binary.max_memory))
        elif name in LEAVING:
            self._control()
        elif name in ("ADD", "MUL", "AND", "OR", "XOR"):
            stored = following and following.op.name == "STORE" and following.immediate - _LOCAL
            is_update = type(stored) is int and stored == stack[-2]
            if isinstance(stack[-2], Constant) or (stack.is_private(-1) and not stack.is_private(-2) and not is_update):
                stack[-2:] = stack[-1], stack[-2]
            self._of_two(name.lower(), self._end(OVERFLOW) if name in ("ADD", "MUL") else None)
        elif name in ("LOAD", "STORE"):
            self._access()
        else:
            self._arithmetic()

    def _end(self, trap: int, cells: int = 0) -> End:
        return End(trap, self.pc, self.z - cells, cells)

    def _of_one(self, verb: str, constant: int, flag: End | None = None, unit: tuple[int, ...] = ()) -> None:
        self.stack.pending.append(Step(self.stack.own(-1), verb, Constant(constant), flag, unit=unit))

    def _of_two(self, verb: str, flag: End | None = None, unit: tuple[int, ...] = ()) -> None:
        self.stack.pending.append(Step(self.stack.own(-2), verb, self.stack.pop(), flag, unit=unit))

    def _arithmetic(self) -> None:
        stack, name, overflow = self.stack, self.name, self._end(OVERFLOW)
        match name:
            case "SUB":
                self._of_two("sub", overflow)
            case "NEG":
                self._of_one("mul", -1, overflow)
            case "NOT":
                self._of_one("xor", -1)
            case "ABS":
                y = stack.own(-1)
                stack.flush(Step(y, "?>=", _ZERO, skip(1)), Step(y, "mul", _MINUS_ONE, overflow))
            case "MIN" | "MAX":
                x, y = stack.own(-2), stack.pop()
                stack.flush(Step(x, "?<=" if name == "MIN" else "?>=", y, skip(1)), Step(x, "=", y))
            case "SHL" | "SHR" if isinstance(stack[-1], Constant) and 0 <= stack[-1].value < 64:
                if count := stack.pop().value:
                    self._of_one(*(("mul", 2**count) if name == "SHL" else ("high", 2 ** (64 - count))))
            case "SHL" | "SHR" | "DIV" | "MOD":
                stack.finish(*(self._shift() if name in ("SHL", "SHR") else self._division()))
                stack.pop()
            case _ if name in _COMPARISONS:
                self._of_two(_COMPARISONS[name])
            case _:
                raise Invalid("opcode", name)

    def branch(self, sign: str, target: int) -> None:
        stack, size = self.stack, len(self.stack) - 2
        is_in_the_way = any(stack.first_home + place in stack[-2:] for place in stack.list_away(size))
        stack.settle(size + 2 * is_in_the_way)
        x, y = stack[-2:]
        if x == y or (isinstance(x, Constant) and isinstance(y, Constant)):
            stack.flush(Step(U, "=", x))
            x = U
        elif isinstance(x, Constant):
            x, y, sign = y, x, sign.translate(str.maketrans("<>", "><"))
        stack.flush(Step(x, f"?{sign}", y, Label(self.copy, target)))

    def _leave(self, then: Label | End) -> None:
        self.stack.settle(len(self.stack))
        last = self.stack.pending.pop() if self.stack.pending else nothing()
        self.stack.flush(last._replace(then=then))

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
            *(Step(y, "?==", _ZERO, self._end(DIVISION_BY_ZERO)), Step(y, "?!=", _MINUS_ONE, skip(1))),
            by_minus_one._replace(then=Ahead(15)),
            *(Step(Q, "=", x), Step(Q, "guess", y)),
            *(Step(T, "=", Q), Step(T, "mul", y, NOWHERE)),
            *(Step(R, "=", x), Step(R, "sub", T, NOWHERE)),
            *(Step(U, "=", R), Step(x, "<", _ZERO, skip(1)), Step(U, "mul", _MINUS_ONE)),
            Step(U, "?>", _ZERO, NOWHERE),
            *(Step(y, "?<", _ZERO, skip(1)), Step(y, "mul", _MINUS_ONE)),
            Step(U, "<=", y, NOWHERE),
            Step(x, "=", Q if is_div else R),
        ]

    def _control(self) -> None:
        match self.name:
            case "JMP":
                self._leave(Label(self.copy, self.operand))
            case "JZ" | "JNZ":
                self.stack.append(_ZERO)
                self.branch("==" if self.name == "JZ" else "!=", self.operand)
            case "CALL":
                self.stack.finish(*self._call())
            case "RET" if self.copy == FIRST:
                self._leave(self._end(OK, self.function.results))
            case "RET":
                self.stack.finish(Step(T, "=", self.function.locals, then=0, indirect=True))
            case _:
                self._leave(self._end(OK) if self.name == "HALT" else self._end(ABORTED, 1))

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

    def _access(self) -> None:
        if self.operand == _STATE:
            raise Invalid("opcode", self.name)
        stack, stores, outside = self.stack, self.name == "STORE", self._end(MEMORY_RANGE)
        width = 2**self.operand
        unit = (5, stores, width > 1, width > 2, width > 4)
        if self.operand >= _LOCAL and stores:
            stack.store(self.operand - _LOCAL)
            stack.pop()
        elif self.operand >= _LOCAL:
            stack.append(self.operand - _LOCAL)
        elif width > self.binary.max_memory:
            stack.flush(nothing(outside))
            del stack[self.height - 2 * stores :]
        elif stores:
            if width < 8:
                self._of_one("and", 256**width - 1)
            self._of_two("store", outside, unit)
            stack.pop()
        else:
            self._of_one("load", 0, outside, unit)
