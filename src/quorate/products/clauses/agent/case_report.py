"""Builds the human-readable report of a case from its log entries and files."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Sequence

from quorate.errors import Gone
from quorate.market.amount_formatting import in_credits
from quorate.model.responses.case_views import CaseLine, CaseStanding, CaseView
from quorate.products.clauses.agent.case_files import CaseFiles
from quorate.products.clauses.rules import log_entries as kinds
from quorate.products.clauses.rules.case_state import CaseState, StepRun
from quorate.products.clauses.rules.clause import Clause
from quorate.products.clauses.rules.conditions import output_words, reading_words, step_output
from quorate.products.clauses.rules.step_files import KeptOutput
from quorate.texts.signed import read_signed
from quorate.texts.strict_parsers import time_text

DOING = {"judging": "waits for its turn", "starting": "starts", "running": "runs", "cancelling": "is being cancelled"}


def standing_of(case: CaseState) -> CaseStanding:
    if case.ended_ms and case.end:
        return case.end
    return "waiting" if case.is_waiting else "owed" if case.is_owed else "open"


def case_view(case: CaseState, short: str) -> CaseView:
    start, waits_for = case.start, next((run.waits_for for run in case.runs if run.waits_for), "")
    is_early = case.is_waiting and case.due_ms > case.last_ms
    return CaseView(
        case=case.id,
        short=short,
        clause=start.labels.clause,
        clause_digest=start.clause,
        source=start.source,
        event_id=start.event_id,
        state=standing_of(case),
        reason=f"starts at {time_text(case.due_ms)}" if is_early else case.reason or waits_for,
        step=case.last_step,
        attempt=case.attempt,
        priority=case.priority,
        started_ms=start.at_ms,
        ended_ms=case.ended_ms,
        paid_micro=case.paid_micro,
        changes=case.changes,
    )


class CaseStory:
    """Builds the lines of a case's report. Final lines never change, and come before the others."""

    def __init__(self, clause: Clause, case: CaseState, files: CaseFiles) -> None:
        self._clause, self._case, self._files = clause, case, files
        self._decision: object = None
        self._approvals = Counter[int]()

    def lines(self, entries: Sequence[kinds.Entry]) -> tuple[CaseLine, ...]:
        past = [line for entry in entries if (line := self._line(entry))]
        return (*past, *map(self._build_running_line, self._case.runs))

    def _line(self, entry: kinds.Entry) -> CaseLine | None:
        match entry:
            case kinds.CaseStarted():
                name = entry.source.partition("/")[0]
                reading = _unless_gone(lambda: reading_words(self._clause, self._files.event))
                taken = f"; takes over case {entry.takes_over[:8]}" if entry.takes_over else ""
                return CaseLine("trigger", name, reading, _unless_gone(self._signers) + taken, 1)
            case kinds.StepJudged():
                return self._build_policy_line(entry)
            case kinds.StepVoted():
                return self._build_vote_line(entry)
            case kinds.StepLate():
                return CaseLine("late", entry.step, "late", f"was due at {time_text(entry.due_ms)}", entry.attempt)
            case kinds.StepObjected():
                how = f"{self._name_of(entry.witness)}: {entry.rule!a}"
                return CaseLine("objection", entry.step, "a witness objects", how, entry.attempt)
            case kinds.PaymentApproved():
                self._approvals[entry.attempt] += 1
            case kinds.PaymentMade():
                return self._build_payment_line(entry)
            case kinds.CaseRewound():
                how = f"from step {entry.step}: {entry.reason}"
                return CaseLine("rewind", "rewind", f"attempt {entry.attempt}", how, entry.attempt)
        return None

    def _signers(self) -> str:
        if not self._clause.on.senders:
            return "written by the agent"
        signed = (each.keyid for each in read_signed(self._files.file(self._case.start.event), None).signatures)
        return "signed by " + ", ".join(self._name_of(did) for did in signed if did in self._clause.on.senders)

    def _build_policy_line(self, entry: kinds.StepJudged) -> CaseLine | None:
        """Return the line for a policy decision, or None if it adds nothing to the report."""
        if not entry.allowed:
            return CaseLine("policy", "policy", f"denies step {entry.step}", f'"{entry.rule}"', entry.attempt)
        decision = (entry.attempt, entry.providers, entry.left_out)
        if not entry.policies or self._clause.step(entry.step).kind == "pay" or decision == self._decision:
            return None
        self._decision = decision
        out = sum(entry.left_out.values())
        rules = ", ".join(f'"{rule}"' for rule in sorted(entry.left_out))
        how = f"{out} left out: {rules}" if out else f'allowed by "{entry.rule}"'
        return CaseLine(
            "policy", "policy", f"{entry.providers} of {entry.providers + out} providers", how, entry.attempt
        )

    def _build_vote_line(self, entry: kinds.StepVoted) -> CaseLine:
        step, name = self._clause.step(entry.step), entry.output
        if name is None:
            return CaseLine("step", entry.step, "no result", entry.reason, entry.attempt, job=entry.job)

        def found() -> str:
            kept = KeptOutput.of(self._files.file(name), private=step.private)
            stdout = kept.output.stdout
            return output_words(step, step_output(step, stdout)) or f"{len(stdout):,} bytes"

        how = "proved (beta)" if entry.proof else f"{entry.agreed} of {entry.asked} agree"
        how += ", sealed" if step.private else ""
        how += f"; {entry.reason}" if entry.reason else ""
        return CaseLine("step", entry.step, _unless_gone(found), how, entry.attempt, job=entry.job, verified=True)

    def _build_payment_line(self, entry: kinds.PaymentMade) -> CaseLine:
        times = "once" if entry.amount_micro == self._case.paid_micro else f"in attempt {entry.attempt}"
        how = f"{in_credits(entry.amount_micro)} to {self._name_of(entry.to)}, {times}"
        agreeing = self._agreeing(self._approvals[entry.attempt])
        return CaseLine("payment", entry.step, agreeing, how, entry.attempt, job=entry.job)

    def _agreeing(self, approvals: int) -> str:
        return f"{approvals} of {self._case.witnesses} witnesses agree"

    def _build_running_line(self, run: StepRun) -> CaseLine:
        name, attempt = run.step.name, self._case.attempt
        if run.asked:
            how = f"{in_credits(run.asked.amount_micro)} owed to {self._name_of(run.asked.to)}"
            agreeing = self._agreeing(len(run.approvers))
            how += f"; {run.waits_for.removeprefix(f'{agreeing}; ')}" if run.waits_for else ""
            return CaseLine("payment", name, agreeing, how, attempt, final=False)
        doing = "waits" if run.waits_for else DOING.get(run.stage, "starts")
        return CaseLine("step", name, doing, run.waits_for, attempt, final=False, job=run.job)

    def _name_of(self, did_or_id: str) -> str:
        name = self._clause.name_of(did_or_id)
        return name[:24] if name == did_or_id else name


def _unless_gone(words: Callable[[], str]) -> str:
    try:
        return words()
    except Gone:
        return "(deleted)"
