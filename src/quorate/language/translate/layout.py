"""The layout of a translated contract's memory and WebAssembly locals.

The contract's memory starts at address 0. It is followed by the exchange area, through which the module and the host
pass these values, and which no contract can address:
- SITE (u32): the number of the site at which the run stopped
- LAST (u32): the address of the RET that ended the run
- LEFT (i64): the remaining cycles, at the start and at the end
- EPOCH (i64): the epoch of the call
- SENDER and SELF (16 bytes each): the ids of the caller and of the contract
- CELLS: arguments, results, operands of host calls, or the locals and stack of a function that stopped
"""

from __future__ import annotations

from typing import Final, NamedTuple

from quorate.language.binary import Binary, Function
from quorate.language.opcodes import LOCALS_MAX
from quorate.language.translate.stack_bounds import Counted
from quorate.language.verify import HEIGHT_MAX

SITE: Final = 0
LAST: Final = 4
LEFT: Final = 8
EPOCH: Final = 16
SENDER: Final = 24
SELF: Final = 40
CELLS: Final = 56
CELL_BYTES: Final = 8
EXCHANGE_BYTES: Final = CELLS + CELL_BYTES * (LOCALS_MAX + HEIGHT_MAX)
PAGE_BYTES: Final = 65_536


def exchange_of(binary: Binary) -> int:
    """Return the address of the exchange area."""
    return binary.max_memory + -binary.max_memory % CELL_BYTES


def pages_of(binary: Binary) -> int:
    return -(-(exchange_of(binary) + EXCHANGE_BYTES) // PAGE_BYTES)


class Locals(NamedTuple):
    """The numbers of a function's WebAssembly locals.

    The caller passes the contract's parameters, the remaining cycles (`left`) and, if they are counted, the call depth
    (`active`) and the cells of lower frames (`below`). Then come the next block's number for table dispatch
    (`following`), the contract's other locals, and the operand stack between blocks. An inlined function's parameters,
    locals, stack and results come after all locals that its caller uses.
    """

    left: int
    active: int
    below: int
    following: int
    parameters: int  # a count; each `_at` field is the number of the first local of its group
    parameters_at: int
    others_at: int
    stack_at: int
    results_at: int
    end: int

    def slot(self, index: int) -> int:
        """Return the WebAssembly local that holds the contract's local `index`."""
        first = self.parameters_at if index < self.parameters else self.others_at - self.parameters
        return first + index

    def cell(self, height: int) -> int:
        """Return the WebAssembly local of the operand stack's cell that has `height` cells below it."""
        return self.stack_at + height


def locals_of(function: Function, counted: Counted, metered: bool = True) -> Locals:
    """Return the locals of a function. If it is not `metered`, it counts no cycles and has no local for them."""
    left = function.parameters - (not metered)
    active = left + counted.depth
    below = active + counted.cells
    others = below + 2
    stack = others + function.locals - function.parameters
    end = stack + function.stack
    return Locals(left, active, below, below + 1, function.parameters, 0, others, stack, end, end)


def locals_inside(outer: Locals, function: Function, first: int) -> Locals:
    """Return the locals of an inlined function, numbered from `first`."""
    others, stack = first + function.parameters, first + function.locals
    results = stack + function.stack
    return outer._replace(
        parameters=function.parameters,
        parameters_at=first,
        others_at=others,
        stack_at=stack,
        results_at=results,
        end=results + function.results,
    )
