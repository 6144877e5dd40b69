"""Computes a lower bound on the cycles of a successful contract call, from the code alone.

The bound is the shortest path (Dijkstra, Numerische Mathematik 1959) through the instructions of each function. A call
costs as much as the cheapest path through the called function. The computation is repeated until nothing changes, at
most once for each function. It is possible that no real run is this cheap, because the path may need contradictory
conditions, and because charges for lengths are ignored.
"""

from __future__ import annotations

import heapq
from collections.abc import Iterator
from typing import Final, NamedTuple

from quorate.language.decoding import Instruction
from quorate.language.opcodes import ENDS, JUMPS, TABLE, Op
from quorate.language.verify import VerifiedContract

_NEVER: Final = 1 << 63
"""The cost of a path that does not exist. It exceeds every cycle limit."""


class _Costs(NamedTuple):
    """The cycles of a function's cheapest path to its own RET, and to a HALT in it or in a function that it calls."""

    returning: int = _NEVER
    halting: int = _NEVER


def least_cycles(contract: VerifiedContract) -> dict[str, int | None]:
    """Return the minimum cycles of each exported function, or None for a function that can never succeed."""
    functions = contract.binary.functions
    costs = [_Costs()] * len(functions)
    while True:
        updated = [_compute_costs(contract, function.start, costs) for function in functions]
        if updated == costs:
            break
        costs = updated
    least = {export.name: min(costs[export.function]) for export in contract.binary.exports}
    return {name: None if cycles >= _NEVER else cycles for name, cycles in least.items()}


def _compute_costs(contract: VerifiedContract, start: int, costs: list[_Costs]) -> _Costs:
    """Return the cheapest paths through the function at `start`, given the current `costs` of all functions."""
    waiting, done = [(0, start)], set[int]()
    returning = halting = _NEVER
    while waiting:
        spent, pc = heapq.heappop(waiting)
        if pc in done:
            continue
        done.add(pc)
        instruction = contract.code[pc]
        paid = spent + TABLE[instruction.op].cycles
        if instruction.op is Op.RET:
            returning = min(returning, paid)
        elif instruction.op is Op.HALT:
            halting = min(halting, paid)
        elif instruction.op is Op.CALL:
            callee = costs[instruction.immediate]
            halting = min(halting, paid + callee.halting)
            paid += callee.returning
        if paid < _NEVER:
            for after in _successors(instruction):
                heapq.heappush(waiting, (paid, after))
    return _Costs(min(returning, _NEVER), min(halting, _NEVER))


def _successors(instruction: Instruction) -> Iterator[int]:
    """Yield the addresses of the instructions that may follow in the same function."""
    if instruction.op in JUMPS:
        yield instruction.immediate
    if instruction.op not in ENDS:
        yield instruction.after
