"""Computes the cost of a circuit, a checked plan on secret shares, for one party. It depends only on the plan, so all
members claim the same cost. A *coin* is a joint random value, and the parties of a `silent` circuit send nothing."""

from __future__ import annotations

from typing import NamedTuple

from quorate.model.units import MIB
from quorate.mpc.plans.circuit import Circuit, Gate
from quorate.mpc.plans.schedule import (
    AND_TERMS,
    COIN_ELEMENTS,
    COMPARED_BITS_MIN,
    DIGIT_BITS,
    ELEMENT_BYTES,
    FOLD,
    UNFOLDED_MAX,
    WORD_BITS,
    batch_packed,
    batch_range_checks,
    count_words,
    order_of,
)

# A unit of fuel is about one nanosecond of a party's work without numba.
FUEL_OF_GATE = 50_000
FUEL_OF_ROUND = 1_000_000
FUEL_OF_ELEMENT = 10
FUEL_OF_SENT_OR_CHECKED = 50
FUEL_OF_MASKED = 1000
FUEL_OF_AND_WORD = 1000  # for 64 gates, with their check
COPIES = 8
"""The maximum number of same-sized arrays that a party holds while it works on one array."""
MASKED_BYTES = 512
"""The memory for one masked element, whose opened value and mask parts are Python integers."""
AND_COPIES = 8
"""The words that a party keeps for each word of AND gates. The check takes three times as many again."""
SCRATCH_BYTES = 24 * MIB  # the fixed part of a party's memory
RUN_MS = 60_000  # the base of the computed time limit
ROUND_MS = 300  # added to it for each round of communication
SENT_BYTES_PER_MS = 1_000
FUEL_PER_MS = 10**6
"""These four constants set the default time limit. It suits a slow machine on another continent, at 1 MB a second."""


class PlanCost(NamedTuple):
    """One party's cost. Rounds and sizes are exact. `part_bytes` is the input of parties 2 and 3; party 1 gets a seed.

    `memory_bytes` is a generous estimate of the party's arrays, without the interpreter and its libraries.
    """

    rounds: int
    sent_bytes: int
    input_elements: int
    output_elements: int
    memory_bytes: int
    fuel: int
    part_bytes: int
    result_bytes: int


def estimate_run_ms(cost: PlanCost) -> int:
    return RUN_MS + ROUND_MS * cost.rounds + cost.sent_bytes // SENT_BYTES_PER_MS + cost.fuel // FUEL_PER_MS


