"""Builds the assembly of one function, and tracks the range of values of each 64-bit cell on its operand stack.

An i64 is a whole cell. For an i32 only the low 32 bits count. With the known bounds, a mask is applied only where the
high bits would matter, and no ADD or MUL can overflow. Between blocks, in locals and across calls an i32 is unsigned.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from quorate.execute.contract_wasm.to_bytecode.module import too_large
from quorate.language.opcodes import CELL_MAX, CELL_MIN
from quorate.language.verify import HEIGHT_MAX

SIGN: Final = 1 << 31
MASK: Final = (1 << 32) - 1
CODE_BYTES_MAX: Final = 65_535
TO_SIGNED: Final = (f"PUSH {SIGN}", "XOR", f"PUSH {SIGN}", "SUB")
"""The code that converts an unsigned i32 to a signed one."""
STOP: Final = "STOP "
"""The prefix of a placeholder line, followed by the name of the untranslatable feature. It becomes an endless loop."""
LINES_MAX: Final = 1 << 19
"""Bounds the work on one function of a hostile module."""


@dataclass
class BoundedCell:
    """A stack cell with bounds on its value. `lines` is the code position right after the cell was pushed (for a
    constant, the PUSH itself). Conversions are inserted there, so no cell has to be fetched from lower in the stack."""

    lines: list[str]
    low: int
    high: int
    constant: bool = False
    wide: bool = False
    """Whether all 64 bits count, as for an i64."""

    def within(self, low: int, high: int) -> bool:
        return low <= self.low and self.high <= high

    def replace(self, value: int) -> None:
        """Change the value of a constant."""
        self.lines[:] = [f"PUSH {value}"]
        self.low = self.high = value

    def convert(self, low: int, high: int, *lines: str) -> None:
        self.lines += lines
        self.low, self.high = low, high

    def keep_bits(self, mask: int) -> None:
        if self.constant:
            self.replace(self.low & mask)
        elif not self.within(0, mask):
            self.convert(0, mask, f"PUSH {mask}", "AND")

    def add(self, number: int) -> None:
        if self.constant:
            self.replace(self.low + number)
        elif number:
            self.convert(self.low + number, self.high + number, f"PUSH {number}", "ADD")

    def unsigned(self) -> None:
        if not self.wide:
            self.keep_bits(MASK)

    def biased(self, bits: int = 32) -> None:
        """Convert to the signed value of the low `bits` plus half their range, which preserves the signed order."""
        sign = 1 << (bits - 1)
        if self.within(-sign, sign - 1):
            self.add(sign)
            return
        self.keep_bits(2 * sign - 1)
        if self.constant:
            self.replace(self.low ^ sign)
        else:
            self.convert(0, 2 * sign - 1, f"PUSH {sign}", "XOR")

    def signed(self, bits: int = 32) -> None:
        sign = 1 << (bits - 1)
        if not self.within(-sign, sign - 1):
            self.biased(bits)
            self.add(-sign)

    def testable(self) -> None:
        """Convert the cell so that it is zero exactly if the i32 is zero."""
        if not self.within(-MASK, MASK):
            self.unsigned()


class GrowingCode:
    """The assembly so far, and the operand stack after its last line. Local slots from `scratch` on are temporaries."""

    def __init__(self, scratch: int) -> None:
        self.parts: list[list[str]] = []
        self.stack: list[BoundedCell] = []
        self.scratch = self.slots = scratch
        self.highest = 0
        self._labels = self._size = 0

    def emit(self, *lines: str) -> None:
        self._size += len(lines)
        if self._size > LINES_MAX:
            raise too_large("bytes of code", CODE_BYTES_MAX)
        self.parts.append(list(lines))

    def label(self) -> str:
        self._labels += 1
        return f"l{self._labels}"

    def push(self, low: int = 0, high: int = MASK, *, wide: bool = False) -> BoundedCell:
        """Record that the last line has pushed a cell with these bounds."""
        if len(self.stack) == HEIGHT_MAX:
            raise too_large("operands at once", HEIGHT_MAX)
        self.parts.append([])
        self.stack.append(BoundedCell(self.parts[-1], *((CELL_MIN, CELL_MAX) if wide else (low, high)), wide=wide))
        self.highest = max(self.highest, len(self.stack))
        return self.stack[-1]

    def push_constant(self, value: int, *, wide: bool = False) -> None:
        operand = self.push(wide=wide)
        operand.constant = True
        operand.replace(value)

    def take(self, count: int) -> list[BoundedCell]:
        taken = self.stack[len(self.stack) - count :]
        del self.stack[len(self.stack) - count :]
        return taken

    def settle(self, count: int) -> None:
        """Convert the top `count` operands to unsigned."""
        for operand in self.stack[len(self.stack) - count :]:
            operand.unsigned()

    def spill(self, count: int) -> list[str]:
        """Move the top `count` cells to scratch slots, and return the lines that load them again."""
        self.slots = max(self.slots, self.scratch + count)
        self.emit(*(f"STORE local {self.scratch + place}" for place in reversed(range(count))))
        return [f"LOAD local {self.scratch + place}" for place in range(count)]

    def arrive(self, kinds: Sequence[str]) -> None:
        """Record unsigned cells that are already on the stack. Reload them, so that each can be converted in place."""
        loads = self.spill(len(kinds) - 1) if len(kinds) > 1 else []
        for place, kind in enumerate(kinds):
            if place:
                self.emit(loads[place - 1])
            self.push(wide=kind != "i32")

    def unless(self, test: Sequence[str], *lines: str) -> None:
        """Emit `lines` so that they run only if `test` leaves zero."""
        passed = self.label()
        self.emit(*test, f"JNZ {passed}", *lines, f"{passed}:")

    def jump_if(self, condition: BoundedCell, label: str, *, holds: bool) -> None:
        """Emit a jump for when the condition's truth equals `holds`. A preceding zero test is merged into it."""
        condition.testable()
        if self.parts[-1] is condition.lines and not condition.lines and self.parts[-2] == ["PUSH 0", "EQ"]:
            self.parts[-2].clear()
            holds = not holds
        self.emit(f"{'JNZ' if holds else 'JZ'} {label}")

    def lines(self) -> list[str]:
        return [line for part in self.parts for line in part]
