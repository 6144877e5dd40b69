"""Translates one WebAssembly function to bytecode assembly: its blocks, branches, locals, globals and calls."""

from __future__ import annotations

import heapq
from bisect import bisect_right
from dataclasses import dataclass
from typing import Final

from quorate.execute.contract_wasm.to_bytecode import memory
from quorate.execute.contract_wasm.to_bytecode.arithmetic import ARITHMETIC
from quorate.execute.contract_wasm.to_bytecode.body import LOCAL_USES, OPENERS, DecodedBody
from quorate.execute.contract_wasm.to_bytecode.module import ValidModule, printable, too_large
from quorate.execute.contract_wasm.to_bytecode.operands import STOP, GrowingCode
from quorate.execute.contract_wasm.to_bytecode.wide_arithmetic import WIDE_ARITHMETIC
from quorate.execute.wasm.sections import FunctionType
from quorate.language.binary import RESULTS_MAX
from quorate.language.opcodes import LOCALS_MAX

UNREACHABLE: Final = 0
"""The ABORT code that represents `unreachable`."""
ROOM_CELLS: Final = 768
"""The stack cells that the frames of all callers may use together. An extra argument tells a function what is left.

The bytecode machine traps beyond 1,024 cells or 64 frames. That trap could be proved although WebAssembly has no such
trap, so the run must *stop* first: it enters an endless loop, which has no proof. The other 256 cells and 5 frames are
for the entry, the innermost function and two helpers.
"""
_FRAME_CELLS_MIN: Final = 13  # each caller is charged at least this, which limits the number of frames
_FRAME_CELLS_MAX: Final = 192
_CONTROL: Final = ("else", "end", "br", "br_if", "br_table", "return", "unreachable", "call", "call_indirect")
_METHODS: Final = frozenset((*_CONTROL, "drop", "select", "global.get", "global.set", "data.drop"))

_ENTRY = -1  # the position before the first instruction


@dataclass
class _Block:
    """An open block. `height` is the stack height below it, and `otherwise` the label of its pending `else`."""

    label: str
    height: int
    parameters: tuple[str, ...]
    results: tuple[str, ...]
    loops: bool = False  # whether it is a `loop`
    otherwise: str | None = None
    targeted: bool = False  # whether a branch to it has been seen

    @property
    def carried(self) -> tuple[str, ...]:
        return self.parameters if self.loops else self.results


