"""The ten host functions of a WebAssembly contract. Each has the price, limits and order of checks of its bytecode
opcode (docs/spec/bytecode.md, sections 5 and 6), and records its effects in the bytecode machine's `RunJournal`."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from blake3 import blake3

from quorate.crypto.zip215 import verify_zip215
from quorate.execute.contract_wasm import abi
from quorate.execute.wasm.wasi.meter import FUEL_RESERVE, FuelTank, GuestMemory
from quorate.language.host import EMIT_BYTES_MAX, LOG_BYTES_MAX, Trapped
from quorate.language.journal import RunJournal
from quorate.language.opcodes import (
    DIGEST_BYTES,
    ID_BYTES,
    PUBLIC_KEY_BYTES,
    SIGNATURE_BYTES,
    STATE_LOADED,
    STATE_STORED,
    TABLE,
    Op,
    Surcharge,
    Trap,
)
from quorate.language.state import KEY_BYTES_MAX


class ContractSession:
    """The host's state for one run. A host call discards the run's changes and ends it by raising Trapped, or
    Unresolved if it needs state that this node does not have."""

    def __init__(self, journal: RunJournal, state_bytes_max: int, memory: GuestMemory, tank: FuelTank) -> None:
        self.journal = journal
        self.state_bytes_max = state_bytes_max
        self._memory, self._tank = memory, tank

    def call(self, name: str, operands: tuple[int, ...]) -> int:
        """Execute an import and return its result, or 0 if it has none. Pointers and sizes must not be negative."""
        self.pay(TABLE[abi.IMPORTS[name].op].cycles)
        return _CALLS[name](self, *operands) or 0

    def pay(self, cycles: int) -> None:
        left = self._tank.get_fuel() - cycles
        if left < FUEL_RESERVE:
            raise Trapped(Trap.OUT_OF_CYCLES)
        self._tank.set_fuel(left)

    def pay_length(self, surcharge: Surcharge | None, length: int) -> None:
        if surcharge is not None:
            self.pay(surcharge.of(length))

    def emit(self, pointer: int, size: int) -> None:
        """Record the contract's emitted bytes at the price of EMIT. This can trap, although the run has returned."""
        self.pay(TABLE[Op.EMIT].cycles)
        self.require(pointer, size)
        self.pay_length(TABLE[Op.EMIT].surcharge, size)
        if size > EMIT_BYTES_MAX:
            raise Trapped(Trap.OUTPUT_LIMIT)
        self.journal.emit(self.read(pointer, size))

    def require(self, pointer: int, size: int) -> None:
        """Trap if any part of the range is outside the memory."""
        if self._memory.read(pointer + size, 0) is None:
            raise Trapped(Trap.MEMORY_RANGE)

    def read(self, pointer: int, size: int) -> bytes:
        data = self._memory.read(pointer, size)
        if data is None:
            raise Trapped(Trap.MEMORY_RANGE)
        return data

    def write(self, pointer: int, data: bytes) -> None:
        if not self._memory.write(pointer, data):
            raise Trapped(Trap.MEMORY_RANGE)


def _balance(session: ContractSession, account: int) -> int:
    return session.journal.balance(session.read(account, ID_BYTES))


def _sender(session: ContractSession, out: int) -> None:
    session.write(out, session.journal.context.sender)


def _own_id(session: ContractSession, out: int) -> None:
    session.write(out, session.journal.context.self_id)


def _epoch(session: ContractSession) -> int:
    return session.journal.context.epoch


def _transfer(session: ContractSession, to: int, amount: int) -> int:
    """Transfer the amount and return 1, or return 0 if the contract's balance is too low."""
    if amount < 0:
        raise Trapped(Trap.AMOUNT_RANGE)
    return int(session.journal.transfer(session.read(to, ID_BYTES), amount))


def _log(session: ContractSession, pointer: int, size: int) -> None:
    session.require(pointer, size)
    session.pay_length(TABLE[Op.LOG].surcharge, size)
    if size > LOG_BYTES_MAX:  # check before copying: the range may be most of the memory
        raise Trapped(Trap.OUTPUT_LIMIT)
    session.journal.log(session.read(pointer, size))


def _key(session: ContractSession, pointer: int, size: int) -> bytes:
    if size > KEY_BYTES_MAX:
        raise Trapped(Trap.KEY_SIZE)
    return session.read(pointer, size)


def _store_load(session: ContractSession, key_at: int, key_size: int, out: int, room: int) -> int:
    """Copy at most `room` bytes of a state value, and charge for `room`. Return its full size, or NOTHING."""
    key = _key(session, key_at, key_size)
    session.require(out, room)
    session.pay_length(STATE_LOADED, room)
    value = session.journal.read(key)
    if value is None:
        return abi.NOTHING
    session.write(out, value[:room])
    return len(value)


def _store_save(session: ContractSession, key_at: int, key_size: int, value_at: int, size: int) -> None:
    """Set a state entry. If `size` is NOTHING, remove the entry and ignore `value_at`."""
    key = _key(session, key_at, key_size)
    if size == abi.NOTHING:
        session.journal.write(key, None)
        return
    session.require(value_at, size)
    session.pay_length(STATE_STORED, size)
    if size > session.state_bytes_max:  # check before copying: the range may be most of the memory
        session.journal.read(key)
        raise Trapped(Trap.STATE_SIZE)
    session.journal.write(key, session.read(value_at, size))


def _hash(session: ContractSession, pointer: int, size: int, out: int) -> None:
    """Write the BLAKE3-256 digest of the range to `out`, which may overlap the range."""
    session.require(pointer, size)
    session.require(out, DIGEST_BYTES)
    session.pay_length(TABLE[Op.HASH].surcharge, size)
    session.write(out, blake3(session.read(pointer, size)).digest())


def _verify_sig(session: ContractSession, key: int, message: int, size: int, signature: int) -> int:
    """Return 1 if the Ed25519 signature is valid by the rules of ZIP-215, else 0."""
    public, signed = session.read(key, PUBLIC_KEY_BYTES), session.read(signature, SIGNATURE_BYTES)
    session.require(message, size)
    session.pay_length(TABLE[Op.VERIFY_SIG].surcharge, size)
    return int(verify_zip215(public, session.read(message, size), signed))


_CALLS: Final[dict[str, Callable[..., int | None]]] = {
    "mehr_balance": _balance,
    "mehr_sender": _sender,
    "mehr_self": _own_id,
    "mehr_epoch": _epoch,
    "mehr_transfer": _transfer,
    "mehr_log": _log,
    "mehr_store_load": _store_load,
    "mehr_store_save": _store_save,
    "mehr_hash": _hash,
    "mehr_verify_sig": _verify_sig,
}
