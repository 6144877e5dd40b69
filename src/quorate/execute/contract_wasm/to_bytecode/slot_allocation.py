"""Gives each local a slot. Locals whose lives do not overlap share one.

Code built without optimisation has hundreds of locals. A frame has 128 slots, and each costs a row at every call.
"""

from __future__ import annotations

import heapq
from bisect import bisect_right
from dataclasses import dataclass

from quorate.execute.contract_wasm.to_bytecode.body import LOCAL_USES, OPENERS, DecodedBody

_ENTRY = -1


@dataclass
class _Span:
    """Positions of instructions: of a block, a loop, or one arm of an `if`."""

    start: int
    end: int = 0


def _uses(body: DecodedBody) -> dict[int, list[tuple[int, _Span, _Span | None]]]:
    """For each use of each local: its position, its innermost block, and the outermost loop that it is in and that
    began after the local's first use."""
    uses: dict[int, list[tuple[int, _Span, _Span | None]]] = {}
    blocks, loops = [_Span(_ENTRY)], list[_Span]()
    for at, (name, operands) in enumerate(body.instructions):
        if name in ("end", "else"):
            blocks[-1].end = at
            if blocks.pop() is (loops[-1] if loops else None):
                loops.pop()
        if name in OPENERS or name == "else":
            blocks.append(_Span(at))
        if name == "loop":
            loops.append(blocks[-1])
        if name in LOCAL_USES:
            earlier = uses.setdefault(operands[0], [])
            later = bisect_right(loops, earlier[0][0], key=lambda loop: loop.start) if earlier else 0
            earlier.append((at, blocks[-1], loops[later] if later < len(loops) else None))
    return uses


def _lives(body: DecodedBody) -> list[tuple[int, int, int]]:
    """For each local: the first position at which it needs its slot, the local, and the last such position."""
    parameters = len(body.signature.params)
    lives = dict.fromkeys(range(parameters), (_ENTRY, _ENTRY))
    for local, uses in _uses(body).items():
        (first, block, _), last = uses[0], uses[-1][0]
        # A write comes before every later instruction of its block, on every path.
        written_first = local >= parameters and body.instructions[first].name != "local.get" and last < block.end
        loops = [loop for _, _, loop in (uses[1:] if written_first else uses) if loop]
        lives[local] = (first if written_first else _ENTRY, max([last, *(loop.end for loop in loops)]))
    return sorted((first, local, last) for local, (first, last) in lives.items())


def slots_of(body: DecodedBody) -> dict[int, int]:
    """The slot of each parameter and used local. One that may be read before it is written gets a slot that is still
    zero."""
    slots: dict[int, int] = {}
    taken: list[tuple[int, int]] = []
    free: list[int] = []
    for first, local, last in _lives(body):
        while taken and taken[0][0] < first:
            heapq.heappush(free, heapq.heappop(taken)[1])
        slots[local] = heapq.heappop(free) if free else len(taken)
        heapq.heappush(taken, (last, slots[local]))
    return slots
