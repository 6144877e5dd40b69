"""Checks the log entries of a case in order. Each must follow from the earlier ones, which reveals any gap. A `Story`
is the audit's state, and the *office* is the agent's owner. A step named `LATE` runs only after a missed deadline."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from quorate.products.clauses.audit.links import job, payment
from quorate.products.clauses.audit.links.context import Story
from quorate.products.clauses.audit.links.decision import Permit, Rulebooks, check_date, check_decision, check_permit
from quorate.products.clauses.rules import log_entries as log
from quorate.products.clauses.rules.approvals import Approval
from quorate.products.clauses.rules.clause import LATE, Step
from quorate.products.clauses.rules.conditions import goes_on
from quorate.products.clauses.rules.parser import steps_read_by
from quorate.receipt.parsed_receipt import StepFailed, require
from quorate.texts.cel import Fault

OfStep = log.StepJudged | log.StepSubmitted | log.StepVoted | log.StepLate | log.StepObjected | log.CaseRewound
OfPayment = log.PaymentAsked | log.PaymentApproved | log.PaymentMade


@dataclass
class Attempt:
    """The progress of one attempt. `place` counts the finished steps. `halt` is the outcome that the entries so far
    require, if any. `unasked` names the steps whose condition to continue (`go_on`) reads an undisclosed output."""

    number: int = 1
    place: int = 0
    unasked: frozenset[str] = frozenset()
    halt: str = ""
    end: str = ""
    is_late: bool = False  # a step has missed its deadline
    objectors: set[str] = field(default_factory=set)
    permits: dict[str, Permit | None] = field(default_factory=dict)  # by step name; None if it was denied
    running: dict[str, tuple[log.StepSubmitted, Permit]] = field(default_factory=dict)
    asked: log.PaymentAsked | None = None  # the payment request, once it is logged
    is_amount_shown: bool = False
    approvals: dict[str, Approval] = field(default_factory=dict)


class CaseWalk:
    """Checks the entries of one case, one at a time. `trail` holds the entries checked so far."""

    def __init__(self, story: Story, index: int) -> None:
        self.story = story
        self.attempt = Attempt()
        self.paid_micro = 0
        self._unpaid: dict[int, Attempt] = {}
        """The attempts whose requested payment is still missing. Its receipt may appear at any later time."""
        self.trail = [story.records.entries[index]]
        self._steps = story.clause.steps
        self._books = Rulebooks(story)
        self._before = index
        self._index = index

    def take(self, index: int, entry: log.Entry) -> None:
        story = self.story
        self._before = self._index
        self._index = index
        story.link = f"entry {index}"
        if not isinstance(entry, OfStep | OfPayment | log.CaseEnded):
            raise StepFailed("the case starts twice in the audit log")
        step = None if isinstance(entry, log.CaseEnded) else story.clause.step(entry.step)
        require(entry.at_ms >= story.entries[self._before].at_ms, "the entry is dated before the entry that it follows")
        require(entry.labels == story.clause.labels(step), "the entry's labels differ from those of the clause")
        is_rewind = isinstance(entry, log.CaseRewound)
        if not (isinstance(entry, log.PaymentApproved | log.PaymentMade) and entry.attempt in self._unpaid):
            require(
                entry.attempt == self.attempt.number + is_rewind,
                "the entry belongs to a different attempt: a rewind is missing",
            )
            require(is_rewind or not self.attempt.end, "the entry follows the end of the case")
        name, check = _CHECKS[type(entry)]
        story.link = f"{step.name}: {name}" if step else name
        check(self, step, entry)
        self.trail.append(story.records.entries[index])

    def _require_turn(self, step: Step) -> None:
        now = self.attempt
        if step.name == LATE:
            require(now.is_late and LATE not in self.story.results, "no step was late")
        else:
            require(not now.halt, f"the case continues, although it is {now.halt}")
            require(
                self._steps[now.place : now.place + 1] == (step,), "it is not this step's turn: an entry is missing"
            )
        require(step.name not in now.running, "the vote on the step's earlier job is missing")

    def _halt(self, step: Step, end: str) -> None:
        if step.name != LATE:
            self.attempt.halt = end

    def judged(self, step: Step, entry: log.StepJudged) -> None:
        self._require_turn(step)
        books = list(self._books.between(self._before, self._index))
        self.attempt.permits[step.name] = check_decision(self.story, step, entry, books)
        if not entry.allowed:
            self._halt(step, "denied")

    def _permit(self, step: Step) -> Permit:
        self._require_turn(step)
        if (permit := self.attempt.permits.get(step.name)) is None:
            raise StepFailed("no decision has allowed the step, according to the audit log")
        return permit

    def submitted(self, step: Step, entry: log.StepSubmitted) -> None:
        require(step.kind != "pay", "the log shows a job for a payment step, which has none")
        self.attempt.running[step.name] = (entry, self._permit(step))

    def voted(self, step: Step, entry: log.StepVoted) -> None:
        story, (submitted, permit) = self.story, self.attempt.running.pop(step.name, (None, None))
        if submitted is None or permit is None or submitted.job != entry.job:
            raise StepFailed("in the audit log, no entry says that this job was submitted")
        parsed = job.check_receipt(story, step, entry) if entry.verified or entry.receipt else None
        if parsed:
            job.check_program(story, step, parsed.job.core)
            story.link = f"{step.name}: members"
            check_permit(story, permit, parsed)
            story.link = f"{step.name}: date"
            check_date(story, permit, parsed)
            story.link = f"{step.name}: input"
            job.check_input(story, step, submitted, parsed)
            story.link = f"{step.name}: run"
        if parsed and entry.verified:
            job.check_output(story, step, entry, parsed)
            self._go_on(step)
            return
        vote = parsed.receipt.verdict.vote if parsed else None
        has_result = vote is not None and vote.status == "success"
        message = "the members agreed on a result, but the office has not used it" if has_result else "no result"
        story.found(f"{message}: {entry.reason}", is_shown=parsed is not None and not has_result)
        if step.kind != "call":  # a contract call that lost a race is retried
            self._halt(step, "failed")

    def _go_on(self, step: Step) -> None:
        story, now = self.story, self.attempt
        story.link = f"{step.name}: go_on"
        if step.go_on and story.hidden((step.name, *steps_read_by(step.go_on))):
            now.unasked |= {step.name}
            story.found(f"{step.go_on.text}, evaluated on a sealed result", is_shown=False)
        elif step.go_on:
            answer = goes_on(step, story.event, story.values)
            story.found(f"{step.go_on.text}: {'no answer' if isinstance(answer, Fault) else 'yes' if answer else 'no'}")
            if answer is not True:
                self._halt(step, "failed" if isinstance(answer, Fault) else "not met")
                return
        now.place += step.name != LATE

    def late(self, step: Step, entry: log.StepLate) -> None:
        require(step.within_ms is not None and entry.due_ms <= entry.at_ms, "the step was not late")
        self.attempt.is_late = True
        self.story.found("the step missed its deadline", is_shown=False)

    def objected(self, step: Step, entry: log.StepObjected) -> None:
        payment.check_objection(self.story, entry)
        self.attempt.objectors.add(entry.witness)

    def owed(self, step: Step, entry: log.PaymentAsked) -> None:
        self._permit(step)
        require(
            step.kind == "pay" and self.attempt.asked is None,
            "the clause has no such payment, or it is requested twice",
        )
        self.attempt.is_amount_shown = payment.check_asked(self.story, step, entry, self.trail)
        self.attempt.asked = entry
        self._unpaid[entry.attempt] = self.attempt

    def _find_payment_request(self, entry: log.PaymentApproved | log.PaymentMade) -> tuple[log.PaymentAsked, Attempt]:
        attempt = self._unpaid.get(entry.attempt)
        if attempt is None or attempt.asked is None or attempt.asked.step != entry.step:
            raise StepFailed(
                "the audit log has an entry about a payment, but no payment was requested, or it was already made"
            )
        return attempt.asked, attempt

    def approved(self, step: Step, entry: log.PaymentApproved) -> None:
        asked, attempt = self._find_payment_request(entry)
        require(entry.witness not in attempt.approvals, "one witness is counted twice")
        attempt.approvals[entry.witness] = payment.check_approval(self.story, asked, entry)

    def paid(self, step: Step, entry: log.PaymentMade) -> None:
        asked, attempt = self._find_payment_request(entry)
        payment.check_paid(self.story, asked, attempt.approvals, entry)
        self.paid_micro += entry.amount_micro
        attempt.place += 1
        del self._unpaid[entry.attempt]

    def rewound(self, step: Step, entry: log.CaseRewound) -> None:
        now, story = self.attempt, self.story
        require(bool(now.end or now.asked), "the previous attempt has no end: an entry is missing")
        require(step in self._steps[: now.place + 1], "the case had not reached this step")
        kept = [each.name for each in self._steps[: self._steps.index(step)]]
        story.results = {name: story.results[name] for name in kept}
        self.attempt = Attempt(entry.attempt, len(kept), now.unasked.intersection(kept))
        story.found(f"attempt {entry.attempt} begins here: {entry.reason}", is_shown=False)

    def ended(self, step: None, entry: log.CaseEnded) -> None:
        now, end = self.attempt, entry.end
        require(not now.running, "the vote on a job is missing")
        if end == "stopped":
            require(bool(now.objectors), "no witness has objected")
        elif now.halt:
            require(end == now.halt, f"the entries end the case as {now.halt}, not as {end}")
        # Anyone can sign an objection, and the export lists neither the witnesses nor how many must object.
        is_shown = end != "stopped" and (bool(now.halt) or self._is_end_shown(end))
        now.end = end
        self.story.found(end + (f": {entry.reason}" if entry.reason else ""), is_shown=is_shown)

    def _is_end_shown(self, end: str) -> bool:
        """Check an outcome that no decision, vote or condition forced, and return whether the export proves it."""
        now = self.attempt
        done, rest = self._steps[: now.place], self._steps[now.place :]
        if done and done[-1].name in now.unasked and end in ("not met", "failed"):
            return False
        require(end != "not met", "the case ends as not met, but no condition was false")
        if end in ("failed", "denied"):
            require(bool(rest), f"all steps are done, so the case cannot be {end}")
            return False
        require(
            (end == "paid") == bool(self.paid_micro), "the way the case ends does not match the payments in its entries"
        )
        if not rest:
            return True
        require(rest[0].kind == "pay", f"the step {rest[0].name} is missing")
        due = payment.amount_due(self.story, rest[0])
        require(
            due in (None, 0) or now.asked is not None, "the clause owes a payment, but the agent has requested none"
        )
        return due == 0


_CHECKS: dict[type, tuple[str, Callable[[CaseWalk, Any, Any], None]]] = {
    log.StepJudged: ("policy", CaseWalk.judged),
    log.StepSubmitted: ("job", CaseWalk.submitted),
    log.StepVoted: ("run", CaseWalk.voted),
    log.StepLate: ("late", CaseWalk.late),
    log.StepObjected: ("objection", CaseWalk.objected),
    log.PaymentAsked: ("amount", CaseWalk.owed),
    log.PaymentApproved: ("approval", CaseWalk.approved),
    log.PaymentMade: ("payment", CaseWalk.paid),
    log.CaseRewound: ("rewind", CaseWalk.rewound),
    log.CaseEnded: ("end", CaseWalk.ended),
}
