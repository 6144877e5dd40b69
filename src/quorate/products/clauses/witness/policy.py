"""A witness's policy, and the decisions that follow from it for steps and payments. This module does no I/O.

A clause is accepted by the digest of its text, which names the authorities, senders, programs, cover and receiver. A
text that the agent's owner publishes unilaterally therefore never leads to an approval.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass

from quorate.credentials.verify import TrustFiles
from quorate.errors import BadText, InvalidField
from quorate.market.amount_formatting import in_credits
from quorate.model.responses.admission_views import MemberView
from quorate.model.users.grant import did_of
from quorate.policy.facts import SAMPLE, JobQuestion, job_facts, offer_facts
from quorate.policy.job_start import judged
from quorate.policy.read import Policy
from quorate.policy.rulebook import Rulebook
from quorate.policy.rules import decide_each
from quorate.products.clauses.rules.clause import Clause, Step
from quorate.products.clauses.rules.cover import (
    TIME_MS_MAX,
    UNLIMITED,
    CoverState,
    is_keyed_by_id,
    office_choice,
    payout_of,
)
from quorate.products.clauses.rules.events import AHEAD_MS_MAX, Event
from quorate.products.clauses.rules.log_entries import Entry, PaymentAsked
from quorate.products.clauses.rules.payment_keys import ID_FIELDS, rule_of
from quorate.products.clauses.rules.triggers import start_ms
from quorate.products.clauses.rules.witness_statements import RULE_CHARACTERS_MAX
from quorate.receipt.parsed_receipt import ParsedReceipt
from quorate.texts.strict_parsers import time_text


@dataclass(frozen=True)
class WitnessPolicy:
    """The settings of a witness. `clauses` is keyed by digest. `trust` returns its own DID documents and status lists.
    `trusts_sealed` accepts clauses whose amount the agent's owner could influence through a private step, and
    `trusts_providers` accepts new clauses without operators. `ends_covers` consents to end a cover once nothing is due.
    `trusted_events` are the digests of signed events that are accepted although their sender's keys were replaced."""

    log_key: str
    clauses: Mapping[str, Clause]
    policies: tuple[Policy, ...] = ()
    corrections: bool = True  # whether it approves a higher amount after a rewind
    trust: Callable[[], TrustFiles] = TrustFiles
    trusts_sealed: bool = False
    trusts_providers: bool = False
    ends_covers: bool = False
    trusted_events: tuple[str, ...] = ()

    def __post_init__(self) -> None:
        if not all(re.fullmatch("[0-9a-f]{64}", one) for one in self.trusted_events):
            raise InvalidField(
                "the value of --trust-event is not a SHA-256 digest",
                field="trust-event",
                fix="copy the 64 digits from the witness's refusal",
            )
        for clause in self.clauses.values():
            if clause.steps[-1].kind != "pay":
                raise BadText(
                    "the clause makes no payment, so it has no witnesses", field=clause.id, fix="omit this clause"
                )
            if clause.on.kind == "after":
                message = (
                    "the clause starts after another case, so the agent's owner could create two such cases for one "
                    "event"
                )
                raise BadText(message, field=clause.id, fix="pay in the clause that receives the signed event")
            if (choice := office_choice(clause)) and not self.trusts_sealed:
                fix = "ask for a version that pins and discloses its sealed inputs, or add --trust-sealed"
                raise BadText(f"{choice}, so the agent's owner could choose the amount", field=clause.id, fix=fix)
        if shadow := next((policy for policy in self.policies if policy.shadow), None):
            raise BadText(
                "this policy is in shadow mode, but a witness always enforces its policies",
                field=shadow.id,
                fix="remove `shadow`",
            )


def objection_to(
    policy: WitnessPolicy, clause: Clause, step: Step, asked: JobQuestion | None, theirs: Sequence[Policy]
) -> str:
    """Return the rule by which the witness denies a step, or "". `asked` is the input that the agent gave to its own
    policies, `theirs`. Facts from the clause override those that the agent reports."""
    if step.kind == "pay":
        return ""
    sent = asked.job if asked else {}
    job = {name: sent[name] if type(sent.get(name)) is type(one) else one for name, one in SAMPLE["job"].items()}
    job |= {"region": clause.region, "domain": clause.domain, "risk": clause.risk, "clause": clause.name}
    job |= {"step": step.name, "data_class": step.data_class, "purpose": step.purpose, "private": step.private}
    job |= {"here": False, "drawn_by_ledger": step.kind == "call"}
    job |= {"privacy": "sealed" if step.private else "none", "simulated": False}
    job |= {} if step.kind == "call" else {"proof": step.proof}  # the contract's owner sets a call's method
    question = JobQuestion(job, asked.open if asked else 0, asked.offers if asked else ())
    return _refusing_rule(policy, question, theirs)


