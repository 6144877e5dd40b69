"""Lists the files that a log entry refers to, and summarizes the entry in one line."""

from __future__ import annotations

from quorate.market.amount_formatting import in_credits
from quorate.products.clauses.rules import log_entries as kinds
from quorate.products.clauses.rules.log_entries import Entry, FileName
from quorate.texts.strict_parsers import time_text


def kind_of(entry: Entry) -> str:
    return str(entry.__struct_config__.tag)


def date_of(at_ms: int) -> str:
    return time_text(at_ms // 1000 * 1000)


def kept_files(entry: Entry) -> tuple[FileName, ...]:
    """Return the files that are stored for this entry. Programs are left out, because they belong to their clause."""
    named: tuple[FileName | None, ...] = ()
    match entry:
        case kinds.LogOpened():
            named = (entry.binding,)
        case kinds.TextPublished() | kinds.EventReceived() | kinds.StepObjected():
            named = (entry.envelope,)
        case kinds.CaseStarted():
            named = (entry.event,)
        case kinds.StepJudged():
            named = (entry.question, *entry.credentials)
        case kinds.StepSubmitted():
            named = (entry.opening, *(each.digest for each in entry.inputs if not each.source.startswith("event")))
        case kinds.StepVoted():
            named = (entry.receipt, entry.output, entry.proof or None)
        case kinds.PaymentApproved():
            named = (entry.receipt,)
    return tuple(dict.fromkeys(filter(None, named)))


def named_digests(entry: Entry) -> set[FileName]:
    """Return every digest by which a search can find the entry."""
    named = set(kept_files(entry))
    match entry:
        case kinds.TextPublished() | kinds.TextWithdrawn():
            named.add(entry.digest)
        case kinds.StepSubmitted():
            named.update((entry.program, *(each.digest for each in entry.inputs)))
        case kinds.FileDeleted():
            named.add(entry.file)
    return named


def line_of(entry: Entry) -> str:
    match entry:
        case kinds.LogOpened():
            return f"{entry.origin} of {entry.owner[:20]}"
        case kinds.TextPublished():
            return f"{entry.text} {entry.name}@{entry.version}"
        case kinds.TextWithdrawn():
            return f"text {entry.digest[:8]}"
        case kinds.EventReceived():
            return f"{entry.event_id} from {entry.source}: {entry.outcome}"
        case kinds.CaseStarted():
            return f"{entry.event_id} from {entry.source}"
        case kinds.FileDeleted():
            return f"file {entry.file[:8]}: {entry.reason}"
        case kinds.CaseEnded():
            return f"{entry.end}: {entry.reason}" if entry.reason else entry.end
    return _step_line(entry)


def _step_line(entry: Entry) -> str:
    match entry:
        case kinds.StepJudged():
            return f"{'allowed' if entry.allowed else 'denied'}: {entry.rule}".removesuffix(": -")
        case kinds.StepSubmitted():
            return f"{'sealed' if entry.private else 'public'} job {entry.job[:8]}"
        case kinds.StepVoted(proof=str()):
            return "proved"
        case kinds.StepVoted():
            return f"{entry.agreed} of {entry.asked} agree" + ("" if entry.verified else f"; {entry.reason}")
        case kinds.StepLate():
            return f"was due at {date_of(entry.due_ms)}"
        case kinds.StepObjected():
            return f"{entry.witness[:20]}: {entry.rule}"
        case kinds.PaymentApproved():
            return f"by {entry.witness[:20]}"
        case kinds.PaymentAsked() | kinds.PaymentMade():
            return f"{in_credits(entry.amount_micro)} to {entry.to[:8]}"
    assert isinstance(entry, kinds.CaseRewound)
    return f"attempt {entry.attempt}: {entry.reason}"
