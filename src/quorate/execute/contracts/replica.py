"""A contract with its state on this machine, for tests. Calls work as on a ledger.

A call sees its sender, the epoch, and the balances of accounts. The contract has the deposit before the function
starts, and its payments are made after the function has returned. A refused call changes nothing. Nothing is sent
anywhere. A test may choose any sender, so a replica gives none of the guarantees of a ledger.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from quorate.errors import JobFailed, UnaffordableJob
from quorate.execute.contracts.engines import CallEngine, CallRequest, reference_engine
from quorate.language import abort_texts
from quorate.language.binary import address_of
from quorate.language.compiler.program import CompiledContract
from quorate.language.compiler.scope import CODE_MEANINGS
from quorate.language.host import Argument, Call, CallEnd, CallStatus, Context, Transfer
from quorate.language.opcodes import CELL_MAX, ID_BYTES
from quorate.language.state import ContractState


def account(name: str) -> bytes:
    """Return a readable 16-byte account id for tests: the name, padded with zeros.

    Args:
        name: Any name. Only its first 16 bytes are used.
    """
    return name.encode()[:ID_BYTES].ljust(ID_BYTES, b"\0")


NOBODY: Final = account("nobody")
"""The sender of calls that name none."""


class Refused(JobFailed):
    """A call of a `Replica` failed, and changed nothing.

    Attributes:
        trap: The reason why the engine stopped the call.
        code: The contract's error code if the contract aborted, and otherwise 0.
        line: The position in the contract's source.
        reason: The message of the contract's `assert` or `raise`.
    """

    trap: str = ""
    code: int = 0
    line: str = ""
    reason: str = ""


class Cost(NamedTuple):
    """The cost of one call. `trap` is NONE if the call returned."""

    function: str
    cycles: int
    trap: str


class CallResults(NamedTuple):
    """The results of a call."""

    results: tuple[int, ...]
    emitted: bytes
    logs: tuple[bytes, ...]
    transfers: tuple[Transfer, ...]
    cycles: int

    @property
    def value(self) -> int:
        """The result of a function with a single result."""
        (result,) = self.results
        return result


class Replica:
    """A contract with its state that runs on this machine, for tests. You may set its attributes between calls.

    Args:
        compiled: The contract, from `compile_contract`.
        engine: The engine that runs calls. Default: the reference interpreter.

    Attributes:
        self_id: The 16-byte id of the contract's own account.
        state: The contract's stored state.
        balances: The balance of each account, in micro-credits.
        epoch: The ledger epoch that the contract sees.
    """

    def __init__(self, compiled: CompiledContract, engine: CallEngine | None = None) -> None:
        self._compiled = compiled
        self._engine = engine or reference_engine()
        self.self_id = address_of(compiled.binary)[:ID_BYTES]
        self.state = ContractState()
        self.epoch = 0
        self.balances: dict[bytes, int] = {}
        self.costs: list[Cost] = []

    def fork(self) -> Replica:
        """Return an independent copy with the same state, balances and epoch."""
        other = Replica(self._compiled, self._engine)
        other.state = self.state
        other.epoch = self.epoch
        other.balances = dict(self.balances)
        other.costs = self.costs
        return other

    def fund(self, holder: bytes, amount: int) -> None:
        """Create credits and add them to an account.

        Args:
            holder: The 16-byte id of the account.
            amount: The amount, in micro-credits.
        """
        self.balances[holder] = self.balances.get(holder, 0) + amount

    def call(self, function: str, *arguments: Argument, sender: bytes = NOBODY, deposit: int = 0) -> CallResults:
        """Call an exported function of the contract, apply its changes, and return its results.

        Args:
            function: The name of the contract's function.
            *arguments: The arguments of the function.
            sender: The 16-byte id of the calling account; see `account`. Default: a placeholder account.
            deposit: The amount that the sender pays to the contract, in micro-credits. Default: 0.

        Raises:
            Refused: The contract trapped. The call changed nothing.
            UnaffordableJob: The sender cannot pay the deposit.
            UnknownFunction: The contract exports no such function.
            WrongArguments: The arguments do not match the function's parameters.
        """
        balances = self._apply_deposit(sender, deposit)
        context = Context.of(self.self_id, sender, self.epoch, balances).with_deposit(deposit)
        call = Call(
            function,
            tuple(int(argument) if isinstance(argument, bool) else argument for argument in arguments),
            CELL_MAX,
        )
        outcome = self._engine(CallRequest(self._compiled.binary, None, call, self.state, context))
        self.costs.append(Cost(function, outcome.cycles, outcome.trap.name))
        if outcome.status is not CallStatus.OK:
            raise self._refusal(function, outcome)
        for transfer in outcome.transfers:
            balances[self.self_id] -= transfer.amount
            balances[transfer.to] = balances.get(transfer.to, 0) + transfer.amount
        self.balances = balances
        self.state = self.state.updated(outcome.changes)
        return CallResults(outcome.results, outcome.emitted, outcome.logs, outcome.transfers, outcome.cycles)

    def refuses(
        self, code: int | str, function: str, *arguments: Argument, sender: bytes = NOBODY, deposit: int = 0
    ) -> Refused:
        """Assert that a call aborts in the expected way, and return the error.

        Args:
            code: The expected error code, or a string that the error's message must contain.
            function: The name of the contract's function.
            *arguments: The arguments of the function.
            sender: The 16-byte id of the calling account; see `account`. Default: a placeholder account.
            deposit: The amount that the sender pays to the contract, in micro-credits. Default: 0.

        Raises:
            AssertionError: The call succeeded, or failed in another way.
        """
        try:
            result = self.call(function, *arguments, sender=sender, deposit=deposit)
        except Refused as refused:
            is_expected = code in refused.reason if isinstance(code, str) else code == refused.code
            if refused.trap != "ABORTED" or not is_expected:
                raise AssertionError(f"expected code {code!r}: {refused.message}") from None
            return refused
        raise AssertionError(f"expected code {code!r}, and {function} returned {result.results}")

    def _apply_deposit(self, sender: bytes, deposit: int) -> dict[bytes, int]:
        """Return a copy of the balances with the deposit moved from the sender to the contract."""
        balances = {self.self_id: 0, sender: 0, **self.balances}
        if not 0 <= deposit <= balances[sender]:
            raise UnaffordableJob(
                f"the deposit is negative or exceeds the sender's balance: {deposit} of {balances[sender]} "
                "micro-credits",
                field="deposit",
                fix="call fund() for the sender",
            )
        balances[sender] -= deposit
        balances[self.self_id] += deposit
        return balances

    def _refusal(self, function: str, outcome: CallEnd) -> Refused:
        place = self._compiled.lines.get(outcome.pc)
        line = f"{place.file}:{place.line}" if place else f"instruction {outcome.pc}"
        unresolved = outcome.status is CallStatus.UNRESOLVED
        trap = "UNRESOLVED" if unresolved else outcome.trap.name
        reason = abort_texts.text_of(self._compiled.binary, outcome.code)
        why = f', "{reason}"' if reason else f", code {outcome.code}" if outcome.code else ""
        message = f"{function} ended as {trap}{why} at {line}"
        if outcome.code in CODE_MEANINGS:
            reason = CODE_MEANINGS[outcome.code]
            message += f" ({reason})"
        refused = Refused(message, fix="call fund() for the account that it asks for" if unresolved else "")
        refused.trap, refused.code, refused.line = trap, outcome.code, line
        refused.reason = reason
        return refused
