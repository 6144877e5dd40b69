"""Determines whether a contract's calls could exceed the limits on call depth and on stack cells (64-bit values).

If they cannot, the translated functions omit the run-time counters. The analysis errs only towards counting.
"""

from __future__ import annotations

from typing import NamedTuple

from quorate.language.machine import CALL_DEPTH_MAX
from quorate.language.opcodes import Op
from quorate.language.verify import VerifiedContract


class Counted(NamedTuple):
    """Whether functions must count the call depth, and the cells of all frames, at run time."""

    depth: bool
    cells: bool


class _Call(NamedTuple):
    """A call site. `below` is the number of the caller's cells that stay below the callee's frame."""

    caller: int
    callee: int
    below: int


def _calls(contract: VerifiedContract) -> list[_Call]:
    binary = contract.binary
    found = []
    for index, function in enumerate(binary.functions):
        end = binary.end_of(index)
        for pc in (pc for pc in contract.code if function.start <= pc < end):
            if contract.code[pc].op is Op.CALL:
                callee = contract.code[pc].immediate
                taken = binary.functions[callee].parameters
                found.append(_Call(index, callee, function.locals + contract.heights[pc] - taken))
    return found


def called(contract: VerifiedContract) -> frozenset[int]:
    """Return the indices of the functions that any CALL instruction targets."""
    return frozenset(call.callee for call in _calls(contract))


def _longest(count: int, calls: list[_Call]) -> tuple[list[int], list[int]] | None:
    """Return each function's maximum call depth and maximum number of cells below it, or None if there is recursion."""
    waiting = [0] * count
    of_caller: list[list[_Call]] = [[] for _ in range(count)]
    for call in calls:
        waiting[call.callee] += 1
        of_caller[call.caller].append(call)
    ready = [index for index in range(count) if not waiting[index]]
    depth, below = [1] * count, [0] * count
    for caller in ready:
        for call in of_caller[caller]:
            depth[call.callee] = max(depth[call.callee], depth[caller] + 1)
            below[call.callee] = max(below[call.callee], below[caller] + call.below)
            waiting[call.callee] -= 1
            if not waiting[call.callee]:
                ready.append(call.callee)
    return (depth, below) if len(ready) == count else None


def counted(contract: VerifiedContract) -> Counted:
    functions, limit = contract.binary.functions, contract.binary.max_cells
    calls = _calls(contract)
    longest = _longest(len(functions), calls)
    if longest is not None:
        frames = [at + one.locals + one.stack for at, one in zip(longest[1], functions, strict=True)]
        return Counted(max(longest[0]) > CALL_DEPTH_MAX, max(frames) > limit)
    below_max = max(call.below for call in calls) * (CALL_DEPTH_MAX - 1)
    return Counted(True, below_max + max(one.locals + one.stack for one in functions) > limit)
