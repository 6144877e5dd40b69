"""Translates one function: its blocks and branches, its locals, globals and calls."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from quorate.execute.contract_wasm.to_bytecode import memory
from quorate.execute.contract_wasm.to_bytecode.arithmetic import ARITHMETIC
from quorate.execute.contract_wasm.to_bytecode.body import LOCAL_USES, OPENERS, DecodedBody
from quorate.execute.contract_wasm.to_bytecode.module import ValidModule, too_large
from quorate.execute.contract_wasm.to_bytecode.operands import GrowingCode
from quorate.execute.contract_wasm.to_bytecode.slot_allocation import slots_of
from quorate.language.opcodes import LOCALS_MAX

UNREACHABLE: Final = 0
"""The code of the ABORT that stands for `unreachable`."""


@dataclass
class _Block:
    """`height` is that of the stack below the block. `otherwise` is the label of an `else` that is still to come."""

    label: str
    height: int
    parameters: int
    results: int
    loops: bool = False
    otherwise: str | None = None
    targeted: bool = False

    @property
    def carried(self) -> int:
        return self.parameters if self.loops else self.results


class _Translation:
    """The loader refuses code that nothing leads to, so none is written while `alive` is False."""

    def __init__(self, module: ValidModule, layout: memory.MemoryPlaces, body: DecodedBody) -> None:
        self.module, self.layout, self.body = module, layout, body
        self.slots = slots_of(body)
        self.code = GrowingCode(max(self.slots.values(), default=-1) + 1)
        self.blocks = [_Block(self.code.label(), 0, 0, len(body.signature.results))]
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
        if name in ARITHMETIC:
            ARITHMETIC[name](self.code)
        elif name in memory.ACCESSES:
            memory.access(self.code, self.layout, name, operands[1])
        elif name in memory.USES_MEMORY:
            memory.whole_memory(self.code, self.layout, name)
        elif name in LOCAL_USES:
            self._local(name, operands[0])
        elif name in OPENERS:
            self._open(name, *operands)
        elif name.endswith(".const"):
            self.code.push_constant(operands[0], wide=name == "i64.const")
        elif name != "nop":
            getattr(self, "_" + name.replace(".", "_"))(*operands)

    def _local(self, name: str, local: int) -> None:
        code, slot, wide = self.code, self.slots[local], local in self.body.wide_locals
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
        if index in self.layout.globals:
            self.code.emit(f"PUSH {self.layout.globals[index]}", "LOAD u32")
            self.code.push()
        else:
            self.code.push_constant(int(self.module.globals[index]))

    def _global_set(self, index: int) -> None:
        self.code.take(1)
        self.code.emit(f"PUSH {self.layout.globals[index]}", "SWAP", "STORE u32")

    def _call(self, function: int) -> None:
        parameters, results = map(len, self.module.outline.functions[function])
        self.code.settle(parameters)
        self.code.take(parameters)
        self.code.emit(f"CALL {function_label(function)}")
        self.code.arrive(results)

    def _drop(self) -> None:
        self.code.take(1)
        self.code.emit("POP")

    def _select(self) -> None:
        code, first_stays = self.code, self.code.label()
        first, second, condition = code.take(3)
        code.jump_if(condition, first_stays, holds=True)
        code.emit("SWAP", f"{first_stays}:", "POP")
        code.push(min(first.low, second.low), max(first.high, second.high), wide=first.wide)

    def _unreachable(self) -> None:
        self.code.emit(f"PUSH {UNREACHABLE}", "ABORT")
        self.alive = False

    def _open(self, name: str, parameters: int, results: int) -> None:
        code, otherwise = self.code, None
        if name == "if":
            otherwise = code.label()
            code.jump_if(code.take(1)[0], otherwise, holds=False)
        code.settle(parameters)
        code.take(parameters)
        block = _Block(code.label(), len(code.stack), parameters, results, name == "loop", otherwise)
        self.blocks.append(block)
        if block.loops:
            code.emit(f"{block.label}:")
        code.arrive(parameters)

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
            code.settle(block.results)
        del code.stack[block.height :]
        for label in (block.otherwise, block.label if block.targeted and not block.loops else None):
            if label:
                code.emit(f"{label}:")
                self.alive = True
        if self.alive and self.blocks:
            code.arrive(block.results)

    def _target(self, depth: int) -> tuple[_Block, int]:
        """The block that a branch goes to, and how many cells lie between it and the values that the branch carries."""
        block = self.blocks[-1 - depth]
        self.code.settle(block.carried)
        block.targeted = True
        return block, len(self.code.stack) - block.carried - block.height

    def _br(self, depth: int) -> None:
        block, surplus = self._target(depth)
        if surplus:
            loads = self.code.spill(block.carried)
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
        # The branch has seen these values as they are, so a later conversion must come behind it.
        code.take(block.carried)
        code.arrive(block.carried)

    def _br_table(self, *depths: int) -> None:
        """A binary search among the runs of equal targets. The default is the last run."""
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


def function_label(function: int) -> str:
    return f"f{function}"


def function_lines(module: ValidModule, layout: memory.MemoryPlaces, function: int, body: DecodedBody) -> list[str]:
    """The assembly of a function. Raises NotProvable if it does not fit a frame."""
    code = _Translation(module, layout, body).run()
    if code.slots > LOCALS_MAX:
        raise too_large(f"locals in {module.name_of(function)}", LOCALS_MAX)
    parameters, results = map(len, body.signature)
    return [f".func {function_label(function)}/{parameters} -> {results} locals {code.slots}", *code.lines()]
