"""Checks a case's payment: its amount, the witnesses' approvals and the transfer. A `Story` is the audit's state."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from quorate.market.amount_formatting import in_credits
from quorate.products.clauses.audit.links.context import Story
from quorate.products.clauses.audit.links.job import receipt_in, require_after_event
from quorate.products.clauses.rules.approvals import Approval, approval_in
from quorate.products.clauses.rules.clause import Step
from quorate.products.clauses.rules.conditions import amount_of
from quorate.products.clauses.rules.log_entries import (
    PaymentApproved,
    PaymentAsked,
    PaymentMade,
    StepObjected,
    trail_of,
)
from quorate.products.clauses.rules.payment_keys import fill_key_fields, payment_key
from quorate.products.clauses.rules.witness_statements import Objection, opened_testimony
from quorate.receipt.parsed_receipt import ParsedReceipt, require
from quorate.texts.cel import Fault


def amount_due(story: Story, step: Step) -> int | Fault | None:
    """Return the amount that the step must pay, or None if it depends on an output that is not disclosed."""
    assert step.amount is not None
    return None if story.hidden_from(step.amount) else amount_of(step, story.event, story.values)


def check_asked(story: Story, step: Step, request: PaymentAsked, before: Sequence[bytes]) -> bool:
    """Check a payment request, and return whether its amount was recomputed. `before` has the earlier entries."""
    require(
        request.contract == step.contract,
        "the payment is requested from a different contract than the clause specifies",
    )
    require(request.to == step.to, "the receiver differs from the one in the clause")
    # A cover pays once per key. If the step names no event fields for it (`once_for`), the key's format depends on the
    # cover, which an auditor cannot read. So both formats are accepted.
    keys = (payment_key(step, story.event), payment_key(fill_key_fields(step), story.event))
    require(request.event in keys, "the payment is requested for a different event")
    require(
        request.trail == trail_of(before),
        "the payment's trail (the digest of the earlier entries) does not match: an entry is missing, added or changed",
    )
    require(
        0 < request.amount_micro <= (step.amount_micro_max or request.amount_micro),
        "the clause does not allow this amount",
    )
    due = amount_due(story, step)
    gives = due.reason if isinstance(due, Fault) else in_credits(due or 0)
    require(
        due is None or due == request.amount_micro,
        f"the payment requests {in_credits(request.amount_micro)}, but the clause gives {gives}",
    )
    how = "from a sealed result" if due is None else "as the clause computes it"
    story.found(
        f"{in_credits(request.amount_micro)} to {story.clause.name_of(step.to)}, {how}", is_shown=due is not None
    )
    return due is not None


def check_approval(story: Story, asked: PaymentAsked, entry: PaymentApproved) -> Approval:
    receipt = receipt_in(story, entry.receipt, "the receipt of an approval")
    approval = approval_in(receipt, asked, story.records.network)
    require(
        (approval.witness, approval.job) == (entry.witness, entry.job),
        "the receipt belongs to a different witness or job",
    )
    require_after_event(story, parsed := ParsedReceipt(receipt))
    settlement = parsed.settlement
    transfers = [one for one in (settlement.payments if settlement else ()) if one.reason == "transfer"]
    require(all(one.account.hex() == asked.to for one in transfers), "the money went to a different account")
    return approval


def check_paid(story: Story, asked: PaymentAsked, approvals: Mapping[str, Approval], entry: PaymentMade) -> None:
    """Check the logged payment against the receipts. After a rewind, the contract pays only the remainder."""
    moved = [one for one in approvals.values() if one.moved_micro]
    require([one.job for one in moved] == [entry.job], "no receipt shows this transfer, or two show one")
    require(
        (entry.to, entry.amount_micro) == (asked.to, moved[0].moved_micro),
        "the transfer on the ledger differs from the one in the log",
    )
    rest = f", the rest of {in_credits(asked.amount_micro)}" if entry.amount_micro != asked.amount_micro else ""
    paid = f"{in_credits(entry.amount_micro)} to {story.clause.name_of(asked.to)}{rest}"
    story.found(f"the ledger has paid {paid}; {len(approvals)} approvals have this amount and trail")


def check_objection(story: Story, entry: StepObjected) -> None:
    witness, objection = opened_testimony(story.file(entry.envelope, "an objection"), Objection, story.opened.key)
    logged = (entry.witness, entry.case, entry.attempt, entry.step, entry.rule)
    require(
        (witness, objection.case, objection.attempt, objection.step, objection.rule) == logged,
        "the entry differs from the objection that the witness signed",
    )
    story.found(f"{story.clause.name_of(witness)[:28]} objects: {objection.rule}")
