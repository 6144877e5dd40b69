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
    """A readable id of 16 bytes: the name, filled up with zeros."""
    return name.encode()[:ID_BYTES].ljust(ID_BYTES, b"\0")


NOBODY: Final = account("nobody")
"""The sender of calls that name none."""


class Refused(JobFailed):
    """A call failed and changed nothing. `code` is the contract's error code, or 0 unless `trap` is ABORTED. `line` is
    the place in its source, and `reason` the text of its `assert` or `raise`."""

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
    """A contract with its state. A test may read and set id, state, balances and epoch between calls."""

    def __init__(self, compiled: CompiledContract, engine: CallEngine | None = None) -> None:
        self._compiled = compiled
        self._engine = engine or reference_engine()
        self.self_id = address_of(compiled.binary)[:ID_BYTES]
        self.state = ContractState()
        self.epoch = 0
        self.balances: dict[bytes, int] = {}
        self.costs: list[Cost] = []

    def fork(self) -> Replica:
        """Another replica with the same state, balances and epoch. From now on both change independently."""
        other = Replica(self._compiled, self._engine)
        other.state = self.state
        other.epoch = self.epoch
        other.balances = dict(self.balances)
        other.costs = self.costs
        return other

    def fund(self, holder: bytes, amount: int) -> None:
        """Creates `amount` micro-credits and gives them to an account."""
        self.balances[holder] = self.balances.get(holder, 0) + amount

    def call(self, function: str, *arguments: Argument, sender: bytes = NOBODY, deposit: int = 0) -> CallResults:
        """Calls an exported function. Raises Refused if the contract traps; the call then changes nothing. Raises
        UnaffordableJob if the sender cannot pay the deposit, UnknownFunction, and WrongArguments."""
        balances = self._paid(sender, deposit)
        context = Context.of(self.self_id, sender, self.epoch, balances).with_deposit(deposit)
        call = Call(function, tuple(int(one) if isinstance(one, bool) else one for one in arguments), CELL_MAX)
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
        """Checks that a call aborts with `code`, or with a text that contains it. Raises AssertionError if not."""
        try:
            answer = self.call(function, *arguments, sender=sender, deposit=deposit)
        except Refused as refused:
            is_expected = code in refused.reason if isinstance(code, str) else code == refused.code
            if refused.trap != "ABORTED" or not is_expected:
                raise AssertionError(f"expected code {code!r}: {refused.message}") from None
            return refused
        raise AssertionError(f"expected code {code!r}, and {function} returned {answer.results}")

    def _paid(self, sender: bytes, deposit: int) -> dict[bytes, int]:
        """The balances with the deposit in the contract's account."""
        balances = {self.self_id: 0, sender: 0, **self.balances}
        if not 0 <= deposit <= balances[sender]:
            raise UnaffordableJob(
                f"{deposit} of {balances[sender]} micro-credits", field="deposit", fix="fund() the sender"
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
        said = f"{function} ended as {trap}{why} at {line}"
        if outcome.code in CODE_MEANINGS:
            reason = CODE_MEANINGS[outcome.code]
            said += f" ({reason})"
        refused = Refused(said, fix="call fund() for the account that it asks for" if unresolved else "")
        refused.trap, refused.code, refused.line = trap, outcome.code, line
        refused.reason = reason
        return refused
