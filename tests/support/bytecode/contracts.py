"""Compiled contracts, run by the reference."""

from __future__ import annotations

from quorate.language.compiler.program import compile_contract
from quorate.language.host import Argument, Call, CallEnd, CallStatus, Context
from quorate.language.reference import run
from quorate.language.state import ContractState
from quorate.language.verify import VerifiedContract, load

SELF, SENDER = b"\xaa" * 16, b"\xbb" * 16
CONTEXT = Context(SELF, SENDER)


class Contracted:
    """A contract with its state, called like an object."""

    def __init__(self, source: str, name: str = "contract.py") -> None:
        self.compiled = compile_contract(source, name)
        self.contract: VerifiedContract = load(self.compiled.binary)
        self.state = ContractState()

    def call(self, function: str, *arguments: Argument, context: Context = CONTEXT) -> CallEnd:
        """How the call ended; the state moves on if it ended well."""
        outcome = run(self.contract, Call(function, arguments), self.state, context)
        if outcome.status is CallStatus.OK:
            self.state = self.state.updated(outcome.changes)
        return outcome

    def ok(self, function: str, *arguments: Argument, context: Context = CONTEXT) -> CallEnd:
        """The outcome of a call that has to end well."""
        outcome = self.call(function, *arguments, context=context)
        assert outcome.status is CallStatus.OK, (function, outcome, self.line_of(outcome))
        return outcome

    def value(self, function: str, *arguments: Argument) -> int:
        """The one result."""
        (result,) = self.ok(function, *arguments).results
        return result

    def line_of(self, outcome: CallEnd) -> str:
        """Where in the source the run ended."""
        line = self.compiled.lines[outcome.pc]
        return f"{line.file}:{line.line}"
