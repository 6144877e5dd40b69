"""Section 5 of stark-machine.md: the commitment to hidden arguments. The permutation is read from the table `hash`."""

from __future__ import annotations

import struct
from collections.abc import Sequence
from math import prod

from blake3 import blake3
from tests.support.stark.second.field import P, require
from tests.support.stark.second.tables import Constraint, tables_of_the_machine

from quorate.model.contracts.stark import StarkArgument


def _by_name(arguments: Sequence[StarkArgument]) -> list[StarkArgument]:
    return sorted(arguments, key=lambda argument: argument.name.encode())


def start_of(hidden: Sequence[StarkArgument]) -> list[int]:
    hasher = blake3(derive_key_context="quorate stark commitment 1")
    for argument in _by_name(hidden):
        name, kind = argument.name.encode(), 1 if argument.kind == "int" else 2
        hasher.update(struct.pack("<Q", len(name)) + name + struct.pack("<BQ", kind, argument.size))
    return [number % P for number in struct.unpack("<8I", hasher.digest())]


def elements_of(commitment: bytes) -> tuple[int, ...]:
    elements = struct.unpack("<8I", commitment)
    require(max(elements) < P, "claim", "the commitment holds a number that is no element")
    return elements


def _solved(constraint: Constraint, known: dict[str, int]) -> int:
    """The value of the one variable that is not known yet. It stands alone, with the factor 1."""
    forms = constraint.products
    return -sum(prod(sum(known.get(name, 0) * factor for name, factor in form) for form in one) for one in forms) % P


def _next_chain(cell: bytes, chain: list[int]) -> list[int]:
    rules = {one.name: one for one in tables_of_the_machine(hidden=True)["hash"].constraints}
    known = {"": 1} | {f"c{i}": byte for i, byte in enumerate(cell)} | {f"chain{i}": it for i, it in enumerate(chain)}
    for name, constraint in rules.items():
        if name.startswith("cube"):
            known[name.replace("cube", "round")] = _solved(constraint, known)
    return [_solved(rules[f"next_chain{i}"], known) for i in range(8)]


def commitment_of(arguments: Sequence[StarkArgument], salt: bytes) -> bytes:
    """`arguments` are those to hide, still with their values."""
    chain = start_of(arguments)
    for data in (salt, *(argument.value or b"" for argument in _by_name(arguments))):
        for at in range(0, len(data), 8):
            chain = _next_chain(data[at : at + 8].ljust(8, b"\0"), chain)
    return struct.pack("<8I", *chain)
