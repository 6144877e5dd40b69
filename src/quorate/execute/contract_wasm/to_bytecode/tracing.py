"""Runs assembly in the reference interpreter before it is linked, so that the size of the module does not matter."""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from typing import Final

from quorate.execute.contract_wasm.to_bytecode.entry import ENTRY
from quorate.execute.contract_wasm.to_bytecode.library import FunctionLibrary
from quorate.execute.contract_wasm.to_bytecode.linking import is_label
from quorate.execute.contract_wasm.to_bytecode.memory import WORD_BYTES
from quorate.execute.contract_wasm.to_bytecode.operands import STOP
from quorate.language.arguments import place_arguments
from quorate.language.assembler import parse_mode
from quorate.language.binary import Binary, Function
from quorate.language.decoding import Instruction
from quorate.language.host import Argument, Context, Trapped
from quorate.language.journal import RunJournal
from quorate.language.machine import Machine, StackFrame
from quorate.language.opcodes import ID_BYTES, JUMPS, Mode, Op, Trap
from quorate.language.reference import INSTRUCTIONS
from quorate.language.verify import VerifiedContract

NO_CONTEXT: Final = Context(bytes(ID_BYTES), bytes(ID_BYTES))
_HEADER: Final = re.compile(r"\.func \w+(?:/(\d+)|\(.*\)) -> (\d+)(?: locals (\d+))?")


class TracedCall:
    """One run, within the contract's cycles. `lines_of` returns the assembly for a label, or None if it is missing.

    Attributes:
        stop: A description of the untranslatable code that ended the run, if any, and of its location.
        words: The addresses of the words of memory that the run has read.
        is_endless: Whether the run used up its cycles.
    """

    def __init__(
        self, library: FunctionLibrary, lines_of: Callable[[str], list[str] | None], arguments: Sequence[Argument]
    ) -> None:
        self.stop: str | None = None
        self.words: set[int] = set()
        self.is_endless = False
        self._library = library
        self._lines_of = lines_of
        self._lines: list[str] = []
        self._functions: dict[str, Function] = {}
        self._targets: dict[tuple[int, str], int] = {}
        self._code: dict[int, Instruction] = {}
        memory = library.image.ljust(library.layout.total_bytes, b"\0")
        cells, data = place_arguments(arguments, library.arguments_at, len(memory))
        for at, content in data:
            memory[at : at + len(content)] = content
        contract = VerifiedContract(b"", Binary(len(memory), library.cycles_max, 0, (), (), b""), self._code, {})
        self._machine = Machine(contract, memory, RunJournal(None, NO_CONTEXT, 0), library.cycles_max)
        entry = self._load(ENTRY)
        assert entry is not None
        self._machine.enter(StackFrame(entry._replace(parameters=len(cells)), cells, 0, 0))
        try:
            while not self._machine.ended and self.stop is None:
                self._step()
        except Trapped as end:
            self.is_endless = end.trap is Trap.OUT_OF_CYCLES

    def executed_functions(self) -> dict[str, list[str]]:
        """Return the assembly of each function that ran, with a stop in place of each instruction that did not."""
        functions = {}
        for label, function in self._functions.items():
            header, *lines = self._lines_of(label) or []
            functions[label] = [header]
            for at, line in enumerate(lines, function.start):
                functions[label].append(line if at in self._code or is_label(line) else f"{STOP}other code")
        return functions

    def _load(self, label: str) -> Function | None:
        if label not in self._functions:
            lines = self._lines_of(label)
            if lines is None:
                return None
            header = _HEADER.fullmatch(lines[0])
            assert header is not None
            parameters, results, slots = (int(number or 0) for number in header.groups())
            start = len(self._lines)
            self._functions[label] = Function(start, parameters, results, max(parameters, slots), 0)
            self._lines += lines[1:]
            self._targets.update({(start, line[:-1]): at for at, line in enumerate(lines[1:], start) if is_label(line)})
        return self._functions[label]

    def _decode(self, at: int) -> Instruction:
        word, _, operand = self._lines[at].partition(" ")
        op = Op[word]
        immediate = 0
        if op is Op.PUSH:
            immediate = int(operand)
        elif op in JUMPS:
            immediate = self._targets[self._machine.frame.function.start, operand]
        elif op in (Op.LOAD, Op.STORE):
            immediate = parse_mode(operand.split())
        return Instruction(at, op, immediate, at + 1)

    def _step(self) -> None:
        machine = self._machine
        if machine.pc not in self._code:
            while is_label(self._lines[machine.pc]):
                machine.pc += 1
            if self._lines[machine.pc].startswith(STOP):
                self._stop_at(self._lines[machine.pc].removeprefix(STOP))
                return
            if machine.pc not in self._code:
                self._code[machine.pc] = self._decode(machine.pc)
        instruction = machine.fetch()
        if instruction.op is Op.CALL:
            self._call(self._lines[machine.pc].removeprefix("CALL "))
            return
        if instruction.op is Op.LOAD and instruction.immediate <= Mode.I64:
            first = machine.frame.stack[-1]
            last = first + (1 << instruction.immediate) - 1
            self.words.update((first - first % WORD_BYTES, last - last % WORD_BYTES))
        INSTRUCTIONS[instruction.op](machine)

    def _call(self, label: str) -> None:
        function = self._load(label)
        if function is None:
            self._stop_at(self._library.missing[label])
            return
        self._machine.charge(Op.CALL)
        self._machine.call(function)

    def _stop_at(self, what: str) -> None:
        """Set `stop`, naming the innermost function of the user's module and not one of the added routines."""
        labels = {function.start: label for label, function in self._functions.items()}
        names = (self._library.name_of(labels[frame.function.start]) for frame in reversed(self._machine.frames))
        name = next(filter(None, names), None)
        self.stop = f"{what} in {name}" if name else what
