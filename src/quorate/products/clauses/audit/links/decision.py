"""Verifies the policy decision before a step, by evaluating the policies that were then in force again. A `Story` is
the audit's state, and a *link* one line of its report. An emergency *order* raises a policy's quotas for a time."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator
from typing import NamedTuple

from quorate.model.users.grant import did_of
from quorate.policy.facts import JobQuestion, job_facts, offer_facts
from quorate.policy.job_start import judged, shadow_lines
from quorate.policy.rulebook import Rulebook
from quorate.policy.rules import NO_POLICY, Decision, decide_each
from quorate.products.clauses.audit.links.context import Story
from quorate.products.clauses.audit.links.credentials import HeldCredentials, check_credentials
from quorate.products.clauses.audit.links.start import published_text
from quorate.products.clauses.rules.clause import Step
from quorate.products.clauses.rules.log_entries import StepJudged, TextPublished, TextWithdrawn
from quorate.receipt.parsed_receipt import ParsedReceipt, StepFailed, require, short
from quorate.texts.strict_parsers import read_json, time_text, typed

QUESTION_BYTES_MAX = 8 << 20
JUDGING_MS = 10_000
"""The time that a decision may have taken. An emergency order may have expired before the decision was recorded."""
_RULE_ERROR = re.compile(r"(?<=, which fails:).*?(?=; [0-9]{1,9} of [0-9]{1,9} providers left out by |\Z)", re.DOTALL)
"""Matches the error text in the logged line for a rule that failed (`{fault}` in the template `policy_fails`)."""


class Permit(NamedTuple):
    """A decision that was reproduced, with the policies, job count, time and credentials that it relied on."""

    book: Rulebook
    open: int  # how many other jobs of the region were running
    at_ms: int
    start: Decision  # the decision on whether the job may start
    vouched: HeldCredentials  # the credentials that were presented for the decision


class Rulebooks:
    """Tracks the policies and orders through the log, and verifies the signatures of each."""

    def __init__(self, story: Story) -> None:
        self._story = story
        self._book = Rulebook()
        self._ahead = [
            (index, entry)
            for index, entry in story.entries.items()
            if isinstance(entry, TextWithdrawn) or (isinstance(entry, TextPublished) and entry.text != "clause")
        ]

    def between(self, first: int, last: int) -> Iterator[Rulebook]:
        """Yield each rulebook that was in force between two entries, since a text may arrive during a decision."""
        while self._ahead and self._ahead[0][0] < last:
            index, entry = self._ahead.pop(0)
            if index > first:
                yield self._book
            self._book = self._apply_entry(entry)
        yield self._book

    def _apply_entry(self, entry: TextPublished | TextWithdrawn) -> Rulebook:
        if isinstance(entry, TextWithdrawn):
            # If an order could be withdrawn, an older version of it could be published again.
            require(
                entry.digest not in self._book.texts,
                "the agent's owner withdrew a policy or an emergency order, which is not allowed",
            )
            return self._book
        text = published_text(self._story, entry)
        self._book.checked(text, entry.at_ms, self._story.resolver(entry.at_ms))
        return self._book.taking(text)


def check_decision(story: Story, step: Step, entry: StepJudged, books: Collection[Rulebook]) -> Permit | None:
    """Reproduce a logged decision. Return its permit, or None if the step may not start."""
    if step.kind == "pay":  # a payment is decided by each witness's own policy
        require(
            entry.allowed,
            "the log shows a payment as denied, but policies of the agent's owner do not apply to payments",
        )
        return Permit(Rulebook(), 0, entry.at_ms, NO_POLICY, check_credentials(story, step, entry, Rulebook()))
    book, at_ms = _find_rulebook(entry, books)
    question, vouched = _read_question(story, step, entry), check_credentials(story, step, entry, book)
    story.link = f"{step.name}: policy"
    for offer in question.offers if vouched.is_checked else ():
        require(
            offer.get("claims", {}) == vouched.of(offer.get("provider")),
            "an offer lists claims that differ from those that its credentials prove",
        )
    again = judged(book, question, at_ms)
    require(entry.allowed == (again.start.allowed or again.is_full), f"the step is {again.start.line}")
    counted = (entry.providers, entry.left_out) == (again.providers, again.left_out)
    named = (entry.policy, entry.rule) == (again.start.policy, again.start.rule or "-")
    require(counted and named, f"the entry differs from the policy's decision: {again.line}")
    shadows = _strip_errors(shadow_lines(book, question, at_ms))  # from policies that are only on trial
    require(_strip_errors(entry.shadow) == shadows, "the shadow policies decide differently than the entry records")
    story.found(again.line)
    return Permit(book, question.open, at_ms, again.start, vouched) if again.start.allowed else None


def _strip_errors(lines: Iterable[str]) -> list[str]:
    """Remove the error texts of failed rules, which depend on the version of the CEL library."""
    return [_RULE_ERROR.sub("", line) for line in lines]


def _find_rulebook(entry: StepJudged, books: Collection[Rulebook]) -> tuple[Rulebook, int]:
    for at_ms in (entry.at_ms, entry.at_ms - JUDGING_MS):
        for book in books:
            if sorted(book.in_force(at_ms)) == sorted(entry.policies):
                return book, at_ms
    raise StepFailed("the audit log entry lists different policies and orders than those that were in force")


def check_permit(story: Story, permit: Permit, parsed: ParsedReceipt) -> None:
    """Evaluate the policy on the receipt's job and members, since the logged facts come from the agent's owner."""
    core, book = parsed.job.core, permit.book
    facts = job_facts(core)
    again = judged(book, JobQuestion(facts, permit.open, ()), permit.at_ms).start
    require(again.allowed, f"the job that ran is {again.line}")
    named = core.cause and (core.cause.policy, core.cause.rule)
    require(named == (permit.start.policy, permit.start.rule), "the receipt cites a different rule than the decision")
    if core.is_drawn_by_ledger or not book.enforced:
        return
    offers = [
        offer_facts(parsed.offers[one], parsed.operators[one], permit.vouched.of(did_of(one))) for one in parsed.asked
    ]
    unproven = 0
    for member, offer, decision in zip(
        parsed.asked, offers, decide_each(book.enforced, "offer", facts, offers), strict=True
    ):
        # A provider may have presented its credential only after the decision, so the log would lack it.
        may_have = (
            bool(parsed.offers[member].credentials) and not offer["claims"] and _depends_on_credential(book, decision)
        )
        require(decision.allowed or may_have, f"the member {short(member)} is {decision.line}")
        unproven += not decision.allowed
    lack = f"; no credential of {unproven} of them was checked here" if unproven else ""
    story.found(f"the policy allows all {len(offers)} members that were asked{lack}", is_shown=not lack)


def _depends_on_credential(book: Rulebook, refusal: Decision) -> bool:
    """Return whether a credential could have changed this refusal."""
    (policy,) = (one for one in book.enforced if one.id == refusal.policy)
    rules = [one for one in policy.rules if one.name == refusal.rule] or [one for one in policy.rules if one.allows]
    return any(one.reads & {("offer", "proven"), ("offer", "")} for one in rules)


def check_date(story: Story, permit: Permit, parsed: ParsedReceipt) -> None:
    """Mark the link as unproven if an order or credential expired between the decision and the ledger's job date."""
    opened_ms = parsed.opened.time_ms
    ended = [f"the order {one.id}" for one in permit.book.orders if permit.at_ms < one.until_ms <= opened_ms]
    ended += [f"the credential {name}" for name in permit.vouched.ended_by(story, opened_ms)]
    if ended:
        dates = f"decided at {time_text(permit.at_ms)}, but the ledger dates the job {time_text(opened_ms)}"
        story.found(f"{dates}, after the end of {', '.join(ended)}", is_shown=False)


def _read_question(story: Story, step: Step, entry: StepJudged) -> JobQuestion:
    clause, content = story.clause, story.file(entry.question, f"what the policy was asked about {step.name}")
    question = typed(read_json(content, "question", bytes_max=QUESTION_BYTES_MAX), JobQuestion, "question")
    expected = {"region": clause.region, "domain": clause.domain, "risk": clause.risk, "clause": clause.name}
    expected |= {"step": step.name, "data_class": step.data_class, "purpose": step.purpose}
    for name, value in {**expected, "private": step.private}.items():
        require(
            question.job.get(name) == value,
            f"the policy was evaluated with a different {name} than the clause specifies",
        )
    return question
