"""Models the operand stack during translation: each cell is a constant or a WebAssembly local.

Rearranging cells emits no code. A computed value gets a temporary local, which is reused once no cell refers to it. The
kinds of cells are dataclasses, because as tuples the constant 3 would equal local 3.
"""

from __future__ import annotations

from dataclasses import dataclass

from quorate.language.translate.layout import Locals
from quorate.language.translate.writer import W, WasmCode


@dataclass(frozen=True, slots=True)
class ConstantCell:
    value: int


@dataclass(frozen=True, slots=True)
class Local:
    number: int


@dataclass(frozen=True, slots=True)
class Comparison:
    """A deferred comparison, whose result only the next instruction, a jump, uses."""

    instruction: W
    a: ConstantCell | Local
    b: ConstantCell | Local


ValueCell = ConstantCell | Local
StackCell = ValueCell | Comparison


class Numbers:
    """Allocates the numbers of WebAssembly locals. `end` is the first unused number."""

    def __init__(self, end: int) -> None:
        self.end = end

    def take(self, count: int) -> int:
        """Allocate `count` consecutive locals, and return the first."""
        self.end += count
        return self.end - count


class Operands:
    """The operand stack within one basic block. Popped cells keep their locals until `settle` is called."""

    def __init__(self, code: WasmCode, names: Locals, numbers: Numbers) -> None:
        self.code, self.names, self.numbers = code, names, numbers
        self.cells: list[StackCell] = []
        self._uses: dict[int, int] = {}
        """The reference count of each temporary local."""
        self._free: list[int] = []
        self._taken: list[StackCell] = []

    def begin(self, height: int) -> None:
        """Reset the stack for the start of a block, where each position has its own fixed local."""
        self.cells = [Local(self.names.cell(at)) for at in range(height)]

    def push(self, cell: StackCell) -> None:
        self.cells.append(cell)
        if isinstance(cell, Local) and cell.number in self._uses:
            self._uses[cell.number] += 1

    def take(self) -> ValueCell:
        cell = self.cells.pop()
        assert not isinstance(cell, Comparison)
        self._taken.append(cell)
        return cell

    def take_flag(self) -> StackCell:
        """Pop the top cell, which unlike in `take` may be a deferred comparison."""
        cell = self.cells.pop()
        self._taken.append(cell)
        return cell

    def settle(self) -> None:
        """Free the temporary locals of popped cells that no other cell refers to. Call this after each instruction."""
        for cell in self._taken:
            if isinstance(cell, Local) and cell.number in self._uses:
                self._uses[cell.number] -= 1
                if not self._uses[cell.number]:
                    self._free.append(cell.number)
        self._taken.clear()

    def store(self) -> Local:
        """Move the value on the WebAssembly stack to a temporary local, and push that as the top cell."""
        result = self.keep()
        self.push(result)
        return result

    def keep(self) -> Local:
        """Move the value on the WebAssembly stack to a free temporary local, and return that local."""
        if not self._free:
            self._free.append(self.numbers.take(1))
        result = Local(self._free.pop())
        self._uses[result.number] = 0
        self.code.set(result.number)
        return result

    def write(self, value: ValueCell) -> None:
        """Emit code that puts `value` on the WebAssembly stack."""
        if isinstance(value, ConstantCell):
            self.code.i64(value.value)
        else:
            self.code.get(value.number)

    def release(self, local: int) -> None:
        """Copy `local` to a temporary for the cells that refer to it, because it is about to be overwritten."""
        holding = [at for at, cell in enumerate(self.cells) if cell == Local(local)]
        if not holding:
            return
        self.code.get(local)
        copy = self.keep()
        for at in holding:
            self.cells[at] = copy
        self._uses[copy.number] = len(holding)

    def place(self) -> None:
        """Move every cell to the fixed local of its position, where the next block expects it."""
        moved = [(at, cell) for at, cell in enumerate(self.cells) if cell != Local(self.names.cell(at))]
        for _, cell in moved:
            assert not isinstance(cell, Comparison)
            self.write(cell)
        for at, _ in reversed(moved):
            self.code.set(self.names.cell(at))
        self.drop()

    def drop(self) -> None:
        """Discard all cells at the end of a block."""
        self._taken += self.cells
        self.cells = []
        self.settle()
