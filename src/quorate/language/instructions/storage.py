"""The opcodes LOAD STORE MSIZE. The mode byte of LOAD and STORE selects memory, a local or the contract's state."""

from __future__ import annotations

from collections.abc import Callable

from quorate.language.host import Trapped
from quorate.language.machine import Machine, signed, unsigned
from quorate.language.opcodes import STATE_LOADED, STATE_STORED, WIDTH, Mode, Op, Trap
from quorate.language.state import KEY_BYTES_MAX
from quorate.language.verify import mode_of

REMOVE = -1
"""The length that makes STORE remove a state entry. LOAD pushes the same value for a missing entry."""


def _key_span(m: Machine, pointer: int, length: int) -> slice:
    if not 0 <= length <= KEY_BYTES_MAX:
        raise Trapped(Trap.KEY_SIZE)
    return m.span(pointer, length)


def load(m: Machine) -> None:
    mode = mode_of(m.instruction.immediate)
    m.charge(Op.LOAD)
    if mode is Mode.STATE:
        _load_state(m)
    elif mode is Mode.LOCAL:
        m.push(m.frame.locals[m.instruction.immediate - Mode.LOCAL])
    elif mode is not None:
        data = m.memory[m.span(m.pop(), WIDTH[mode])]
        m.push(signed(int.from_bytes(data, "little")))
    m.advance()


def _load_state(m: Machine) -> None:
    """Copy up to `room` bytes of a state entry, charge for `room`, and push its full size, or -1 if it is missing."""
    pointer, length, destination, room = m.pop_many(4)
    key, out = _key_span(m, pointer, length), m.span(destination, room)
    m.charge_length(STATE_LOADED, room)
    value = m.journal.read(bytes(m.memory[key]))
    if value is None:
        m.push(REMOVE)
        return
    copied = value[:room]
    m.memory[out.start : out.start + len(copied)] = copied
    m.push(len(value))


def store(m: Machine) -> None:
    mode = mode_of(m.instruction.immediate)
    m.charge(Op.STORE)
    if mode is Mode.STATE:
        _store_state(m)
    elif mode is Mode.LOCAL:
        m.frame.locals[m.instruction.immediate - Mode.LOCAL] = m.pop()
    elif mode is not None:
        value, pointer = m.pop(), m.pop()
        m.memory[m.span(pointer, WIDTH[mode])] = unsigned(value).to_bytes(8, "little")[: WIDTH[mode]]
    m.advance()


def _store_state(m: Machine) -> None:
    """Set a state entry, or remove it if `size` is -1, in which case `source` is ignored."""
    pointer, length, source, size = m.pop_many(4)
    key = _key_span(m, pointer, length)
    if size == REMOVE:
        m.journal.write(bytes(m.memory[key]), None)
        return
    data = m.span(source, size)
    m.charge_length(STATE_STORED, size)
    m.journal.write(bytes(m.memory[key]), bytes(m.memory[data]))


def memory_size(m: Machine) -> None:
    size = len(m.memory)
    m.charge(Op.MSIZE)
    m.push(size)
    m.advance()


INSTRUCTIONS: dict[Op, Callable[[Machine], None]] = {
    Op.LOAD: load,
    Op.STORE: store,
    Op.MSIZE: memory_size,
}
