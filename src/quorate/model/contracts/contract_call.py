"""A call of a deployed contract: the data that it may read, its arguments, and its outcome.

`ContractCall` is part of the job, so the caller signs it and the ledger sees it. The call's sender is the job's
requester. `CallArguments` is the job's input. `CallOutcome` is its output, which members vote on and the ledger
applies.
"""

from typing import Annotated, Final, Literal

import msgspec

from quorate.errors import InvalidField
from quorate.model.contracts.contract import CONTRACT_STATE_MAX, ID_BYTES, PARAMETERS_MAX
from quorate.model.serialization.codec import Part, Value
from quorate.model.units import AMOUNT_MAX, KIB, MIB, Count, Hash, Micro, Word

BALANCES_MAX: Final = 16
TRANSFERS_MAX: Final = 256
LOGS_MAX: Final = 256
LOGGED_BYTES_MAX: Final = 64 * KIB
"""The maximum total size of one call's log records. The same limit applies to the bytes that it emits."""
ARGUMENT_BYTES_MAX: Final = MIB
CALL_OUTCOME_BYTES_MAX: Final = 240 * KIB
"""The ledger must receive the whole outcome, so a call with a larger one ends with `output_limit`."""
CALL_OUTCOME: Final = "application/vnd.quorate.call-outcome"
"""The media type that marks the output of a bytecode job as a `CallOutcome`."""

Id = Annotated[bytes, msgspec.Meta(min_length=ID_BYTES, max_length=ID_BYTES)]
Cell = Annotated[int, msgspec.Meta(ge=-(1 << 63), le=AMOUNT_MAX)]


class Balance(Part, frozen=True):
    """The balance of an account. `account` is the short id that contracts use."""

    account: Id
    amount_micro: Micro


class ContractCall(Part, frozen=True):
    """What the call runs on: the contract's current `state` and `version`, and the `engine` of the providers that run
    its calls. `balances` always has the contract's balance, including `deposit_micro`, which the caller pays when the
    call takes effect. It also has the balances of other accounts that the caller looked up. The ledger opens the escrow
    only if all of this is true at that moment."""

    contract: Hash
    state: Hash
    version: Count
    epoch: Count
    engine: Word
    deposit_micro: Micro
    balances: Annotated[tuple[Balance, ...], msgspec.Meta(min_length=1, max_length=BALANCES_MAX)]

    def __post_init__(self) -> None:
        """`balances` is sorted by account, each account once, and its sum is below 2^63. It has the contract's own
        balance, which is at least `deposit_micro`."""
        accounts = [balance.account for balance in self.balances]
        if accounts != sorted(set(accounts)):
            raise InvalidField(
                "in the contract call, the balances are not in order, or list one account twice", field="balances"
            )
        own = self.balance(self.self_id)
        if own is None:
            raise InvalidField(
                "in the contract call, the balances do not include the contract's own account", field="balances"
            )
        if own < self.deposit_micro:
            raise InvalidField(
                "the deposit is more than the contract's balance, which must include it", field="deposit_micro"
            )
        if sum(balance.amount_micro for balance in self.balances) > AMOUNT_MAX:
            raise InvalidField(
                "in the contract call, the balances add up to more than the maximum amount",
                field="balances",
                limit=str(AMOUNT_MAX),
            )

    @property
    def self_id(self) -> bytes:
        """The short id that the contract sees as its own."""
        return bytes(self.contract[:ID_BYTES])

    def balance(self, account: bytes) -> int | None:
        """Return the balance of `account`, or None if the call does not include it."""
        return next((known.amount_micro for known in self.balances if known.account == account), None)


class CallWorld(Value, frozen=True, tag="call_world"):
    """All data that a call may read, as passed to the worker that runs it. It is never sent to another node. `state`
    has the bytes of the state whose key is `call.state`."""

    size_max = CONTRACT_STATE_MAX + MIB

    call: ContractCall
    sender: Id
    state: bytes


class CallArgument(Part, frozen=True):
    """One argument: either a number or bytes."""

    number: Cell | None
    data: bytes | None

    def __post_init__(self) -> None:
        """Exactly one of `number` and `data` is given."""
        if (self.number is None) == (self.data is None):
            raise InvalidField(
                "in a contract call, an argument must be either a number or bytes, and this one is both or neither",
                field="values",
            )


class CallArguments(Value, frozen=True, tag="call_arguments"):
    """The arguments, in the order of the function's parameters."""

    size_max = ARGUMENT_BYTES_MAX

    values: Annotated[tuple[CallArgument, ...], msgspec.Meta(max_length=PARAMETERS_MAX)]


class StateChange(Part, frozen=True):
    """A key of the state with its new value. None removes the key."""

    key: Annotated[bytes, msgspec.Meta(max_length=128)]
    value: bytes | None


class ContractTransfer(Part, frozen=True):
    """The contract pays `amount_micro` to `to`."""

    to: Id
    amount_micro: Micro


class CallOutcome(Value, frozen=True, tag="call_outcome"):
    """How the call ended, with its exact cycles. `state` is the key of the new state: the old state with `changes`
    applied. Unless the call ended `ok`, it changes nothing and has no results, logs, emitted bytes or transfers. `code`
    is the argument of ABORT, and `pc` is the program counter at the end of the run."""

    size_max = CALL_OUTCOME_BYTES_MAX

    status: Literal["ok", "trap", "unresolved"]  # unresolved: the run needed a state or a balance that it lacked
    trap: Word
    code: Cell
    pc: Count
    cycles: Count
    results: Annotated[tuple[Cell, ...], msgspec.Meta(max_length=PARAMETERS_MAX)]
    logs: Annotated[tuple[bytes, ...], msgspec.Meta(max_length=LOGS_MAX)]
    emitted: Annotated[bytes, msgspec.Meta(max_length=LOGGED_BYTES_MAX)]
    state: Hash
    changes: tuple[StateChange, ...]
    transfers: Annotated[tuple[ContractTransfer, ...], msgspec.Meta(max_length=TRANSFERS_MAX)]

    def __post_init__(self) -> None:
        """Unless `status` is `ok`, there are no results, logs, emitted entries, changes or transfers."""
        if self.status == "ok":
            return
        for name in ("results", "logs", "emitted", "changes", "transfers"):
            if getattr(self, name):
                raise InvalidField(
                    "in the outcome of a contract call, this field must be empty for a call that did not succeed",
                    field=name,
                )
