"""The order in which a party works through a circuit, and the sizes of what it gets and gives.

The party follows this file, and `cost` counts by it.
"""

from __future__ import annotations

from collections import defaultdict
from typing import Literal, NamedTuple

from quorate.mpc.plans.circuit import MASKED, PRODUCTS, Circuit

ELEMENT_BYTES = 8
COIN_ELEMENTS = 4
"""A coin seeds many weights. With one element, a liar could prepare errors for a noticeable part of all coins."""
FOLD = 8
"""The check makes its vectors this many times shorter in each turn."""
UNFOLDED_MAX = 2048
"""Vectors up to this length are checked directly."""
BLOCK = 1000
"""This many elements of a result have one tag."""
COMPARED_BITS_MIN = 3
"""The adder of a comparison needs a position between its lowest and its highest."""


class GateGroup(NamedTuple):
    """One local gate, or gates that share their rounds. Afterwards nothing needs the values in `spent`."""

    kind: Literal["local", "products", "masked"]
    gates: tuple[int, ...]
    spent: tuple[int, ...]


class GateOrder(NamedTuple):
    """A `silent` circuit has only local gates, and its parties send nothing.

    A part holds the inputs and the result's key; for a silent circuit also each input times the key. A result holds the
    outputs and one tag for each `key_elements` of them.
    """

    groups: tuple[GateGroup, ...]
    silent: bool
    input_elements: int
    output_elements: int

    @property
    def key_elements(self) -> int:
        return 1 if self.silent else min(self.output_elements, BLOCK)

    @property
    def tag_elements(self) -> int:
        return -(-self.output_elements // self.key_elements)

    @property
    def part_elements(self) -> int:
        return self.input_elements * (2 if self.silent else 1) + self.key_elements


def order_of(circuit: Circuit) -> GateOrder:
    """Every gate runs as early as it can. Masked openings wait for each other, because a check comes before them."""
    gates = circuit.gates
    levels: list[tuple[int, int]] = []  # the masked openings before a gate, and the products since the last of them
    turns: defaultdict[tuple[int, int, int], list[int]] = defaultdict(list)
    for number, gate in enumerate(gates):
        openings, products = max((levels[at] for at in gate.operands), default=(0, 0))
        if gate.kind in MASKED:
            turn = (openings + 1, 0, -1)
        elif gate.kind in PRODUCTS and all(gates[at].secret for at in gate.operands):
            turn = (openings, products + 1, -1)
        else:
            turn = (openings, products, number)
        levels.append(turn[:2])
        turns[turn].append(number)
    needed, groups = set(circuit.outputs), []
    for (_, products, alone), numbers in sorted(turns.items(), reverse=True):
        spent = {at for number in numbers for at in (number, *gates[number].operands)} - needed
        needed |= spent
        kind: Literal["local", "products", "masked"] = "local" if alone >= 0 else "products" if products else "masked"
        groups.append(GateGroup(kind, tuple(numbers), tuple(sorted(spent))))
    return GateOrder(
        tuple(reversed(groups)),
        silent=all(group.kind == "local" for group in groups),
        input_elements=sum(gate.size for gate in gates if gate.kind == "input"),
        output_elements=sum(gates[at].size for at in circuit.outputs),
    )
