"""Translates one function of a contract to one WebAssembly function. Cycles are charged for each straight *segment*. A
*cell* is a 64-bit value, a *site* a place where a run can stop, and the *exchange area* memory shared with the host."""

from __future__ import annotations

from typing import Final

from quorate.language.decoding import Instruction
from quorate.language.machine import CALL_DEPTH_MAX
from quorate.language.opcodes import Mode, Op, Trap
from quorate.language.translate import arithmetic, layout, simple_instructions, storage
from quorate.language.translate.control_flow import BasicBlock
from quorate.language.translate.emission import HOSTED, Emitter, Parts, StopReason
from quorate.language.translate.operand_stack import Comparison, ConstantCell, StackCell
from quorate.language.translate.structured_control import dispatched, structured
from quorate.language.translate.writer import I32, I64, ModuleWriter, W, WasmCode
from quorate.language.verify import VerifiedContract, effect_of, mode_of

INSIDE_CODE_BYTES_MAX: Final = 64
INSIDE_LEVELS_MAX: Final = 2
"""The limits of inlining: the size of the callee in bytes, and the nesting depth."""
_SIMPLE: Final = {**arithmetic.EMISSIONS, **simple_instructions.EMISSIONS}


def is_hosted(instruction: Instruction) -> bool:
    return instruction.op in HOSTED or (instruction.op in (Op.LOAD, Op.STORE) and instruction.immediate == Mode.STATE)


def segments_of(block: BasicBlock) -> list[tuple[Instruction, ...]]:
    """Split a basic block after each call and each instruction that the host executes."""
    found: list[tuple[Instruction, ...]] = []
    begun: list[Instruction] = []
    for instruction in block.instructions:
        begun.append(instruction)
        if instruction.op is Op.CALL or is_hosted(instruction) or instruction is block.last:
            found.append(tuple(begun))
            begun = []
    return found


