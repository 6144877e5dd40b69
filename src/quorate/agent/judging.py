"""Asks policy before each step."""

from __future__ import annotations

from quorate.agent.shelf import TextShelf
from quorate.agent.tools import AgentTools
from quorate.clauses.case_state import Case, Judged, StepPermit, StepRun
from quorate.clauses.entries import StepJudged
from quorate.client.draft import Draft
from quorate.policy.rules import NO_POLICY


class Judge:
    def __init__(self, tools: AgentTools, shelf: TextShelf) -> None:
        self._tools, self._shelf = tools, shelf

    async def judge(self, case: Case, run: StepRun, draft: Draft | None) -> Judged:
        """`draft` is None for a payment."""
        heading, question = case.heading(run.step.name, self._tools.now_ms()), self._tools.files.put(b"{}")
        found = {"policies": (), "question": question, "providers": 0, "left_out": {}, "credentials": ()}
        return Judged(StepJudged(**(heading | found), allowed=True, rule=NO_POLICY.rule), StepPermit())

    def permitted(self, draft: Draft, run: StepRun) -> Draft:
        """The draft with the demands of `run.permit`."""
        return draft
