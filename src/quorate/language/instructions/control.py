"""The control flow opcodes JMP JZ JNZ CALL RET HALT ABORT."""

from __future__ import annotations

from collections.abc import Callable

from quorate.language.host import Trapped
from quorate.language.machine import Machine
from quorate.language.opcodes import Op, Trap


def jump(m: Machine) -> None:
    m.charge(Op.JMP)
    target = m.instruction.immediate
    m.pc = target


def jump_if_zero(m: Machine) -> None:
    flag = m.pop()
    m.charge(Op.JZ)
    taken = flag == 0
    m.pc = m.instruction.immediate if taken else m.instruction.after


def jump_if_not_zero(m: Machine) -> None:
    flag = m.pop()
    m.charge(Op.JNZ)
    taken = flag != 0
    m.pc = m.instruction.immediate if taken else m.instruction.after


def call(m: Machine) -> None:
    """Call a function, whose arguments become its first locals. CALL_DEPTH is checked before STACK_OVERFLOW."""
    callee = m.contract.binary.functions[m.instruction.immediate]
    m.charge(Op.CALL)
    m.call(callee)


def ret(m: Machine) -> None:
    """Return the function's whole stack to the caller as results, or end the run if there is no caller."""
    m.charge(Op.RET)
    m.leave()


def halt(m: Machine) -> None:
    """End the whole run successfully and without results, from any call depth."""
    m.charge(Op.HALT)
    m.end(())


def abort(m: Machine) -> None:
    code = m.pop()
    m.charge(Op.ABORT)
    raise Trapped(Trap.ABORTED, code)


INSTRUCTIONS: dict[Op, Callable[[Machine], None]] = {
    Op.JMP: jump,
    Op.JZ: jump_if_zero,
    Op.JNZ: jump_if_not_zero,
    Op.CALL: call,
    Op.RET: ret,
    Op.HALT: halt,
    Op.ABORT: abort,
}
