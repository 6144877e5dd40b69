"""Section 2 of stark-machine.md: a step of the small machine, and its row of fixed columns."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, NamedTuple, TypeAlias

NOWHERE: Final = 2**24
T, U, Q, R, POWER, LINK = range(400, 406)

_UNITS: Final = {
    "=": (0, 0, 0, 0, 0),
    "guess": (0, 0, 0, 0, 0),
    "add": (1, 1, 0, 0, 0),
    "sub": (1, -1, 0, 0, 0),
    "<": (2, 1, 0, 0, 0),
    "<=": (2, 1, 1, 0, 0),
    "==": (2, 0, 1, 0, 0),
    "!=": (2, 1, 0, 1, 0),
    ">=": (2, 0, 1, 1, 0),
    ">": (2, 0, 0, 1, 0),
    "?<": (2, 1, 0, 0, 1),
    "?<=": (2, 1, 1, 0, 1),
    "?==": (2, 0, 1, 0, 1),
    "?!=": (2, 1, 0, 1, 1),
    "?>=": (2, 0, 1, 1, 1),
    "?>": (2, 0, 0, 1, 1),
    "mul": (3, 1, 0, 0, 0),
    "high": (3, 0, 0, 0, 0),
    "and": (4, 0, 0, 0, 0),
    "or": (4, 1, 0, 0, 0),
    "xor": (4, 2, 0, 0, 0),
}


class Constant(NamedTuple):
    """`#value`, or `#@+value` if it is `relative`."""

    value: int
    relative: bool = False


class Ahead(NamedTuple):
    """`@+steps`."""

    steps: int


class Label(NamedTuple):
    """The first step of the instruction at `pc`, or the entry if that is None. The first function is the copy -1."""

    copy: int
    pc: int | None


class End(NamedTuple):
    """An ending with `cells` cells from slot `start` on."""

    trap: int
    pc: int
    start: int = 0
    cells: int = 0


Target: TypeAlias = int | Ahead | Label | End
NEXT: Final = Ahead(1)


def skip(steps: int) -> Ahead:
    return Ahead(steps + 1)


class Step(NamedTuple):
    """`unit` is the unit and the four modes, where the verb alone does not give them."""

    a: int
    verb: str
    b: int | Constant
    flag: Target | None = None
    then: Target = NEXT
    indirect: bool = False
    shift: int = 0
    cost: int = 0
    starved: Target = NOWHERE
    unit: tuple[int, ...] = ()

    def row(self, at: int, number_of: Callable[[Target], int]) -> dict[str, int]:
        def number(target: Target) -> int:
            return at + target.steps if isinstance(target, Ahead) else number_of(target)

        unit, *modes = self.unit or _UNITS[self.verb]
        slot, constant = (None, self.b) if isinstance(self.b, Constant) else (self.b, Constant(0))
        cell = (constant.value + at * constant.relative) % 2**64
        return {
            "at": at,
            "moves": self.verb == "=",
            "works": unit != 0,
            "unit": unit,
            **{f"mode{index}": mode for index, mode in enumerate(modes)},
            "slot_a": self.a,
            "reads": slot is not None,
            "slot_b": slot or 0,
            "goto": number(self.then),
            "goto_flag": number(self.then if self.flag is None else self.flag),
            "indirect": self.indirect,
            "shift": self.shift,
            "cost": self.cost,
            "goto_starved": number(self.starved),
            **{f"constant{index}": byte for index, byte in enumerate(cell.to_bytes(8, "little"))},
        }


def nothing(then: Target = NEXT) -> Step:
    return Step(T, "=", Constant(0), then=then)
