"""Collects the instructions of a function during compilation, with labels, symbolic addresses and source lines.

Unreachable code is dropped immediately, because the verifier rejects it.
"""

from __future__ import annotations

from typing import NamedTuple

from quorate.language.compiler.value_types import Kind
from quorate.language.opcodes import ENDS, Mode, Op


class Symbol(NamedTuple):
    """A memory address that is not known until the contract is linked."""

    name: str
    offset: int = 0


Operand = int | str | Symbol


class Item(NamedTuple):
    """An instruction, or the position of a label if `op` is None. The operand is a label for a jump, a function's key
    for CALL, and the mode byte for LOAD and STORE."""

    op: Op | None
    operand: Operand
    line: int


JUMP_OPS = frozenset({Op.JMP, Op.JZ, Op.JNZ})


class EmittedCode:
    """The instructions emitted so far. `alive` is False if the next instruction would be unreachable."""

    def __init__(self) -> None:
        self.items: list[Item] = []
        self.line = 0
        self.alive = True
        self._labels = 0
        self._targets: set[int] = set()

    def label(self) -> int:
        self._labels += 1
        return self._labels

    def op(self, op: Op, operand: Operand = 0) -> None:
        if self.alive:
            self.items.append(Item(op, operand, self.line))
            self.alive = op not in ENDS

    def ops(self, *ops: Op) -> None:
        for op in ops:
            self.op(op)

    def push(self, value: int | Symbol) -> None:
        self.op(Op.PUSH, value)

    def jump(self, op: Op, label: int) -> None:
        if self.alive:
            self._targets.add(label)
        self.op(op, label)

    def mark(self, label: int) -> bool:
        """Place `label` at the current position, and return whether that position is reachable."""
        self.alive = self.alive or label in self._targets
        if self.alive:
            self.items.append(Item(None, label, self.line))
        return self.alive

    def load(self, slot: int, kind: Kind = Kind.INT) -> None:
        for cell in range(kind.cells):
            self.op(Op.LOAD, Mode.LOCAL + slot + cell)

    def store(self, slot: int, kind: Kind = Kind.INT) -> None:
        for cell in reversed(range(kind.cells)):
            self.op(Op.STORE, Mode.LOCAL + slot + cell)

    def pop(self, cells: int) -> None:
        for _ in range(cells):
            self.op(Op.POP)
