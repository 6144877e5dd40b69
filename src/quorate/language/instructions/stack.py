"""The opcodes PUSH POP DUP SWAP OVER ROT, which rearrange the operand stack."""

from __future__ import annotations

from collections.abc import Callable

from quorate.language.machine import Machine
from quorate.language.opcodes import Op


def push(m: Machine) -> None:
    value = m.instruction.immediate
    m.charge(Op.PUSH)
    m.push(value)
    m.advance()


def pop(m: Machine) -> None:
    m.pop()
    m.charge(Op.POP)
    m.advance()


def dup(m: Machine) -> None:
    a = m.pop()
    m.charge(Op.DUP)
    m.push(a)
    m.push(a)
    m.advance()


def swap(m: Machine) -> None:
    b = m.pop()
    a = m.pop()
    m.charge(Op.SWAP)
    m.push(b)
    m.push(a)
    m.advance()


def over(m: Machine) -> None:
    b = m.pop()
    a = m.pop()
    m.charge(Op.OVER)
    m.push(a)
    m.push(b)
    m.push(a)
    m.advance()


def rot(m: Machine) -> None:
    """Move the third value from the top of the stack to the top."""
    a, b, c = m.pop_many(3)
    m.charge(Op.ROT)
    m.push(b)
    m.push(c)
    m.push(a)
    m.advance()


INSTRUCTIONS: dict[Op, Callable[[Machine], None]] = {
    Op.PUSH: push,
    Op.POP: pop,
    Op.DUP: dup,
    Op.SWAP: swap,
    Op.OVER: over,
    Op.ROT: rot,
}
