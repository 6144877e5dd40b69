"""The order in which a party evaluates a circuit, and the sizes of its input and result.

Both the party and the cost model (`cost.py`) follow this order.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from typing import Literal, NamedTuple

from quorate.mpc.plans.circuit import OPENING, PACKED_SHIFT_BITS_MAX, PRODUCTS, Circuit, Gate

ELEMENT_BYTES = 8
COIN_ELEMENTS = 4
"""The size of a joint random seed. With one element, a cheater could prepare errors for a noticeable share of seeds."""
FOLD = 8
"""The factor by which each step of the product check (`mpc/cheat_detection.py`) shortens its vectors."""
UNFOLDED_MAX = 2048
"""Vectors up to this length are checked directly."""
BLOCK = 1000
"""The number of result elements that one authentication tag covers."""
COMPARED_BITS_MIN = 3
"""The minimum width of a comparison, whose adder needs a bit between its lowest and its highest."""
DIGIT_BITS = 3
"""The number of bits by which each pass of `rank` sorts."""
RANGE_BATCH_ELEMENTS = 1 << 14
"""The ranges of at most this many numbers are checked at once, which bounds a party's memory."""
WORD_BITS = 64
AND_TERMS = 4
"""The length of the inner product that stands for one AND gate in the check (`mpc/packed/and_check.py`)."""
KEPT_ELEMENTS_MIN = 1 << 19
"""The packed engine keeps this many elements between two checks, or twice as many as its largest group if more."""
KEPT_FOR_PACKED = 12
"""The number of elements that it counts for each element that it rounds or compares."""


class GateGroup(NamedTuple):
    """One local gate, or gates that share their communication rounds. The values in `spent` can be freed afterwards."""

    kind: Literal["local", "products", "masked"]
    gates: tuple[int, ...]
    spent: tuple[int, ...]
    checks_first: bool = False


class GateOrder(NamedTuple):
    """The evaluation order of a circuit. A `silent` circuit has only local gates, so its parties send nothing.

    A party's input (its part) has shares of the inputs and of the key that authenticates the result. For a silent
    circuit it also has each input times the key. A result has the outputs and one tag for each `key_elements` of them.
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
    """Schedule every gate as early as possible, but batch masked openings, because each batch needs a check first."""
    gates = circuit.gates
    levels: list[tuple[int, int]] = []  # per gate: masked openings before it, and product rounds since the last
    turns: defaultdict[tuple[int, int, int], list[int]] = defaultdict(list)
    for number, gate in enumerate(gates):
        openings, products = max((levels[at] for at in gate.operands), default=(0, 0))
        if gate.kind in OPENING:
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
        tuple(_insert_checks(gates, groups[::-1]) if circuit.plan.is_packed else reversed(groups)),
        silent=all(group.kind == "local" for group in groups),
        input_elements=sum(gate.size for gate in gates if gate.kind == "input"),
        output_elements=sum(gates[at].size for at in circuit.outputs),
    )


def _insert_checks(gates: Sequence[Gate], groups: Sequence[GateGroup]) -> Iterator[GateGroup]:
    """Bound the memory of the packed engine, which keeps the factors of all products until it checks them."""
    counts = [_count_kept(gates, group) for group in groups]
    kept, kept_max = 0, max(KEPT_ELEMENTS_MIN, 2 * max(counts))
    for group, count in zip(groups, counts, strict=True):
        is_full = kept + count > kept_max
        kept = count if is_full else kept + count
        yield group._replace(checks_first=is_full)


def _count_kept(gates: Sequence[Gate], group: GateGroup) -> int:
    if group.kind == "products":
        return sum(gates[at].size for number in group.gates for at in (number, *gates[number].operands))
    return sum(KEPT_FOR_PACKED * gates[number].size for number in group.gates if gates[number].is_packable)


class PackedBatches(NamedTuple):
    """The indexes of the gates that the packed engine evaluates in the same rounds. `wide` shifts open two primes."""

    narrow: list[int]
    wide: list[int]
    signs: list[int]


def batch_packed(circuit: Circuit, gates: Sequence[Gate]) -> PackedBatches:
    batches = PackedBatches([], [], [])
    for index, gate in enumerate(gates):
        if circuit.plan.is_packed and gate.is_packable:
            shifts = batches.narrow if gate.attributes[0] <= PACKED_SHIFT_BITS_MAX else batches.wide
            (shifts if gate.kind == "shift" else batches.signs).append(index)
    return batches


def count_words(bits: int) -> int:
    return -(-bits // WORD_BITS)


class InputPiece(NamedTuple):
    """`size` elements from `start` of the flattened operand of the gate with this index."""

    gate: int
    start: int
    size: int


def batch_range_checks(gates: Sequence[Gate]) -> Iterator[list[InputPiece]]:
    """Cut the elements of these `check_range` gates, in their order, into full batches and a last one."""
    batch: list[InputPiece] = []
    room = RANGE_BATCH_ELEMENTS
    for index, gate in enumerate(gates):
        start = 0
        while size := min(room, gate.size - start):
            batch.append(InputPiece(index, start, size))
            start += size
            room -= size
            if not room:
                yield batch
                batch = []
                room = RANGE_BATCH_ELEMENTS
    if batch:
        yield batch
