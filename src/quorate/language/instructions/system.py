"""The opcodes BALANCE SENDER SELF EPOCH TRANSFER LOG EMIT, which read a call's context and produce its effects.

Effects are buffered in the journal, and apply only if the run succeeds.
"""

from __future__ import annotations

from collections.abc import Callable

from quorate.language.host import Trapped
from quorate.language.machine import Machine
from quorate.language.opcodes import ID_BYTES, TABLE, Op, Trap


def balance(m: Machine) -> None:
    account = m.pop()
    m.charge(Op.BALANCE)
    m.push(m.journal.balance(bytes(m.memory[m.span(account, ID_BYTES)])))
    m.advance()


def sender(m: Machine) -> None:
    destination = m.pop()
    m.charge(Op.SENDER)
    m.memory[m.span(destination, ID_BYTES)] = m.journal.context.sender
    m.advance()


def own_id(m: Machine) -> None:
    destination = m.pop()
    m.charge(Op.SELF)
    m.memory[m.span(destination, ID_BYTES)] = m.journal.context.self_id
    m.advance()


def epoch(m: Machine) -> None:
    number = m.journal.context.epoch
    m.charge(Op.EPOCH)
    m.push(number)
    m.advance()


def transfer(m: Machine) -> None:
    """Pay an amount from the contract and push 1, or push 0 if its balance is too low."""
    to, amount = m.pop_many(2)
    m.charge(Op.TRANSFER)
    if amount < 0:
        raise Trapped(Trap.AMOUNT_RANGE)
    account = bytes(m.memory[m.span(to, ID_BYTES)])
    m.push(int(m.journal.transfer(account, amount)))
    m.advance()


def log(m: Machine) -> None:
    pointer, length = m.pop_many(2)
    m.charge(Op.LOG)
    data = m.span(pointer, length)
    m.charge_length(TABLE[Op.LOG].surcharge, length)
    m.journal.log(bytes(m.memory[data]))
    m.advance()


def emit(m: Machine) -> None:
    pointer, length = m.pop_many(2)
    m.charge(Op.EMIT)
    data = m.span(pointer, length)
    m.charge_length(TABLE[Op.EMIT].surcharge, length)
    m.journal.emit(bytes(m.memory[data]))
    m.advance()


INSTRUCTIONS: dict[Op, Callable[[Machine], None]] = {
    Op.BALANCE: balance,
    Op.SENDER: sender,
    Op.SELF: own_id,
    Op.EPOCH: epoch,
    Op.TRANSFER: transfer,
    Op.LOG: log,
    Op.EMIT: emit,
}
