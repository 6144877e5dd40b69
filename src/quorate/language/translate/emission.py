"""Emits the WebAssembly of one function, including its cycle accounting and the places where a run can stop.

A segment is a straight sequence of instructions that ends with its basic block, a call, or an instruction that the host
executes. Its fixed cycles are charged at its start. Each place where the module can stop is a `Site`, which records how
many prepaid cycles to refund so that the count matches the reference interpreter's.
"""

from __future__ import annotations

from enum import IntEnum
from typing import Final, NamedTuple

from quorate.errors import TooLarge
from quorate.language.binary import Binary
from quorate.language.decoding import Instruction
from quorate.language.opcodes import TABLE, Op, Trap
from quorate.language.translate.control_flow import Graph
from quorate.language.translate.layout import CELL_BYTES, CELLS, Locals, exchange_of, locals_inside, locals_of
from quorate.language.translate.operand_stack import Comparison, ConstantCell, Numbers, Operands, ValueCell
from quorate.language.translate.stack_bounds import Counted
from quorate.language.translate.writer import I32, I64, TypeCodes, W, WasmCode

MODULE_BYTES_MAX: Final = 1 << 20
"""The maximum size of a translation. A segment can need code that saves all 381 cells (64-bit values) of a function's
locals and stack, so thousands of segments could turn 64 KiB of bytecode into tens of megabytes."""
OTHER_ENGINE: Final = "use the reference engine"


class StopReason(IntEnum):
    """The reason why the translated module stops at a site."""

    TRAP = 0
    HALT = 1
    SEGMENT = 2
    HOST = 3


class Site(NamedTuple):
    """A place in `function` where the module can stop. `refund` is the segment's prepaid but unused cycles.

    A SEGMENT stop means that too few cycles remain for the segment, so the reference interpreter resumes at its start.
    """

    stop: StopReason
    pc: int
    refund: int
    function: int
    trap: Trap = Trap.NONE


INSIDE_BYTES_MAX: Final = 1 << 17
"""The maximum total size of the inlined functions in a module."""


class Room:
    """The remaining budget for inlining, in bytes."""

    def __init__(self) -> None:
        self.left = INSIDE_BYTES_MAX


class Parts(NamedTuple):
    """The state that all functions of a module share.

    `counted` says whether they track call depth and stack cells at run time. `host`, `stop` and `product` are the
    indices of helper functions, and `first` is the index of the contract's first function.
    """

    binary: Binary
    counted: Counted
    graphs: list[Graph]
    host: int
    stop: int
    product: int
    first: int
    sites: list[Site]
    room: Room


def check_size(size: int) -> None:
    if size > MODULE_BYTES_MAX:
        limit = f"{MODULE_BYTES_MAX} bytes"
        raise TooLarge(
            "the contract's translation to WebAssembly is too large", field="contract", limit=limit, fix=OTHER_ENGINE
        )


