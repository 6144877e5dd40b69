"""Reads the files that a case stores outside the log: its event, programs, inputs and outputs."""

from __future__ import annotations

from functools import cached_property
from typing import Any

from quorate.errors import Gone
from quorate.products.clauses.agent.context import AgentContext
from quorate.products.clauses.audit.attachments import unsalted
from quorate.products.clauses.rules.case_state import CaseState
from quorate.products.clauses.rules.clause import Clause, Input
from quorate.products.clauses.rules.conditions import event_input, step_output
from quorate.products.clauses.rules.events import Event, kept_event
from quorate.products.clauses.rules.log_entries import FileName, StepInput, file_name
from quorate.products.clauses.rules.step_files import KeptOutput


class CaseFiles:
    """The files of one case. Every method raises Gone if a file was deleted."""

    def __init__(self, tools: AgentContext, clause: Clause, case: CaseState) -> None:
        self._files = tools.files
        self._clause = clause
        self._case = case

    def file(self, name: FileName) -> bytes:
        if (content := self._files.get(name)) is None:
            raise Gone(f"the agent no longer stores the file {name}", field="case")
        return content

    @cached_property
    def event(self) -> Event:
        """The event that started the case. Its signatures were verified when it arrived."""
        return kept_event(self._clause, self.file(self._case.start.event))

    @cached_property
    def seen(self) -> dict[str, Any]:
        """The outputs of the verified steps, in the form that conditions evaluate."""
        steps = map(self._clause.step, self._case.outputs)
        return {step.name: step_output(step, self.kept(step.name).output.stdout) for step in steps}

    def kept(self, step: str) -> KeptOutput:
        output = self._case.outputs[step]
        return KeptOutput.of(self.file(output.file), private=output.private)

    def input(self, given: Input) -> tuple[StepInput, bytes]:
        """Return an input's log record, and the content that the program reads."""
        if given.step:
            output = self._case.outputs[given.step]
            name, is_salted, content = output.file, output.private, self.kept(given.step).output.stdout
        elif given.is_sealed:
            name, is_salted = self._case.sealed[given.name], True
            content = unsalted(self.file(name))
        elif given.source == "file":
            name, is_salted = self._clause.files[given.name], False
            content = self.file(name)
        else:
            content = event_input(given.source, self.event)
            name, is_salted = file_name(content), False
        return StepInput(name=given.name, source=given.source, digest=name, salted=is_salted), content