class FunctionTranslation:
    """Translates the emitter's function. With `outermost`, the host calls it, and each RET records its own address.

    A small callee is inlined, up to a limited depth. It keeps its own cycle accounting, stop sites and counters, so
    inlining saves the native call without changing any outcome.
    """

    def __init__(self, contract: VerifiedContract, emitter: Emitter, outermost: bool = False) -> None:
        self.contract, self.e, self.outermost = contract, emitter, outermost
        self.blocks, self.flow = emitter.parts.graphs[emitter.index]
        self._inside: dict[int, FunctionTranslation] = {}
        self._end = 0
        """In an inlined function, the depth of the WebAssembly block that RET branches out of."""

    def write(self) -> None:
        if self.flow.reducible:
            structured(self.flow, self.e.code, self.block)
        else:
            dispatched(len(self.blocks), self.e.code, self.block, self.e.names.following)

    def block(self, number: int) -> tuple[int, ...]:
        block = self.blocks[number]
        self.e.operands.begin(self.contract.heights[block.instructions[0].pc])
        for segment in segments_of(block):
            self.e.segment(segment)
            for instruction in segment:
                self.e.begin(instruction)
                self.instruction(instruction)
                self.e.operands.settle()
        self.leave(block)
        return block.successors

    def leave(self, block: BasicBlock) -> None:
        """Emit the end of a block: its jump's condition, and the moves of cells to where the next block expects
        them."""
        if block.last.op in (Op.JZ, Op.JNZ):
            flag = self.e.operands.take_flag()
            if len(block.successors) == 2:
                self.flag(block.last.op, flag)
        if block.successors:
            self.e.operands.place()
        else:
            self.e.operands.drop()

    def flag(self, op: Op, flag: StackCell) -> None:
        """Emit code that leaves whether the jump is taken on the WebAssembly stack."""
        if isinstance(flag, Comparison):
            self.e.write(flag.a, flag.b, flag.instruction)
            if op is Op.JZ:
                self.e.code.raw(W.I32_EQZ)
        elif op is Op.JZ:
            self.e.write(flag, W.I64_EQZ)
        else:
            self.e.write(flag, 0, W.I64_NE)

    def instruction(self, instruction: Instruction) -> None:
        op = instruction.op
        if op in _SIMPLE:
            _SIMPLE[op](self.e)
        elif op in simple_instructions.COMPARISONS:
            following = self.contract.code.get(instruction.after)
            jumps = following is not None and following.op in (Op.JZ, Op.JNZ) and self.e.unused > 0
            simple_instructions.compare(self.e, op, only_for_a_jump=jumps)
        elif is_hosted(instruction):
            self.host(instruction)
        elif op in (Op.LOAD, Op.STORE):
            self.storage(instruction)
        else:
            self.other(instruction)

    def storage(self, instruction: Instruction) -> None:
        mode, loads = mode_of(instruction.immediate), instruction.op is Op.LOAD
        if mode is Mode.LOCAL:
            (storage.load_local if loads else storage.store_local)(self.e, instruction.immediate - Mode.LOCAL)
        elif mode is not None:
            (storage.load if loads else storage.store)(self.e, mode)

    def other(self, instruction: Instruction) -> None:
        match instruction.op:
            case Op.PUSH:
                self.e.push(ConstantCell(instruction.immediate))
            case Op.MSIZE:
                storage.memory_size(self.e)
            case Op.EPOCH:
                storage.epoch(self.e)
            case Op.SENDER:
                storage.copy_id(self.e, layout.SENDER)
            case Op.SELF:
                storage.copy_id(self.e, layout.SELF)
            case Op.CALL:
                self.call(instruction)
            case Op.RET:
                self.ret(instruction)
            case Op.HALT:
                self.e.stop(StopReason.HALT)
            case Op.ABORT:
                self.e.lay_out(self.e.pop(), 0)
                self.e.stop(StopReason.TRAP, Trap.ABORTED)

    def host(self, instruction: Instruction) -> None:
        """Emit an instruction that the host executes: store its operands, call the host, and load its results."""
        e = self.e
        pops, pushes = effect_of(e.binary, e.index, instruction)
        for at in reversed(range(pops)):
            e.lay_out(e.pop(), at)
        e.code.i32(e.site(StopReason.HOST))
        e.code.get(e.names.left)
        e.code.call(e.parts.host)
        e.code.tee(e.names.left)
        e.code.i64(0)
        e.code.raw(W.I64_LT_S)
        e.code.open_unlikely()
        e.code.raw(W.UNREACHABLE)
        e.code.end()
        for at in range(pushes):
            e.code.i32(0)
            e.code.access(W.I64_LOAD, e.cell_at(at))
            e.operands.store()

    def call(self, instruction: Instruction) -> None:
        """Emit a call. Like the reference interpreter, it checks the call depth before the number of stack cells."""
        e, index = self.e, instruction.immediate
        callee = e.binary.functions[index]
        arguments = [e.pop() for _ in range(callee.parameters)][::-1]
        below = e.below + e.function.locals + len(e.operands.cells)
        if e.parts.counted.depth:
            self.check(e.names.active, CALL_DEPTH_MAX - 1 - e.level, Trap.CALL_DEPTH)
        if e.parts.counted.cells:
            self.check(e.names.below, e.binary.max_cells - below - callee.locals - callee.stack, Trap.STACK_OVERFLOW)
        e.write(*arguments)
        if self.fits_inside(index):
            self.inside(index, below)
        else:
            self.outside(index, below)

    def check(self, local: int, most: int, trap: Trap) -> None:
        self.e.code.get(local)
        self.e.code.i32(most)
        self.e.code.raw(W.I32_GT_S)
        self.e.trap_if(trap)

    def fits_inside(self, index: int) -> bool:
        e = self.e
        size = e.binary.end_of(index) - e.binary.functions[index].start
        small = size <= INSIDE_CODE_BYTES_MAX and e.parts.room.left > 0
        return small and e.level < INSIDE_LEVELS_MAX and e.parts.graphs[index].flow.reducible

    def written_inside(self, index: int) -> FunctionTranslation:
        return FunctionTranslation(self.contract, Emitter(self.e.parts, index, self.e))

    def inside(self, index: int, below: int) -> None:
        """Inline function `index`, whose arguments are on the WebAssembly stack."""
        if index not in self._inside:
            self._inside[index] = self.written_inside(index)
        inner = self._inside[index]
        inner.e.below = below
        function, names, code = inner.e.function, inner.e.names, self.e.code
        for at in reversed(range(function.parameters)):
            code.set(names.slot(at))
        for at in range(function.parameters, function.locals):
            code.i64(0)
            code.set(names.slot(at))
        room, start = self.e.parts.room.left, len(code.out)
        inner._end = code.open(W.BLOCK)
        inner.write()
        code.end()
        self.e.parts.room.left = room - (len(code.out) - start)
        for at in range(function.results):
            code.get(names.results_at + at)
            self.e.operands.store()

    def outside(self, index: int, below: int) -> None:
        """Emit a real call of function `index`, whose arguments are on the WebAssembly stack."""
        e = self.e
        depth, cells = e.parts.counted
        e.hand_over_cycles()
        for local, more in [(e.names.active, e.level + 1)] * depth + [(e.names.below, below)] * cells:
            e.code.get(local)
            e.code.i32(more)
            e.code.raw(W.I32_ADD)
        e.code.call(e.parts.first + index)
        e.take_back_cycles()
        results = [e.operands.keep() for _ in range(e.binary.functions[index].results)]
        for result in reversed(results):
            e.push(result)

    def ret(self, instruction: Instruction) -> None:
        e = self.e
        if self.outermost:
            e.code.i32(0)
            e.code.i32(instruction.pc)
            e.code.access(W.I32_STORE, e.exchange + layout.LAST)
        e.write(*[e.pop() for _ in range(e.function.results)][::-1])
        if e.level:
            for at in reversed(range(e.function.results)):
                e.code.set(e.names.results_at + at)
            e.code.branch(W.BR, self._end)
        else:
            e.hand_over_cycles()
            e.code.raw(W.RETURN)

    def add_to(self, module: ModuleWriter) -> int:
        e = self.e
        cells = e.numbers.end - e.names.following - 1
        return module.add(e.signature(), [(1, I32), (cells, I64)], e.code)


def entry(parts: Parts, index: int, target: int) -> tuple[WasmCode, int]:
    """Return the code of the wrapper that the host calls for function `index`, and its number of locals.

    The wrapper loads the arguments and cycles from the exchange area, calls the WebAssembly function `target`, and
    stores the results and the remaining cycles there.
    """
    e = Emitter(parts, index)
    code, function = WasmCode(), e.function
    for at in range(function.parameters):
        code.i32(0)
        code.access(W.I64_LOAD, e.cell_at(at))
    code.i32(0)
    code.access(W.I64_LOAD, e.exchange + layout.LEFT)
    for first in [1] * parts.counted.depth + [0] * parts.counted.cells:
        code.i32(first)
    code.call(target)
    for at in range(function.results + 1):
        code.set(at)
    for at in range(function.results + 1):
        code.i32(0)
        code.get(at)
        place = e.exchange + layout.LEFT if at == 0 else e.cell_at(function.results - at)
        code.access(W.I64_STORE, place)
    return code, function.results + 1