class Emitter:
    """Emits one function. It tracks the code so far, the operand stack and the current bytecode address."""

    def __init__(self, parts: Parts, index: int, outer: Emitter | None = None) -> None:
        self.parts, self.index = parts, index
        self.binary = parts.binary
        self.function = parts.binary.functions[index]
        self.exchange = exchange_of(parts.binary)
        self.level: int = outer.level + 1 if outer else 0
        """The inlining depth of this function. Each level counts towards the call depth."""
        self.below = 0
        """The number of stack cells that belong to the functions into which this one is inlined."""
        self.code: WasmCode = outer.code if outer else WasmCode()
        self.names: Locals = self.own_locals()  # WebAssembly locals
        self.numbers: Numbers = Numbers(self.names.end)
        if outer is not None:
            self.numbers = outer.numbers
            self.names = locals_inside(outer.names, self.function, self.numbers.end)
            self.numbers.take(self.names.end - self.names.parameters_at)
        self.operands = Operands(self.code, self.names, self.numbers)
        self.pc = 0
        self.unused = 0
        """The prepaid cycles of the segment's instructions after the one at `pc`."""

    def own_locals(self) -> Locals:
        return locals_of(self.function, self.parts.counted)

    def signature(self) -> TypeCodes:
        """Return the WebAssembly type: (parameters, remaining cycles, counters) -> (results, remaining cycles)."""
        counts = (I32,) * (self.parts.counted.depth + self.parts.counted.cells)
        function = self.function
        return TypeCodes((I64,) * (function.parameters + 1) + counts, (I64,) * (function.results + 1))

    def site(self, stop: StopReason, trap: Trap = Trap.NONE) -> int:
        self.parts.sites.append(Site(stop, self.pc, self.unused, self.index, trap))
        return len(self.parts.sites) - 1

    def stop(self, stop: StopReason, trap: Trap = Trap.NONE) -> None:
        """Emit code that ends the run here."""
        self.code.i32(self.site(stop, trap))
        self.code.get(self.names.left)
        self.code.call(self.parts.stop)
        self.code.raw(W.UNREACHABLE)

    def trap_if(self, trap: Trap) -> None:
        """Emit code that traps if the 32-bit number on the WebAssembly stack is not zero."""
        self.code.open_unlikely()
        self.stop(StopReason.TRAP, trap)
        self.code.end()

    def segment(self, instructions: tuple[Instruction, ...]) -> None:
        check_size(len(self.code.out))
        cost = sum(TABLE[instruction.op].cycles for instruction in instructions)
        self.pc, self.unused = instructions[0].pc, cost
        self.pay(cost)

    def hand_over_cycles(self) -> None:
        """Emit code that pushes the remaining cycles, in order to pass them to a callee or return them to a caller."""
        self.code.get(self.names.left)

    def take_back_cycles(self) -> None:
        """Emit code that pops the remaining cycles that a callee returned."""
        self.code.set(self.names.left)

    def pay(self, cost: int) -> None:
        """Emit code that charges for a segment, or saves the function's cells and stops if too few cycles remain."""
        self.code.get(self.names.left)
        self.code.i64(cost)
        self.code.raw(W.I64_SUB)
        self.code.tee(self.names.left)
        self.code.i64(0)
        self.code.raw(W.I64_LT_S)
        self.code.open_unlikely()
        self.lay_out_all()
        self.stop(StopReason.SEGMENT)
        self.code.end()

    def begin(self, instruction: Instruction) -> None:
        self.pc = instruction.pc
        self.unused -= TABLE[instruction.op].cycles

    def lay_out_all(self) -> None:
        slots = self.function.locals
        for at in range(slots):
            self.code.i32(0)
            self.code.get(self.names.slot(at))
            self.code.access(W.I64_STORE, self.cell_at(at))
        for at, cell in enumerate(self.operands.cells):
            assert not isinstance(cell, Comparison)
            self.lay_out(cell, slots + at)

    def cell_at(self, index: int) -> int:
        """Return the address of a cell in the exchange area, the memory through which module and host pass values."""
        return self.exchange + CELLS + CELL_BYTES * index

    def lay_out(self, value: ValueCell, index: int) -> None:
        """Emit code that stores `value` in cell `index` of the exchange area."""
        self.code.i32(0)
        self.operands.write(value)
        self.code.access(W.I64_STORE, self.cell_at(index))

    def write(self, *items: ValueCell | W | int) -> None:
        """Emit operands and instructions in order. A plain int is a 64-bit constant."""
        for item in items:
            if isinstance(item, W):
                self.code.raw(item)
            elif isinstance(item, int):
                self.code.i64(item)
            else:
                self.operands.write(item)

    def push(self, value: ValueCell) -> None:
        self.operands.push(value)

    def pop(self) -> ValueCell:
        return self.operands.take()

    def compute(self, *items: ValueCell | W | int) -> None:
        """Emit `items`, and make their result the new top of the operand stack."""
        self.write(*items)
        self.operands.store()


def number_of(value: ValueCell) -> int | None:
    """Return the value of a constant cell, or None if it is not constant."""
    return value.value if isinstance(value, ConstantCell) else None


HOSTED = frozenset({Op.HASH, Op.VERIFY_SIG, Op.VERIFY_VRF, Op.BALANCE, Op.TRANSFER, Op.LOG, Op.EMIT})
"""The opcodes that the host executes, in addition to LOAD and STORE of state."""
