"""The interpreter's state during one contract run: frames, memory, remaining cycles and the journal of changes."""

from __future__ import annotations

from typing import Final

from quorate.language.binary import Function
from quorate.language.decoding import Instruction
from quorate.language.host import Trapped
from quorate.language.journal import RunJournal
from quorate.language.opcodes import CELL_MAX, CELL_MIN, TABLE, Op, Surcharge, Trap
from quorate.language.verify import VerifiedContract

_CYCLES: Final = {op: row.cycles for op, row in TABLE.items()}
CALL_DEPTH_MAX: Final = 64
"""The maximum number of stack frames, including that of the exported function."""


class StackFrame:
    """One active call. `base` counts the cells (64-bit values) of the frames below; `back` is the return address."""

    __slots__ = ("back", "base", "function", "locals", "stack")

    def __init__(self, function: Function, arguments: list[int], base: int, back: int) -> None:
        self.function = function
        self.locals = arguments + [0] * (function.locals - function.parameters)
        self.stack: list[int] = []
        self.base = base
        self.back = back


class Machine:
    """The state of a run. Callers may read its fields, and may set them in order to resume in the middle of a run."""

    def __init__(
        self, contract: VerifiedContract, memory: bytearray | memoryview, journal: RunJournal, cycles: int
    ) -> None:
        self.contract = contract
        self.memory = memory
        self.journal = journal
        self.left = cycles  # the remaining cycles
        self.frames: list[StackFrame] = []
        self.frame: StackFrame
        self.instruction: Instruction
        self.pc = 0
        self.ended = False
        self.results: tuple[int, ...] = ()

    def enter(self, frame: StackFrame) -> None:
        """Make `frame` the active frame, and move to the first instruction of its function."""
        self.frames.append(frame)
        self.frame = frame
        self.pc = frame.function.start

    def fetch(self) -> Instruction:
        """Return the instruction at `pc`, and keep it in `instruction` for the opcode's handler."""
        self.instruction = self.contract.code[self.pc]
        return self.instruction

    def push(self, value: int) -> None:
        self.frame.stack.append(value)

    def pop(self) -> int:
        return self.frame.stack.pop()

    def pop_many(self, count: int) -> list[int]:
        """Remove and return the top `count` cells, with the topmost last."""
        stack = self.frame.stack
        taken = stack[len(stack) - count :]
        del stack[len(stack) - count :]
        return taken

    def charge(self, op: Op) -> None:
        """Deduct the cycles of `op`. If too few remain, trap before `op` has any effect."""
        self._pay(_CYCLES[op])

    def charge_length(self, surcharge: Surcharge | None, length: int) -> None:
        """Deduct the additional cycles for processing `length` bytes."""
        if surcharge is not None:
            self._pay(surcharge.of(length))

    def _pay(self, cycles: int) -> None:
        if cycles > self.left:
            raise Trapped(Trap.OUT_OF_CYCLES)
        self.left -= cycles

    def advance(self) -> None:
        self.pc = self.instruction.after

    def span(self, pointer: int, size: int) -> slice:
        """Return the slice of `size` bytes at `pointer`, or trap if it is not inside the memory."""
        if pointer < 0 or size < 0 or pointer + size > len(self.memory):
            raise Trapped(Trap.MEMORY_RANGE)
        return slice(pointer, pointer + size)

    def call(self, function: Function) -> None:
        """Enter `function`, whose arguments are the cells on top of the stack."""
        if len(self.frames) == CALL_DEPTH_MAX:
            raise Trapped(Trap.CALL_DEPTH)
        caller = self.frame
        base = caller.base + caller.function.locals + len(caller.stack) - function.parameters
        if base + function.locals + function.stack > self.contract.binary.max_cells:
            raise Trapped(Trap.STACK_OVERFLOW)
        arguments = self.pop_many(function.parameters)
        self.enter(StackFrame(function, arguments, base, self.instruction.after))

    def leave(self) -> None:
        """Pass the function's results to its caller, or end the run with them if it has no caller."""
        left = self.frame
        if len(self.frames) == 1:
            self.end(tuple(left.stack))
            return
        self.frames.pop()
        self.frame = self.frames[-1]
        self.frame.stack += left.stack
        self.pc = left.back

    def end(self, results: tuple[int, ...]) -> None:
        self.ended = True
        self.results = results


def in_range(value: int) -> int:
    """Return `value`, or trap if it does not fit a signed 64-bit cell."""
    if not CELL_MIN <= value <= CELL_MAX:
        raise Trapped(Trap.OVERFLOW)
    return value


def unsigned(value: int) -> int:
    """Return the bits of a cell as a number from 0 to 2^64 - 1."""
    return value & 0xFFFF_FFFF_FFFF_FFFF


def signed(bits: int) -> int:
    """Return the low 64 bits of `bits` as a signed number."""
    low = unsigned(bits)
    return low - (1 << 64) if low >> 63 else low
