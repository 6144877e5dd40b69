"""Runs the steps of a clause locally, with the jobs that its agent would submit. Nothing is sent or paid."""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Literal

import msgspec

from quorate import errors
from quorate.client.draft import Draft
from quorate.client.drafting.builder import Builder
from quorate.client.drafting.defaults import AskedLimits
from quorate.client.formatting.units import printable
from quorate.client.local.local_run import require_providers_sandbox, run_here
from quorate.market.amount_formatting import in_credits
from quorate.products.clauses.agent.drafts import run_builder, step_arguments
from quorate.products.clauses.cli.named_files import named_file
from quorate.products.clauses.rules import conditions
from quorate.products.clauses.rules.clause import Clause, Input, Step
from quorate.products.clauses.rules.events import Event
from quorate.products.clauses.rules.payment_keys import KEY_BYTES, payment_key
from quorate.texts.cel import Fault

TrialEnd = Literal["done", "pays", "not met", "failed", "not run"]


class TriedCase(msgspec.Struct, frozen=True):
    """The outcome of a trial case, and the step at which it ended. `not run` is not a defect of the clause: it means
    that this machine lacks something, such as a runtime or a sealed file."""

    event: str
    step: str
    end: TrialEnd
    words: str  # the reason or result, as it is printed


class Trial:
    """A local run of one case. `unwritten` holds the wheel lists that `clause sign` would write."""

    def __init__(self, file: Path, clause: Clause, unwritten: Mapping[str, bytes], event: Event) -> None:
        self._file, self._clause, self._unwritten, self._event = file, clause, unwritten, event
        self._stdout: dict[str, bytes] = {}
        self._seen: dict[str, Any] = {}  # each step's output, as conditions read it

    def run(self, paid: dict[bytes, str]) -> TriedCase:
        """Run the steps. `paid` maps the payment keys of earlier trials to their event ids, and is updated."""
        for step in self._clause.steps:
            try:
                end, message = self._try_payment(step, paid) if step.kind == "pay" else self._try_job(step)
            except (errors.JobError, errors.WrongArguments) as error:
                end, message = "failed", error.message
            except (errors.UserError, errors.WorldError) as error:
                cause = str(errors.QuorateError(error.message, field=error.field, limit=error.limit))
                end, message = ("not run", str(error)) if _is_local_problem(error) else ("failed", cause)
            if end != "done":
                break
        return TriedCase(self._event.id, step.name, end, printable(message))

    def _try_payment(self, step: Step, paid: dict[bytes, str]) -> tuple[TrialEnd, str]:
        amount = conditions.amount_of(step, self._event, self._seen)
        if isinstance(amount, Fault):
            return "failed", conditions.describe_amount_error(amount, is_private=False)
        if not amount:
            return "done", "nothing is owed"
        if (key := bytes.fromhex(payment_key(step, self._event))[:KEY_BYTES]) in paid:
            return "done", f"{paid[key]} has the same {', '.join(step.once_for)}, so nothing is paid"
        paid[key] = self._event.id
        return "pays", f"{in_credits(amount)} to {self._clause.name_of(step.to)}"

    def _try_job(self, step: Step) -> tuple[TrialEnd, str]:
        if step.kind == "call":
            self._arguments(step)
            return "not run", "a contract call needs the ledger"
        # Fix all limits: an open limit would default to this machine's capacity, which the real case does not get.
        draft = dataclasses.replace(self._draft(step), left_open=frozenset())
        require_providers_sandbox(draft)
        (ran,), (log,), _ = run_here(draft)
        if not ran.ok:
            last = log.decode(errors="replace").strip().splitlines()[-1:]
            return "failed", ": ".join((f"the program ended with {ran.status.replace('_', ' ')}", *last))[:500]
        self._stdout[step.name] = ran.written
        self._seen[step.name] = output = conditions.step_output(step, ran.written)
        answer = conditions.goes_on(step, self._event, self._seen)
        if isinstance(answer, Fault):
            return "failed", f"`go_on` cannot be evaluated: {answer.reason}"
        return "done" if answer else "not met", conditions.output_words(step, output)

    def _draft(self, step: Step) -> Draft:
        program = b"" if step.kind == "function" else self._read(step.program)
        if step.kind == "proved":  # run the same program, but skip the proof
            builder = Builder().bytecode(program, step.function, self._arguments(step), public=True)
            return builder.everyday(AskedLimits(fuel=step.fuel)).build()
        inputs = {each.name: self._input(each) for each in step.inputs}
        return run_builder(step, program, inputs, self._read(step.wheels) if step.wheels else b"").build()

    def _arguments(self, step: Step) -> list[int | bytes]:
        return step_arguments(step, self._event, self._seen)

    def _input(self, given: Input) -> bytes:
        if given.step:
            return self._stdout[given.step]
        is_file = given.is_sealed or given.source == "file"
        return self._read(given.name) if is_file else conditions.event_input(given.source, self._event)

    def _read(self, name: str) -> bytes:
        return self._unwritten.get(name) or named_file(self._file, self._clause, name)


def _is_local_problem(error: errors.QuorateError) -> bool:
    """Return whether the error is caused by something this machine lacks. Other errors would also hit the agent."""
    lacks = errors.WorldError | errors.UnreadableFile | errors.NoSuchFunction
    return isinstance(error, lacks) or error.field in ("here", "wheels")
