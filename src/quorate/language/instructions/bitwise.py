"""The bitwise opcodes AND OR XOR NOT SHL SHR, on 64-bit values. A shift count outside 0 to 63 traps."""

from __future__ import annotations

from collections.abc import Callable

from quorate.language.host import Trapped
from quorate.language.machine import Machine, signed, unsigned
from quorate.language.opcodes import Op, Trap


def both(m: Machine) -> None:
    b = m.pop()
    a = m.pop()
    m.charge(Op.AND)
    m.push(a & b)
    m.advance()


def either(m: Machine) -> None:
    b = m.pop()
    a = m.pop()
    m.charge(Op.OR)
    m.push(a | b)
    m.advance()


def differing(m: Machine) -> None:
    b = m.pop()
    a = m.pop()
    m.charge(Op.XOR)
    m.push(a ^ b)
    m.advance()


def inverted(m: Machine) -> None:
    a = m.pop()
    m.charge(Op.NOT)
    m.push(~a)
    m.advance()


def _count(b: int) -> int:
    if not 0 <= b <= 63:
        raise Trapped(Trap.SHIFT_RANGE)
    return b


def shift_left(m: Machine) -> None:
    """Shift left, and discard the bits that overflow."""
    b = m.pop()
    a = m.pop()
    m.charge(Op.SHL)
    m.push(signed(unsigned(a) << _count(b)))
    m.advance()


def shift_right(m: Machine) -> None:
    """Shift right logically: the top bits become zero, even for a negative value."""
    b = m.pop()
    a = m.pop()
    m.charge(Op.SHR)
    m.push(signed(unsigned(a) >> _count(b)))
    m.advance()


INSTRUCTIONS: dict[Op, Callable[[Machine], None]] = {
    Op.AND: both,
    Op.OR: either,
    Op.XOR: differing,
    Op.NOT: inverted,
    Op.SHL: shift_left,
    Op.SHR: shift_right,
}