class _Translation:
    """Translates one body. The loader refuses unreachable code, so nothing is emitted while `alive` is False."""

    def __init__(self, module: ValidModule, layout: memory.MemoryPlaces, body: DecodedBody, counts_room: bool) -> None:
        self.module, self.layout, self.body = module, layout, body
        self.slots = slots_of(body)
        self.parameters = len(body.signature.params)
        self.push_room: tuple[str, ...] = ()
        if counts_room:
            self.slots = {local: slot + (slot >= self.parameters) for local, slot in self.slots.items()}
            self.push_room = (f"LOAD local {self.parameters}",)
            self.parameters += 1
        self.code = GrowingCode(max(self.parameters, max(self.slots.values(), default=-1) + 1))
        self.blocks = [_Block(self.code.label(), 0, (), body.signature.results)]
        self.calls = False
        self.alive = True

    def run(self) -> GrowingCode:
        skipped = 0
        for name, operands in self.body.instructions:
            if self.alive or (name in ("else", "end") and not skipped):
                self._instruction(name, operands)
            else:
                skipped += (name in OPENERS) - (name == "end")
        if self.alive:
            self.code.emit("RET")
        return self.code

    def _instruction(self, name: str, operands: tuple[int, ...]) -> None:
        if name in LOCAL_USES:
            self._local(name, operands[0])
        elif name in ("i32.const", "i64.const"):
            self.code.push_constant(operands[0], wide=name == "i64.const")
        elif name in ARITHMETIC:
            ARITHMETIC[name](self.code)
        elif name in WIDE_ARITHMETIC:
            WIDE_ARITHMETIC[name](self.code)
        elif name in memory.USES_MEMORY:
            self._memory(name, operands)
        elif name in OPENERS:
            self._open(name, self.body.block_types[operands[0]])
        elif name in _METHODS:
            getattr(self, "_" + name.replace(".", "_"))(*operands)
        elif name != "nop":
            self._stop(name)

    def _stop(self, reason: str) -> None:
        self.code.emit(STOP + reason)
        self.alive = False

    def _memory(self, name: str, operands: tuple[int, ...]) -> None:
        if self.module.imported_memory:
            self._stop(f"{name} of the import {printable(self.module.imported_memory)}")
        elif name in memory.ACCESSES:
            memory.access(self.code, self.layout, name, operands[1])
        elif name == "memory.size":
            memory.size(self.code, self.layout)
        elif name != "memory.grow":
            memory.bulk(self.code, self.layout, name, operands[0])
        elif self.layout.grows:
            memory.grow(self.code, self.layout)
        else:
            self._stop(name)

    def _data_drop(self, segment: int) -> None:
        if segment in self.layout.segments:
            self.code.emit(f"PUSH {self.layout.segments[segment]}", "PUSH 0", "STORE i64")

    def _local(self, name: str, local: int) -> None:
        code, slot, wide = self.code, self.slots[local], self.body.local_types[local] != "i32"
        if name == "local.get":
            code.emit(f"LOAD local {slot}")
            code.push(wide=wide)
            return
        (value,) = code.take(1)
        value.unsigned()
        if name == "local.set":
            code.emit(f"STORE local {slot}")
        else:
            code.emit("DUP", f"STORE local {slot}")
            code.push(value.low, value.high, wide=wide)

    def _global_get(self, index: int) -> None:
        kind, _, value = self.module.globals[index]
        if value is None:
            self._stop(f"global.get of a global ({kind}) without a constant integer")
        elif index in self.layout.globals:
            self.code.emit(f"PUSH {self.layout.globals[index]}", f"LOAD {_mode_of(kind)}")
            self.code.push(wide=kind == "i64")
        else:
            self.code.push_constant(value, wide=kind == "i64")

    def _global_set(self, index: int) -> None:
        kind, _, value = self.module.globals[index]
        if value is None:
            self._stop(f"global.set of a global ({kind}) without a constant integer")
            return
        self.code.take(1)
        self.code.emit(f"PUSH {self.layout.globals[index]}", "SWAP", f"STORE {_mode_of(kind)}")

    def _call(self, function: int) -> None:
        self._invoke(function_label(function), self.module.outline.functions[function])

    def _call_indirect(self, kind: int, table: int) -> None:
        parameters, results = self.module.types[kind]
        self._invoke(f"t{table}_{kind}", FunctionType((*parameters, "i32"), results))

    def _invoke(self, label: str, signature: FunctionType) -> None:
        self.code.settle(len(signature.params))
        self.code.take(len(signature.params))
        self.code.emit(*self.push_room, f"CALL {label}")
        self.code.arrive(signature.results)
        self.calls = True

    def _drop(self) -> None:
        self.code.take(1)
        self.code.emit("POP")

    def _select(self) -> None:
        code, first_stays = self.code, self.code.label()
        first, second, condition = code.take(3)
        code.jump_if(condition, first_stays, holds=True)
        code.emit("SWAP", f"{first_stays}:", "POP")
        code.push(min(first.low, second.low), max(first.high, second.high), wide=first.wide)

    def _unreachable(self, abort_code: int = UNREACHABLE) -> None:
        self.code.emit(f"PUSH {abort_code}", "ABORT")
        self.alive = False

    def _open(self, name: str, signature: FunctionType) -> None:
        code, otherwise = self.code, None
        parameters, results = signature
        if name == "if":
            otherwise = code.label()
            code.jump_if(code.take(1)[0], otherwise, holds=False)
        code.settle(len(parameters))
        code.take(len(parameters))
        block = _Block(code.label(), len(code.stack), parameters, results, name == "loop", otherwise)
        self.blocks.append(block)
        if block.loops:
            code.emit(f"{block.label}:")
        code.arrive(parameters)
        if name == "try_table":
            self._stop(name)

    def _else(self) -> None:
        block = self.blocks[-1]
        if self.alive:
            self._br(0)
        del self.code.stack[block.height :]
        self.code.emit(f"{block.otherwise}:")
        self.code.arrive(block.parameters)
        block.otherwise, self.alive = None, True

    def _end(self) -> None:
        code, block = self.code, self.blocks.pop()
        if self.alive:
            code.settle(len(block.results))
        del code.stack[block.height :]
        for label in (block.otherwise, block.label if block.targeted and not block.loops else None):
            if label:
                code.emit(f"{label}:")
                self.alive = True
        if self.alive and self.blocks:
            code.arrive(block.results)

    def _target(self, depth: int) -> tuple[_Block, int]:
        """Return a branch's target block, and the number of cells to discard below the values that it carries."""
        block = self.blocks[-1 - depth]
        self.code.settle(len(block.carried))
        block.targeted = True
        return block, len(self.code.stack) - len(block.carried) - block.height

    def _br(self, depth: int) -> None:
        block, surplus = self._target(depth)
        if surplus:
            loads = self.code.spill(len(block.carried))
            self.code.emit(*["POP"] * surplus, *loads)
        self.code.emit(f"JMP {block.label}")
        self.alive = False

    def _return(self) -> None:
        self._br(len(self.blocks) - 1)

    def _br_if(self, depth: int) -> None:
        code = self.code
        (condition,) = code.take(1)
        block, surplus = self._target(depth)
        if surplus:
            stay = code.label()
            code.jump_if(condition, stay, holds=False)
            self._br(depth)
            code.emit(f"{stay}:")
            self.alive = True
        else:
            code.jump_if(condition, block.label, holds=True)
        # The branch uses these values in their current form, so later conversions must be inserted after it.
        code.take(len(block.carried))
        code.arrive(block.carried)

    def _br_table(self, *depths: int) -> None:
        """Emit a binary search over the ranges of consecutive equal targets. The default is in the last range."""
        code = self.code
        code.take(1)[0].unsigned()
        (load,) = code.spill(1)
        runs = [(index, depth) for index, depth in enumerate(depths) if index == 0 or depth != depths[index - 1]]

        def search(first: int, end: int) -> None:
            if end - first == 1:
                self._br(runs[first][1])
                return
            middle, upper = (first + end) // 2, code.label()
            code.emit(load, f"PUSH {runs[middle][0]}", "GTE", f"JNZ {upper}")
            search(first, middle)
            code.emit(f"{upper}:")
            search(middle, end)

        search(0, len(runs))


