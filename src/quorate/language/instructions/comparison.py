"""The signed comparison opcodes EQ NEQ LT GT LTE GTE. They push 1 for true and 0 for false."""

from __future__ import annotations

from collections.abc import Callable

from quorate.language.machine import Machine
from quorate.language.opcodes import Op


def equal(m: Machine) -> None:
    b = m.pop()
    a = m.pop()
    m.charge(Op.EQ)
    m.push(int(a == b))
    m.advance()


def unequal(m: Machine) -> None:
    b = m.pop()
    a = m.pop()
    m.charge(Op.NEQ)
    m.push(int(a != b))
    m.advance()


def less(m: Machine) -> None:
    b = m.pop()
    a = m.pop()
    m.charge(Op.LT)
    m.push(int(a < b))
    m.advance()


def greater(m: Machine) -> None:
    b = m.pop()
    a = m.pop()
    m.charge(Op.GT)
    m.push(int(a > b))
    m.advance()


def less_or_equal(m: Machine) -> None:
    b = m.pop()
    a = m.pop()
    m.charge(Op.LTE)
    m.push(int(a <= b))
    m.advance()


def greater_or_equal(m: Machine) -> None:
    b = m.pop()
    a = m.pop()
    m.charge(Op.GTE)
    m.push(int(a >= b))
    m.advance()


INSTRUCTIONS: dict[Op, Callable[[Machine], None]] = {
    Op.EQ: equal,
    Op.NEQ: unequal,
    Op.LT: less,
    Op.GT: greater,
    Op.LTE: less_or_equal,
    Op.GTE: greater_or_equal,
}
