"""Runs, good proofs and bad proofs, on which the second verifier and the shipped one must agree."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import count
from random import Random
from typing import Any, Final

from msgspec.structs import replace
from tests.support.bytecode.random_contracts import EDGES, MEMORY, PURE, FunctionWriter
from tests.support.proof_lab import Case
from tests.support.stark.second.field import P
from tests.support.stark.second.reading import Region

from quorate.errors import ProofTooLong
from quorate.language.assembler import assemble
from quorate.language.host import Call
from quorate.language.opcodes import TABLE
from quorate.model.contracts.stark import CLASSES, StarkArgument, StarkProof, StarkStatement

_NAMES: Final = ("b", "a", "Z", "_c", "ab")
"""Their order by bytes is neither this one nor that of the alphabet."""


class _ProvableWriter(FunctionWriter):
    def state(self) -> None:
        self.memory()

    def system(self) -> None:
        self.emit("MSIZE", 1)


def _drawn_case(random: Random, *, hidden: bool) -> Case:
    names = random.sample(_NAMES, random.randint(hidden, 3))
    values = {name: random.choice((random.choice(EDGES), random.randbytes(random.randint(0, 20)))) for name in names}
    cells = sum(1 + isinstance(value, bytes) for value in values.values())
    functions = [(cells, random.randint(0, 2)), *((random.randint(0, 3), random.randint(0, 2)) for _ in range(2))]
    data = random.randbytes(random.randint(1, 12)) + bytes(16) + random.randbytes(3)
    lines = [f".memory {MEMORY}", f".cells {random.choice((64, 1024))}", ".reserved 40", f".data 0x{data.hex()}"]
    declared = ", ".join(f"{name}: {type(value).__name__}" for name, value in values.items())
    for index, (parameters, results) in enumerate(functions):
        slots = parameters + random.randint(1, 4)
        lines.append(f".func {f'f{index}/{parameters}' if index else f'f0({declared})'} -> {results} locals {slots}")
        lines += _ProvableWriter(random, index, functions, slots).body(results)
    call = Call("f0", tuple(values.values()), random.choice((random.randint(1, 60), 600, 600, 600)))
    secret = random.sample(names, random.randint(1, len(names))) if hidden else []
    return Case.of(assemble("\n".join(lines)), call, tuple(secret))


def random_case(seed: int, *, hidden: bool, rows_max: int = 1024) -> Case:
    """A true statement about a random program."""
    for attempt in count():
        try:
            case = _drawn_case(Random(f"{seed} {attempt}"), hidden=hidden)
        except ProofTooLong:
            continue
        if case.statement.rows <= rows_max:
            break
    return case


def with_every_instruction(memory: int) -> bytes:
    """`f(x)` has each instruction that can be proved. It calls itself, so it is lowered twice."""
    widths = ("u8", "u16", "u32", "i64", "local 1")
    accesses = [f"PUSH 0\nLOAD {mode}\nPUSH 1\nSTORE {mode}" + "\nPOP\nPOP" * (" " in mode) for mode in widths]
    pure = ["MSIZE\n" * TABLE[op].pops + op.name + "\nPOP" * TABLE[op].pushes for op in PURE]
    ends = ["PUSH 1\nJZ a\nHALT\na:\nPUSH 1\nJNZ b\nPUSH 1\nABORT\nb:\nPUSH 1\nCALL h\nCALL f\nJMP c\nc:\nRET"]
    others = [".func unused/0 -> 0\nRET", ".func h/0 -> 0 locals 2\nPUSH 1\nPUSH 2\nABORT"]
    return assemble("\n".join([f".memory {memory}\n.func f(x: int) -> 2 locals 3", *accesses, *pure, *ends, *others]))


def flipped(data: bytes, bit: int) -> bytes:
    return data[: bit // 8] + bytes([data[bit // 8] ^ 1 << bit % 8]) + data[bit // 8 + 1 :]


def with_a_bit_changed(proof: StarkProof, region: Region, random: Random) -> StarkProof:
    return replace(proof, proof=flipped(proof.proof, 8 * region.start + random.randrange(8 * region.size)))


def with_another_spelling(proof: StarkProof, region: Region, random: Random) -> StarkProof:
    """One element is written as itself plus p. A verifier that reduces it would not notice."""
    at = region.start + 4 * random.randrange(region.size // 4)
    number = int.from_bytes(proof.proof[at : at + 4], "little") + P
    return replace(proof, proof=proof.proof[:at] + number.to_bytes(4, "little") + proof.proof[at + 4 :])


def with_another_length(proof: StarkProof, random: Random) -> StarkProof:
    data, some = proof.proof, random.choice((1, 4, 32, random.randint(1, 9999)))
    at = random.randrange(len(data))
    others = b"", data[:at], data[:-some], data[some:], data + bytes(some), data[:at] + bytes(some) + data[at:]
    return replace(proof, proof=random.choice(others))


def _other_arguments(arguments: tuple[StarkArgument, ...]) -> Iterator[tuple[StarkArgument, ...]]:
    yield (*arguments, StarkArgument("more", "int", 8, bytes(8)))
    yield from (arguments[:-1], arguments[::-1])
    for at, one in enumerate(arguments):
        changes: list[dict[str, Any]] = [
            {"name": one.name + "x"},
            {"kind": "int" if one.kind == "bytes" else "bytes"},
            {"size": one.size + 1},
            {"value": bytes(one.size) if one.value is None else None},
        ]
        if one.value is None:
            changes += [{"size": 2**24}, {"size": 2**63 - 1}]
        elif one.value:
            changes += [{"value": flipped(one.value, 0)}, {"value": one.value + b"\0", "size": one.size + 1}]
        yield from ((*arguments[:at], replace(one, **change), *arguments[at + 1 :]) for change in changes)


def other_statements(statement: StarkStatement) -> Iterator[tuple[str, StarkStatement]]:
    """Statements that differ in one field, each with the name of that field."""
    results, commitment = statement.results, statement.commitment or bytes(32)
    others: dict[str, list[Any]] = {
        **{name: [flipped(getattr(statement, name), 9)] for name in ("verifier", "program", "purpose", "nonce")},
        "function": ["other", "absent"],
        "arguments": list(_other_arguments(statement.arguments)),
        "commitment": [None, flipped(commitment, 0), P.to_bytes(4, "little") + commitment[4:]],
        "trap": [*range(10), 255],
        "code": [statement.code ^ 1],
        "results": [(*results, 0), results[:-1], tuple(cell ^ 1 for cell in results), tuple(~cell for cell in results)],
        "pc": [None, (statement.pc or 0) + 1],
        "cycles": [None, (statement.cycles or 0) + 1, (statement.cycles or 0) + P, statement.cycles_max + 1],
        "cycles_max": [0, statement.cycles_max + 1, 2**63 - 1],
        "rows": [rows for rows in CLASSES if rows <= 4096 or (statement.commitment and rows == CLASSES[-1])],
    }
    for name, values in others.items():
        yield from ((name, replace(statement, **{name: it})) for it in values if it != getattr(statement, name))


def false_proof(case: Case, random: Random, table: str | None = None) -> StarkProof:
    """The true prover, on cells of which one is changed so that a rule is broken."""
    while True:
        traces = case.traces()
        name = table or random.choice(list(traces))
        width = len(case.tables[name].names("columns"))
        place = random.randrange(width * min(8, case.tables[name].height))
        traces[name][place] = (traces[name][place] + random.choice((1, 256, P - 1))) % P
        if case.broken(traces):
            return case.prove(traces, seed=random.randbytes(32))
