"""Sections 3 and 4 of stark-machine.md: program and statement become a setup."""

from __future__ import annotations

from itertools import pairwise
from typing import Final

import numpy as np
from blake3 import blake3
from tests.support.stark.second.commitment import elements_of, start_of
from tests.support.stark.second.field import Array, Invalid, P, require
from tests.support.stark.second.instructions import ABORTED, FIRST, LEAVING, OK, lower_block
from tests.support.stark.second.steps import LINK, NOWHERE, POWER, Constant, End, Label, Step, T, Target, nothing
from tests.support.stark.second.tables import Placed, Setup, tables_of_the_machine

from quorate.errors import BadContract
from quorate.language.binary import Export
from quorate.language.decoding import Instruction
from quorate.language.verify import VerifiedContract, load
from quorate.model.contracts.stark import StarkArgument, StarkStatement

_MEMORY: Final = 4096
_STEPS_MAX: Final = 2**18
_SHARE_OF_THE_CLASS: Final = {
    "cpu": 1, "sums": 2, "orders": 2, "products": 4, "bits": 4, "access": 4, "memory": 2, "hash": 16
}  # fmt: skip


def _written(address: int, data: bytes) -> list[Step]:
    cells = (int.from_bytes(data[at : at + 8], "little") for at in range(0, len(data), 8))
    return [Step(_MEMORY + address // 8 + index, "=", Constant(cell)) for index, cell in enumerate(cells) if cell]


def _secrets(hidden: list[tuple[StarkArgument, int]]) -> list[Step]:
    """Each hidden argument comes with its first slot."""
    slots, masks = [400, 401, 402, 403], []
    for argument, first in sorted(hidden, key=lambda one: one[0].name.encode()):
        slots += range(first, first + (argument.size + 7) // 8)
        if argument.size % 8:
            masks.append(Step(slots[-1], "and", Constant(256 ** (argument.size % 8) - 1)))
    last = len(slots) - 1
    return [Step(slot, "secret", Constant(0), unit=(6, i, i == last, 0, 0)) for i, slot in enumerate(slots)] + masks


def _arguments(contract: VerifiedContract, arguments: tuple[StarkArgument, ...]) -> list[Step]:
    steps, hidden = [], []
    slot, address = 0, contract.binary.reserved
    for argument in arguments:
        if argument.kind == "int":
            if argument.value is None:
                hidden.append((argument, slot))
            else:
                steps.append(Step(slot, "=", Constant(int.from_bytes(argument.value, "little"))))
            slot += 1
            continue
        require(address + argument.size <= contract.binary.max_memory, "arguments", "they do not fit")
        steps += [Step(slot, "=", Constant(address)), Step(slot + 1, "=", Constant(argument.size))]
        if argument.value is None:
            hidden.append((argument, _MEMORY + address // 8))
        else:
            steps += _written(address, argument.value)
        slot, address = slot + 2, address + (argument.size + 7) // 8 * 8
    return steps + (_secrets(hidden) if hidden else [])


class _Lowering:
    def __init__(self, contract: VerifiedContract, first: int, statement: StarkStatement) -> None:
        self.contract, self.statement = contract, statement
        self.claimed = {OK: statement.results, ABORTED: (statement.code,)}.get(statement.trap, ())
        self.labels: dict[Label, int] = {}
        self.checks: dict[int, int] = {}
        binary, function = contract.binary, contract.binary.functions[first]
        self.steps = [
            nothing(0),
            *(Step(POWER, "=", Constant(2**n), then=65) for n in range(64)),
            Step(T, "=", LINK, then=0, indirect=True),
            *_written(0, binary.data),
            *_arguments(contract, statement.arguments),
            Step(function.locals + 1, "=", Constant(2**63 - 64)),
            Step(function.locals + 2, "=", Constant(2**63 - 1 - (binary.max_cells - function.locals - function.stack))),
        ]
        self._lower(first, FIRST)
        for index in self._called(first):
            self.labels[Label(index, None)] = len(self.steps)
            callee = binary.functions[index]
            self.steps += [Step(slot, "=", Constant(0)) for slot in range(callee.parameters, callee.locals)]
            self._lower(index, index)

    def rows(self) -> list[dict[str, int]]:
        """The checks are appended to the steps while this goes through them."""
        return [step.row(at, self._number_of) for at, step in enumerate(self.steps)]

    def _code(self, index: int) -> list[Instruction]:
        start, end = self.contract.binary.functions[index].start, self.contract.binary.end_of(index)
        return [instruction for pc, instruction in self.contract.code.items() if start <= pc < end]

    def _called(self, first: int) -> list[int]:
        called: set[int] = set()
        waiting = [first]
        while waiting:
            named = {one.immediate for one in self._code(waiting.pop()) if one.op.name == "CALL"}
            waiting += named - called
            called |= named
        return sorted(called)

    def _lower(self, index: int, copy: int) -> None:
        code = self._code(index)
        targets = {one.immediate for one in code if one.op.name in ("JMP", "JZ", "JNZ")}
        blocks = [code[:1]]
        for before, instruction in pairwise(code):
            if self.statement.trap or before.op.name in LEAVING or instruction.pc in targets:
                blocks.append([])
            blocks[-1].append(instruction)
        for block in blocks:
            self.labels[Label(copy, block[0].pc)] = len(self.steps)
            self.steps += lower_block(self.contract, index, copy, block)

    def _number_of(self, target: Target) -> int:
        if isinstance(target, Label):
            return self.labels[target]
        if not isinstance(target, End):
            assert isinstance(target, int)
            return target
        if (target.trap, target.cells) != (self.statement.trap, len(self.claimed)):
            return NOWHERE
        if self.statement.pc not in (None, target.pc):
            return NOWHERE
        if target.cells and target.start not in self.checks:
            self.checks[target.start] = len(self.steps)
            check = [Step(target.start + i, "!=", Constant(cell), NOWHERE) for i, cell in enumerate(self.claimed)]
            self.steps += [*check[:-1], check[-1]._replace(then=0)]
        return self.checks[target.start] if target.cells else 0


def _require_arguments(export: Export, arguments: tuple[StarkArgument, ...]) -> None:
    declared = [(parameter.name, parameter.kind.name.lower()) for parameter in export.parameters]
    require([(one.name, one.kind) for one in arguments] == declared, "arguments", "they are not the parameters")
    for one in arguments:
        require(one.kind == "bytes" or one.size == 8, "arguments", "an int has 8 bytes")
        require(one.size <= 2**20, "arguments", "too many bytes")
        require(one.value is None or len(one.value) == one.size, "arguments", "a size is not that of its value")


def _require_claim(statement: StarkStatement, *, hidden: bool) -> None:
    require(statement.cycles_max > 0, "claim", "no cycles to begin with")
    require(statement.trap <= ABORTED, "claim", "no such trap")
    require(statement.code == 0 or statement.trap == ABORTED, "claim", "a code without ABORTED")
    require(not statement.results or statement.trap == OK, "claim", "results with a trap")
    absent = statement.pc is None, statement.cycles is None, statement.commitment is not None
    require(absent == (hidden,) * 3, "claim", "pc, cycles and commitment do not fit the arguments")


def _publics(contract: VerifiedContract, statement: StarkStatement) -> dict[str, tuple[int, ...]]:
    budget, cycles = min(statement.cycles_max, contract.binary.max_cycles, 2**24 - 1), statement.cycles
    require(cycles is None or cycles <= budget, "claim", "more cycles than the budget")
    publics = {
        "cpu": (budget, 0, 0) if cycles is None else (budget, 1, budget - cycles),
        "access": (contract.binary.max_memory,),
    }
    if statement.commitment is None:
        return publics
    start = start_of([one for one in statement.arguments if one.value is None])
    return publics | {"hash": (*start, *elements_of(statement.commitment))}


def _fixed(rows: list[dict[str, int]], names: tuple[str, ...], height: int) -> Array:
    cells = np.array([[row[name] for name in names] for row in rows], np.int64) % P
    return np.vstack([cells, np.tile(cells[0], (height - len(rows), 1))])


def _loaded(program: bytes, statement: StarkStatement) -> tuple[VerifiedContract, Export]:
    require(blake3(program).digest() == statement.program, "program", "it has another address")
    try:
        contract = load(program)
    except BadContract as fault:
        raise Invalid("program", fault.message) from None
    export = contract.export_named(statement.function)
    if export is None:
        raise Invalid("function")
    return contract, export


def setup_of(program: bytes, statement: StarkStatement) -> Setup:
    """Raises Invalid for a statement that the page refuses."""
    contract, export = _loaded(program, statement)
    hidden = any(argument.value is None for argument in statement.arguments)
    _require_arguments(export, statement.arguments)
    _require_claim(statement, hidden=hidden)
    publics = _publics(contract, statement)
    steps = _Lowering(contract, export.function, statement).rows()
    require(len(steps) <= min(4 * statement.rows, _STEPS_MAX), "class", "too many steps")
    each_byte = [{"high": v // 16, "low": v % 16, "sign": v // 128, "both": v // 16 & v % 16} for v in range(256)]
    fixed = {"program": steps, "bytes": each_byte}
    tables = []
    for name, table in tables_of_the_machine(hidden=hidden).items():
        rows = fixed.get(name)
        height = 1 << (len(rows) - 1).bit_length() if rows else statement.rows // _SHARE_OF_THE_CLASS[name]
        height = max(height, 256) if hidden else height
        tables.append(Placed(table, height, _fixed(rows, table.fixed, height) if rows else None, publics.get(name, ())))
    return Setup(hidden, tables)
