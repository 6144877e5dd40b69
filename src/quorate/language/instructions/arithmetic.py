"""The opcodes ADD SUB MUL DIV MOD NEG ABS MIN MAX. They work on signed 64-bit integers, and trap on overflow."""

from __future__ import annotations

from collections.abc import Callable

from quorate.language.host import Trapped
from quorate.language.machine import Machine, in_range
from quorate.language.opcodes import Op, Trap


def add(m: Machine) -> None:
    b = m.pop()
    a = m.pop()
    m.charge(Op.ADD)
    m.push(in_range(a + b))
    m.advance()


def sub(m: Machine) -> None:
    b = m.pop()
    a = m.pop()
    m.charge(Op.SUB)
    m.push(in_range(a - b))
    m.advance()


def mul(m: Machine) -> None:
    b = m.pop()
    a = m.pop()
    m.charge(Op.MUL)
    m.push(in_range(a * b))
    m.advance()


def _divisor(b: int) -> int:
    if b == 0:
        raise Trapped(Trap.DIVISION_BY_ZERO)
    return b


def div(m: Machine) -> None:
    """Divide, rounding toward zero. -2^63 divided by -1 overflows."""
    b = m.pop()
    a = m.pop()
    m.charge(Op.DIV)
    size = abs(a) // abs(_divisor(b))
    m.push(in_range(size if (a < 0) == (b < 0) else -size))
    m.advance()


def mod(m: Machine) -> None:
    """Push the remainder of DIV, which has the sign of `a`. -2^63 modulo -1 is 0."""
    b = m.pop()
    a = m.pop()
    m.charge(Op.MOD)
    size = abs(a) % abs(_divisor(b))
    m.push(-size if a < 0 else size)
    m.advance()


def neg(m: Machine) -> None:
    a = m.pop()
    m.charge(Op.NEG)
    m.push(in_range(-a))
    m.advance()


def absolute(m: Machine) -> None:
    a = m.pop()
    m.charge(Op.ABS)
    m.push(in_range(abs(a)))
    m.advance()


def smaller(m: Machine) -> None:
    b = m.pop()
    a = m.pop()
    m.charge(Op.MIN)
    m.push(min(a, b))
    m.advance()


def larger(m: Machine) -> None:
    b = m.pop()
    a = m.pop()
    m.charge(Op.MAX)
    m.push(max(a, b))
    m.advance()


INSTRUCTIONS: dict[Op, Callable[[Machine], None]] = {
    Op.ADD: add,
    Op.SUB: sub,
    Op.MUL: mul,
    Op.DIV: div,
    Op.MOD: mod,
    Op.NEG: neg,
    Op.ABS: absolute,
    Op.MIN: smaller,
    Op.MAX: larger,
}
