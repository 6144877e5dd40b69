"""Decides when a newer version of a clause may rerun an earlier case's event. Used by agents, witnesses and audits."""

from __future__ import annotations

from collections.abc import Sequence

from quorate.products.clauses.rules.log_entries import CaseEnded, CaseStarted, Entry, PaymentAsked


def refusal_of_takeover(earlier: Sequence[Entry], start: CaseStarted) -> str:
    """Return why `start` cannot take over the case with the entries `earlier`, or "" if it can. Any payment request
    prevents a takeover: its approvals may still be in transit, and the newer version may name another cover."""
    if not earlier or not isinstance(first := earlier[0], CaseStarted):
        return "has no entry that starts it"
    if (occasion_of(first), first.trigger, first.event) != (occasion_of(start), start.trigger, start.event):
        return "belongs to a different clause, trigger or event"
    if any(isinstance(entry, PaymentAsked) for entry in earlier):
        return "has already requested a payment"
    if not isinstance(last := earlier[-1], CaseEnded) or last.end != "failed":
        return "has not failed"
    if first.clause == start.clause:
        return f"belongs to {first.labels.clause}, and no newer version is in force"
    return "was started by another case" if first.trigger == "after" else ""


def occasion_of(start: CaseStarted) -> tuple[str, str, str]:
    """Return a key that is the same for all cases of one event, under any version of the clause."""
    return start.labels.clause.partition("@")[0], start.source, start.event_id