def _mode_of(kind: str) -> str:
    return "i64" if kind == "i64" else "u32"


def function_label(function: int) -> str:
    return f"f{function}"


def function_lines(
    module: ValidModule, layout: memory.MemoryPlaces, label: str, body: DecodedBody, *, counts_room: bool
) -> list[str]:
    """Return the assembly of a function. Raise NotProvable if it does not fit a stack frame.

    With `counts_room`, the function takes and passes on the extra argument that `ROOM_CELLS` describes.
    """
    results = len(body.signature.results)
    if results > RESULTS_MAX:
        raise too_large("results of a function", RESULTS_MAX)
    translation = _Translation(module, layout, body, counts_room)
    code = translation.run()
    if code.slots > LOCALS_MAX:
        raise too_large("locals in one function", LOCALS_MAX)
    lines = [f".func {label}/{translation.parameters} -> {results} locals {code.slots}"]
    frame_cells = code.slots + code.highest
    if counts_room and frame_cells > _FRAME_CELLS_MAX:
        raise too_large("locals and operands in one function", _FRAME_CELLS_MAX)
    if counts_room and translation.calls:
        lines += [*translation.push_room, f"PUSH {max(frame_cells, _FRAME_CELLS_MIN)}", "SUB"]
        lines += ["DUP", f"STORE local {translation.parameters - 1}", "PUSH 0", "GTE", "JNZ has_room"]
        lines += [f"{STOP}a call that is nested too deeply", "has_room:"]
    return lines + code.lines()


# Slot allocation: locals whose live ranges do not overlap share a slot. Unoptimised code has hundreds of locals, but a
# frame has only 128 slots, and each slot adds a row to the proof at every call.


@dataclass
class _Span:
    """The range of instruction positions of a block, a loop, or one arm of an `if`."""

    start: int
    end: int = 0


def _uses(body: DecodedBody) -> dict[int, list[tuple[int, _Span, _Span | None]]]:
    """Return each local's uses as (position, innermost block, outermost enclosing loop). After a local's first use,
    only loops that began later than that use count."""
    uses: dict[int, list[tuple[int, _Span, _Span | None]]] = {}
    blocks, loops = [_Span(_ENTRY)], list[_Span]()
    for at, (name, operands) in enumerate(body.instructions):
        if name in ("end", "else"):
            blocks[-1].end = at
            if blocks.pop() is (loops[-1] if loops else None):
                loops.pop()
        if name in OPENERS or name == "else":
            blocks.append(_Span(at))
        if name == "loop":
            loops.append(blocks[-1])
        if name in LOCAL_USES:
            earlier = uses.setdefault(operands[0], [])
            later = bisect_right(loops, earlier[0][0], key=lambda loop: loop.start) if earlier else 0
            earlier.append((at, blocks[-1], loops[later] if later < len(loops) else None))
    return uses


def _live_ranges(body: DecodedBody) -> list[tuple[int, int, int]]:
    """Return the live range of each local as (first position, local, last position), sorted by first position."""
    parameters = len(body.signature.params)
    lives = dict.fromkeys(range(parameters), (_ENTRY, _ENTRY))
    for local, uses in _uses(body).items():
        (first, block, _), last = uses[0], uses[-1][0]
        # If the first use is a write and its block contains all other uses, that write precedes them on every path.
        written_first = local >= parameters and body.instructions[first].name != "local.get" and last < block.end
        loops = [loop for _, _, loop in (uses[1:] if written_first else uses) if loop]
        lives[local] = (first if written_first else _ENTRY, max([last, *(loop.end for loop in loops)]))
    return sorted((first, local, last) for local, (first, last) in lives.items())


def slots_of(body: DecodedBody) -> dict[int, int]:
    """Return the slot of each parameter and used local. A local that may be read unwritten gets a zeroed slot."""
    slots: dict[int, int] = {}
    taken: list[tuple[int, int]] = []
    free: list[int] = []
    for first, local, last in _live_ranges(body):
        while taken and taken[0][0] < first:
            heapq.heappush(free, heapq.heappop(taken)[1])
        slots[local] = heapq.heappop(free) if free else len(taken)
        heapq.heappush(taken, (last, slots[local]))
    return slots
