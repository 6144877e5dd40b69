"""Specializes the emitter of `language/translate` for WebAssembly contracts. The generated code counts no cycles,
because the engine's fuel does that, and it reports how a run ended in the `abi.ContractAnswer` record."""

from __future__ import annotations

from typing import NamedTuple

from quorate.execute.contract_wasm import abi
from quorate.language.opcodes import Trap
from quorate.language.state import KEY_BYTES_MAX
from quorate.language.translate.emission import Emitter, Parts, StopReason, number_of
from quorate.language.translate.layout import Locals, locals_of
from quorate.language.translate.operand_stack import ValueCell
from quorate.language.translate.storage import check_range
from quorate.language.translate.writer import I32, I64, TypeCodes, W, WasmCode


class Places(NamedTuple):
    """The address of the `abi.ContractAnswer`, and the function indexes of the imports and of the EMIT helper."""

    answer: int
    imports: dict[str, int]
    emit: int


def write_end(code: WasmCode, answer: int, end: int) -> None:
    """Write code that stores `end` in the `abi.ContractAnswer` at address `answer` and ends the run."""
    code.i32(0)
    code.i32(end)
    code.access(W.I32_STORE, answer + abi.END_AT)
    code.raw(W.UNREACHABLE)


class ContractEmitter(Emitter):
    """Writes one function of the contract."""

    def __init__(self, parts: Parts, index: int, places: Places, outer: ContractEmitter | None = None) -> None:
        self.places = places
        super().__init__(parts, index, outer)

    def own_locals(self) -> Locals:
        return locals_of(self.function, self.parts.counted, metered=False)

    def signature(self) -> TypeCodes:
        counts = (I32,) * (self.parts.counted.depth + self.parts.counted.cells)
        return TypeCodes((I64,) * self.function.parameters + counts, (I64,) * self.function.results)

    def pay(self, cost: int) -> None:
        pass

    def hand_over_cycles(self) -> None:
        pass

    def take_back_cycles(self) -> None:
        pass

    def cell_at(self, index: int) -> int:
        """Return the address of ABORT's error code, the only cell (64-bit stack value) that is passed to the host."""
        assert index == 0
        return self.places.answer + abi.CODE_AT

    def stop(self, stop: StopReason, trap: Trap = Trap.NONE) -> None:
        write_end(self.code, self.places.answer, abi.DONE if stop is StopReason.HALT else int(trap))

    def check_span(self, address: ValueCell, size: ValueCell, or_removes: bool = False) -> None:
        """Write code that traps unless `size` bytes from `address` are inside the contract's memory. With `or_removes`,
        a size of -1 is allowed too: it removes a state entry."""
        memory_max, number = self.binary.max_memory, number_of(size)
        if number is not None and 0 <= number <= memory_max:
            check_range(self, address, number)
        elif number != -1 or not or_removes:
            self.write(size, memory_max, W.I64_GT_U, address, memory_max, size, W.I64_SUB, W.I64_GT_U, W.I32_OR)
            if or_removes:
                self.write(size, -1, W.I64_NE, W.I32_AND)
            self.trap_if(Trap.MEMORY_RANGE)

    def check_key(self, address: ValueCell, size: ValueCell) -> None:
        number = number_of(size)
        if number is None or not 0 <= number <= KEY_BYTES_MAX:
            self.write(size, KEY_BYTES_MAX, W.I64_GT_U)
            self.trap_if(Trap.KEY_SIZE)
        self.check_span(address, size)

    def ask(self, name: str, *operands: ValueCell) -> None:
        """Write a call of the import `name`. All operands are addresses or sizes."""
        for operand in operands:
            self.write(operand, W.I32_WRAP_I64)
        self.code.call(self.places.imports[name])