def objection_to_run(policy: WitnessPolicy, parsed: ParsedReceipt, asked: JobQuestion | None) -> str:
    """Like `objection_to`, for a job that has run. The job and its members are read from the receipt. Only the claims
    of their credentials come from the agent's policy input, which the check of the case has verified."""
    claims = {offer.get("provider"): offer.get("claims", {}) for offer in (asked.offers if asked else ())}
    members = (
        offer_facts(parsed.offers[one], parsed.operators[one], claims.get(did_of(one), {})) for one in parsed.asked
    )
    return _refusing_rule(policy, JobQuestion(job_facts(parsed.job.core), 0, tuple(members)), ())


def _refusing_rule(policy: WitnessPolicy, question: JobQuestion, theirs: Sequence[Policy]) -> str:
    own = judged(Rulebook(policy.policies), question, 0)
    refusals = [] if own.start.allowed else [own.start]
    if own.offers:
        allowed = decide_each(theirs, "offer", question.job, question.offers)
        refusals += [
            mine for mine, other in zip(own.offers, allowed, strict=True) if other.allowed and not mine.allowed
        ]
    rule = refusals[0].reason if refusals else ""
    return "".join(character if " " <= character <= "~" else "?" for character in rule[:RULE_CHARACTERS_MAX])


def warning_of_operators(clause: Clause, members: Iterable[MemberView]) -> str:
    """Warn of operators that are not members. Refusing instead would let one stop all payments by leaving."""
    named = {name for step in clause.steps for name in step.operators}
    free = ", ".join(sorted(named - {one.operator for one in members if one.state != "removed"}))
    return free and f"{clause.id} names operators that are not members: {free}; whoever gets such a name can vote"


def refusal_of_time(clause: Clause, event: Event, since_ms: int, now_ms: int) -> str:
    """Return why the event's time is unacceptable, or "". The agent writes the log's dates, so the witness uses its own
    clock. Otherwise it could pay for a flood of ten years ago, or for next year's scheduled runs."""
    if event.at_ms > now_ms + AHEAD_MS_MAX:
        return f"the event is dated {time_text(event.at_ms)}, which is in the future"
    if start_ms(clause, event, event.at_ms) < since_ms - clause.on.late_ms:
        return f"the event of {time_text(event.at_ms)} was too old when this witness began; --since moves that time"
    return ""


def refusal_of_end(clause: Clause, cover: CoverState, witness: bytes, epoch_ms: int, now_ms: int) -> str:
    """Return why the cover cannot end now, or "". Other witnesses' votes are ignored, because they could be bogus."""
    if (keyed := cover.keyed) is None or keyed.until_ms == UNLIMITED:
        return "it was created without --until"
    if now_ms < (from_ms := max(keyed.end_epoch * epoch_ms, keyed.until_ms + clause.on.late_ms)):
        return f"events and claims may come until {time_text(min(from_ms, TIME_MS_MAX))}"
    return "this witness has approved a payment that has not been made" if cover.has_open_votes(witness) else ""


def refusal_of_money(policy: WitnessPolicy, cover: CoverState, asked: PaymentAsked, entries: Sequence[Entry]) -> str:
    """Return why the cover must not pay, or "". Only a later attempt of the case that paid an event may add to it."""
    payout = payout_of(asked)
    # The audit accepts an event id's key in the format of either kind of cover. A plain one would pay once for each.
    if payout.event.startswith(rule_of(ID_FIELDS)) != is_keyed_by_id(cover):
        return "the payment is requested under the key of another kind of cover"
    if refusal := cover.refusal(payout):
        return refusal
    if (paid := cover.paid(payout.event)) is None:
        return ""
    if not cover.due_micro(payout):
        return f"the event was already paid {in_credits(paid.amount_micro)}"
    earlier = (one.trail for one in entries if isinstance(one, PaymentAsked) and one.attempt < asked.attempt)
    if paid.trail.hex() not in earlier:
        return "the event was paid in another case: under another id, version, clause or log"
    return "" if policy.corrections else "this witness approves no corrections"
