"""The input and the output of a contract run, as frozen values. A run has no other access to the outside."""

from __future__ import annotations

from collections.abc import Mapping
from enum import StrEnum
from typing import Final

import msgspec

from quorate.errors import InvalidField
from quorate.language.opcodes import CELL_MAX, ID_BYTES, Trap
from quorate.language.state import Change

LOG_BYTES_MAX: Final = 1 << 16
"""The maximum total size of the log records of one run."""
LOG_RECORDS_MAX: Final = 256
EMIT_BYTES_MAX: Final = 1 << 16
TRANSFERS_MAX: Final = 256
DEPOSIT_ID: Final = b"quorate:deposit."
"""A reserved account id whose balance is the call's deposit, so that engines need no instruction to read a deposit."""

Argument = int | bytes


class CallStatus(StrEnum):
    """How a run ended.

    UNRESOLVED means that the run needed a state or a balance that is not available here. That is not the contract's
    error and never counts as a vote. The call can run again once the data is available.
    """

    OK = "ok"
    TRAP = "trap"
    UNRESOLVED = "unresolved"


class Call(msgspec.Struct, frozen=True):
    """A call of a contract's function.

    Args:
        function: The name of the function.
        arguments: Its arguments. Default: none.
        cycles_max: The maximum number of execution cycles. The contract's own limit also applies. Default: no further
            limit.
    """

    function: str
    arguments: tuple[Argument, ...] = ()
    cycles_max: int = CELL_MAX

    def __post_init__(self) -> None:
        if not 1 <= self.cycles_max <= CELL_MAX:
            raise InvalidField(
                "the value is out of range for this setting of a contract call",
                field="cycles_max",
                limit="1 to 2^63 - 1",
            )


class Context(msgspec.Struct, frozen=True):
    """Everything that a contract call can know about the ledger. All of it is recorded with the call.

    Args:
        self_id: The 16-byte id of the contract.
        sender: The 16-byte id of the calling account.
        epoch: The ledger's epoch. Default: 0.
        balances: Sorted pairs of account id and micro-credits. A balance that is not listed is unknown, not zero.
    """

    self_id: bytes
    sender: bytes
    epoch: int = 0
    balances: tuple[tuple[bytes, int], ...] = ()

    def __post_init__(self) -> None:
        if {len(self.self_id), len(self.sender), *(len(account) for account, _ in self.balances)} != {ID_BYTES}:
            raise InvalidField(
                "an account id in the call has the wrong length", field="context", limit=f"{ID_BYTES} bytes"
            )
        if not 0 <= self.epoch <= CELL_MAX:
            raise InvalidField(
                "the value is out of range for this setting of a contract call", field="epoch", limit="0 to 2^63 - 1"
            )
        amounts = [amount for _, amount in self.balances]
        if min(amounts, default=0) < 0 or sum(amounts) > CELL_MAX:
            raise InvalidField(
                "in the contract call, a balance is below zero, or the balances total more than 2^63 - 1",
                field="balances",
            )
        if [account for account, _ in self.balances] != sorted({account for account, _ in self.balances}):
            raise InvalidField(
                "in the contract call, the balances are not in order, or list one account twice", field="balances"
            )

    @classmethod
    def of(cls, self_id: bytes, sender: bytes, epoch: int = 0, balances: Mapping[bytes, int] | None = None) -> Context:
        """Create a context from a mapping of balances.

        Args:
            self_id: The 16-byte id of the contract.
            sender: The 16-byte id of the calling account.
            epoch: The ledger's epoch. Default: 0.
            balances: The balances that the call may read, in micro-credits by account id. Default: none.
        """
        return cls(self_id, sender, epoch, tuple(sorted((balances or {}).items())))

    def with_deposit(self, amount: int) -> Context:
        """Return a copy of this context in which the contract's `deposit()` returns an amount.

        Args:
            amount: The deposit, in micro-credits. It stays unknown if the sum of all balances would overflow.
        """
        balances = {**dict(self.balances), DEPOSIT_ID: amount}
        if sum(balances.values()) > CELL_MAX:
            del balances[DEPOSIT_ID]
        return Context.of(self.self_id, self.sender, self.epoch, balances)


class Transfer(msgspec.Struct, frozen=True):
    """A payment of `amount` from the contract's own account to the account `to`."""

    to: bytes
    amount: int


class CallEnd(msgspec.Struct, frozen=True):
    """The outcome of a run, on which all engines must agree in every field.

    `pc` is the last instruction started, and `code` is the argument of ABORT. Later fields are empty unless it is OK.
    """

    status: CallStatus
    trap: Trap
    pc: int
    cycles: int
    code: int = 0
    results: tuple[int, ...] = ()
    logs: tuple[bytes, ...] = ()
    emitted: bytes = b""
    changes: tuple[Change, ...] = ()
    transfers: tuple[Transfer, ...] = ()


class Trapped(Exception):
    """Raised inside the interpreter to end a run with a trap. The interpreter converts it to a CallEnd."""

    def __init__(self, trap: Trap, code: int = 0) -> None:
        super().__init__(trap.name)
        self.trap, self.code = trap, code


class Unresolved(Exception):
    """Raised if a run needs a state or a balance that is not available. The interpreter converts it to a CallEnd."""


class EngineFault(Exception):
    """Raised if a call has no outcome because the engine or this machine failed, and not the contract."""