class _Tally:
    """Counts the cost of a party's steps without running them. A word is one residue, and `lanes` counts the primes."""

    def __init__(self, lanes: int, *, is_packed: bool) -> None:
        self.lanes = lanes
        self.check_copies = COPIES // 2 if is_packed else COPIES  # released plans keep their memory limits
        self.rounds = self.sent_words = self.fuel = self.peak_words = 0
        self.live_words = 0
        self.unchecked_terms = 0
        self.unchecked_words = 0
        self.unchecked_ands = 0  # in words
        self.has_unchecked_shuffle = False

    def hold(self, words: int) -> None:
        self.peak_words = max(self.peak_words, self.live_words + self.unchecked_words + words)

    def send(self, rounds: int, words: int) -> None:
        self.rounds += rounds
        self.sent_words += words
        self.fuel += FUEL_OF_ROUND * rounds + FUEL_OF_SENT_OR_CHECKED * words

    def coin(self) -> None:
        self.send(2, 2 * COIN_ELEMENTS)

    def gate(self, gate: Gate, operands: list[Gate]) -> None:
        words = self.lanes * max(x.size for x in (gate, *operands))
        self.fuel += FUEL_OF_GATE + FUEL_OF_ELEMENT * words
        if gate.kind == "matmul":
            self.fuel += self.lanes * gate.size * operands[0].shape[1]
        self.hold(COPIES // 2 * words)
        self.live_words += self.lanes * gate.size

    def products(self, gates: list[tuple[Gate, list[Gate]]]) -> None:
        for gate, (x, y) in gates:
            self.unchecked_terms += {"multiply": gate.size, "dot": x.size}.get(gate.kind) or x.shape[1]
            self.unchecked_words += self.lanes * (x.size + y.size + gate.size)
        words = self.lanes * sum(gate.size for gate, _ in gates)
        self.send(1, words)
        self.hold(COPIES // 2 * words)

    def check(self, lanes: int) -> None:
        if self.unchecked_ands:
            self.reduce_ands()
        terms = self.unchecked_terms
        if not terms:
            return
        self.hold(self.check_copies * lanes * terms)
        self.fuel += FUEL_OF_SENT_OR_CHECKED * lanes * terms
        self.coin()
        while terms > UNFOLDED_MAX:
            terms = -(-terms // FOLD)
            self.send(1, lanes * (FOLD * FOLD - 1))
            self.coin()
        self.coin()
        self.send(3, lanes * (1 + 2 * terms + 2))
        if self.has_unchecked_shuffle:
            self.send(2, lanes)
        self.unchecked_terms = self.unchecked_words = 0
        self.has_unchecked_shuffle = False

    def reduce_ands(self) -> None:
        words = WORD_BITS * count_words(self.unchecked_ands)
        self.hold(3 * AND_COPIES * words)
        self.fuel += FUEL_OF_AND_WORD * words
        self.send(1, WORD_BITS * WORD_BITS)
        self.coin()
        terms = AND_TERMS * words
        while 3 * terms > UNFOLDED_MAX:
            terms = -(-terms // FOLD)
            self.send(1, FOLD * FOLD - 1)
            self.coin()
        self.unchecked_terms += 3 * terms
        self.unchecked_ands = 0

    def open(self, circuit: Circuit, gates: list[Gate]) -> None:
        batches = batch_packed(circuit, gates)
        narrow, wide, signs = ([gates[at] for at in batch] for batch in batches)
        packed = set().union(*batches)
        gates = [gate for at, gate in enumerate(gates) if at not in packed]
        checked = [gate for gate in gates if gate.kind == "check_range"]
        for batch in batch_range_checks(checked):
            self.check_ranges([(piece.size, checked[piece.gate].attributes[0]) for piece in batch])
        if masked := [gate for gate in gates if gate.kind in ("shift", "negative")]:
            self.masked(masked)
        for gate in gates:
            if gate.kind == "rank":
                self.rank(gate.size, gate.attributes[0])
            elif gate.kind == "permute":
                rows, columns = gate.shape[0], gate.size // gate.shape[0]
                self.open_positions(self.lanes, rows, 0 if gate.attributes[0] else columns)
                if gate.attributes[0]:
                    self.shuffle(self.lanes, rows, columns)
        if packed:
            self.packed(sum(gate.size for gate in narrow), sum(gate.size for gate in wide), signs)

    def packed(self, narrow: int, wide: int, signs: list[Gate]) -> None:
        """Count the gates of the packed engine, which share their rounds. The shifts are given by their elements."""
        shifted, compared = narrow + wide, sum(gate.size for gate in signs)
        rounds, words = 2, 2 * (narrow + 2 * wide + compared) + self.lanes * (3 * shifted + 2 * compared)
        if signs:
            width = max(gate.attributes[0] for gate in signs)
            and_words = (4 * width - 1) * count_words(compared)
            rounds, words = 4 + (width - 1).bit_length(), words + and_words + 2 * count_words(compared)
            self.unchecked_ands += and_words
            self.unchecked_words += AND_COPIES * and_words
        self.send(rounds, words)
        self.unchecked_terms += 6 * shifted + 2 * compared
        self.unchecked_words += self.lanes * (12 * shifted + 5 * compared)
        self.hold(COPIES // 2 * words)

    def multiply(self, words: int, terms: int) -> None:
        self.send(1, words)
        self.unchecked_terms += terms

    def open_masked(self, elements: int) -> None:
        self.check(self.lanes)
        self.fuel += FUEL_OF_MASKED * elements
        self.send(1, 2 * self.lanes * elements)

    def check_ranges(self, pieces: list[tuple[int, int]]) -> None:
        """Count one batch. Each piece is a number of elements and their width."""
        elements = sum(size for size, _ in pieces)
        self.open_masked(elements)
        self.hold(2 * elements * MASKED_BYTES // ELEMENT_BYTES)
        self.multiply(elements, elements)
        self.coin()
        self.multiply(len(pieces), elements)
        products = sum(2 * size * (5 * bits - 6) for size, bits in pieces)
        self.send(max(4 + (bits - 3).bit_length() for _, bits in pieces), products)
        self.unchecked_terms += products
        self.check(1)
        self.send(1, 2 * 3 * len(pieces))

    def shuffle(self, lanes: int, rows: int, columns: int) -> None:
        words = lanes * rows * (columns + 1)
        self.multiply(lanes * rows, 4 * columns)
        self.send(3, 3 * words)
        self.fuel += FUEL_OF_SENT_OR_CHECKED * 4 * words
        self.unchecked_words += 4 * words
        self.has_unchecked_shuffle = True
        self.hold(COPIES * words)

    def open_positions(self, lanes: int, rows: int, columns: int) -> None:
        self.shuffle(lanes, rows, 1 + columns)
        self.check(lanes)
        self.send(1, 2 * lanes * rows)

    def rank(self, rows: int, width: int) -> None:
        self.open_masked(rows)
        held_words = rows * (3 * width + MASKED_BYTES // ELEMENT_BYTES)
        self.live_words += held_words
        for done in range(0, width - 1, DIGIT_BITS):
            bits = min(DIGIT_BITS, width - 1 - done)
            self.send(4 * bits, 4 * bits * rows)
            self.unchecked_terms += 4 * bits * rows
            if done:
                self.open_positions(1, rows, bits)
            for at in range(1, bits):
                self.multiply(rows << at, rows << at)
            self.multiply(rows, rows << bits)
            if done:
                self.shuffle(1, rows, 1)
        if self.lanes > 1:
            self.open_positions(1, rows, 0)
            self.shuffle(self.lanes, rows, 1)
        self.hold(0)
        self.live_words -= held_words

    def masked(self, gates: list[Gate]) -> None:
        self.check(self.lanes)
        elements = sum(gate.size for gate in gates)
        self.live_words += elements * MASKED_BYTES // ELEMENT_BYTES
        self.hold(0)
        self.fuel += FUEL_OF_MASKED * elements
        self.send(1, 2 * self.lanes * elements)
        if signs := [(g.size, max(g.attributes[0], COMPARED_BITS_MIN)) for g in gates if g.kind == "negative"]:
            products = sum(size * (5 * bits - 6) for size, bits in signs)
            self.send(max(4 + (bits - 3).bit_length() for _, bits in signs), products)
            self.fuel += FUEL_OF_ROUND * len(signs)
            self.unchecked_terms += products
            if self.lanes > 1:
                self.check(1)
                self.send(1, 2 * sum(size for size, _ in signs))
        self.live_words -= elements * MASKED_BYTES // ELEMENT_BYTES


def cost_of(circuit: Circuit) -> PlanCost:
    gates = circuit.gates
    lanes = circuit.primes
    order = order_of(circuit)
    tally = _Tally(lanes, is_packed=circuit.plan.is_packed)
    for group in order.groups:
        if group.checks_first:
            tally.check(lanes)
        members = [(gates[number], [gates[at] for at in gates[number].operands]) for number in group.gates]
        for gate, operands in members:
            tally.gate(gate, operands)
        if group.kind == "products":
            tally.products(members)
        elif group.kind == "masked":
            tally.open(circuit, [gate for gate, _ in members])
        tally.live_words -= lanes * sum(gates[at].size for at in group.spent)
    result_words = lanes * (order.output_elements + order.tag_elements)
    tally.live_words += COPIES // 2 * result_words
    tally.hold(0)
    if order.silent:
        tally.fuel *= 2  # the circuit runs again for the result's authentication tags
    else:
        tally.send(2, 2 * COIN_ELEMENTS + 2 * lanes)  # the check of the client's shares
        tally.send(1, lanes * order.tag_elements)
        tally.unchecked_terms += order.key_elements
        tally.check(lanes)
    part_bytes = ELEMENT_BYTES * lanes * order.part_elements
    return PlanCost(
        rounds=tally.rounds,
        sent_bytes=ELEMENT_BYTES * tally.sent_words,
        input_elements=order.input_elements,
        output_elements=order.output_elements,
        memory_bytes=SCRATCH_BYTES + part_bytes + ELEMENT_BYTES * tally.peak_words,
        fuel=tally.fuel + FUEL_OF_ELEMENT * result_words,
        part_bytes=part_bytes,
        result_bytes=ELEMENT_BYTES * result_words,
    )
