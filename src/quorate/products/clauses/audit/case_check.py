"""Verifies a case from its entries and files for auditors and witnesses, without trusting the agent's owner.

The owner is called the *office*. Each of these checks is a *link*, and the first that fails ends the verification:
    log        in entry 0, the owner has signed the key of the log
    clause     enough of the authorities that it names signed it, and it was in force when the case started
    takeover   a case that this one replaces had the same event, failed, and requested no payment
    trigger    a listed sender signed the event; its region, time, condition and the case's id are right
    policy     the decision is the same when repeated with the policies and credentials of that time
    run        the receipt is valid, and matches this case, step, program, proof method and privacy
    members    the policy allows the providers that were assigned
    input      the job's input equals the one rebuilt from the clause's sources
    result     the output won the vote, and `go_on`, the step's condition to continue, gives the same answer again
    amount     the recomputed amount, contract, receiver, event and trail (a digest of the case's entries) match
    payment    the witnesses' receipts prove the approvals and the transfer
    end        the case's ending follows from its entries, unless the case is still open

A verified link is *shown*. One that needs an undisclosed private value is reported as only *stated by the office*.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

import msgspec

from quorate.errors import QuorateError
from quorate.products.clauses.audit.links.context import CaseLink as CaseLink
from quorate.products.clauses.audit.links.context import CaseRecords as CaseRecords
from quorate.products.clauses.audit.links.context import Story, printable
from quorate.products.clauses.audit.links.start import check_clause, check_owner, check_trigger
from quorate.products.clauses.audit.links.steps import CaseWalk
from quorate.products.clauses.rules.events import Event
from quorate.products.clauses.rules.log_entries import CaseStarted, PaymentAsked, entry_of
from quorate.products.clauses.rules.triggers import after_event
from quorate.receipt.parsed_receipt import ParsedReceipt, StepFailed, require
from quorate.receipt.verify import Finding
from quorate.texts.strict_parsers import time_text

CHAIN_MAX = 16
"""The maximum length of a chain of cases in which each has started the next."""
_MALFORMED_ERRORS = (LookupError, TypeError, ValueError, AttributeError, ArithmeticError, RecursionError)
"""The exceptions that malformed records can cause. They are caught so that they cannot crash a witness."""
UNSEEN = (
    "Unless the input of a sealed step is disclosed, the office (the agent's owner) could have given it any input, "
    "and any script."
)
WHOLE = (
    "No entry is missing between the first and the last one here: each follows from those before it, and a payment's "
    "trail covers them. Only the whole log shows a later rewind, a withdrawn or replaced clause, or a policy that was "
    "left out. Not even the log shows jobs that the office ran and never recorded."
)


class CaseCheck(msgspec.Struct, frozen=True, kw_only=True):
    """The report on a case, with `line` as its summary. The last link of an `invalid` case is the broken one. `end` is
    empty while the case is open. `owed` is the payment that awaits approvals, and `is_owed_shown` means that its amount
    and every earlier `go_on` were recomputed here. The reader must confirm the `authorities` independently, because
    anyone can sign a clause of their own. `files` describes each file that the check has read."""

    outcome: Finding
    line: str
    case: str = ""
    clause: str = ""
    clause_digest: str = ""
    authorities: tuple[str, ...] = ()
    signers: tuple[str, ...] = ()
    end: str = ""
    paid_micro: int = 0
    owed: PaymentAsked | None = None
    is_owed_shown: bool = False
    receipts: int = 0
    links: tuple[CaseLink, ...] = ()
    trust: tuple[str, ...] = ()
    files: dict[str, str] = {}
    dids: tuple[str, ...] = ()  # the DIDs that were looked up during the check

    def to_dict(self) -> dict[str, Any]:
        plain: dict[str, Any] = msgspec.to_builtins(self)
        return plain


def invalid(link: str, sentence: str, case: str = "", links: tuple[CaseLink, ...] = ()) -> CaseCheck:
    broken = CaseLink(printable(link), "broken", printable(sentence))
    line = f"INVALID: {broken.name}: {broken.sentence}"
    return CaseCheck(outcome="invalid", line=line, case=case, links=(*links, broken))


def check_case(records: CaseRecords, case: str) -> CaseCheck:
    """Return the report on the case with this full id, even if the case is invalid. Only exceptions from `records.file`
    that are not a QuorateError propagate."""
    story = Story(records, {})
    try:
        story.entries = {index: entry_of(records.entries[index]) for index in sorted(records.entries)}
        check_owner(story)
        return _report(story, _walk_case(story, case, max(story.entries) + 1, CHAIN_MAX), case)
    except (StepFailed, QuorateError) as error:
        return invalid(story.link, str(error), case, tuple(story.links))
    except _MALFORMED_ERRORS as error:
        return invalid(story.link, f"the records cannot be parsed: {error!r}", case, tuple(story.links))


def _walk_case(story: Story, case: str, until: int, depth: int) -> CaseWalk:
    own = [(at, entry) for at, entry in story.entries.items() if at < until and getattr(entry, "case", "") == case]
    story.link = "case"
    if not own or not isinstance(start := own[0][1], CaseStarted) or start.attempt != 1:
        raise StepFailed(f"no entry starts the case {case[:16]}")
    check_clause(story, own[0][0], start)
    after = _check_earlier_case(story, start, own[0][0], depth) if story.clause.on.kind == "after" else None
    check_trigger(story, start, after)
    walk = CaseWalk(story, own[0][0])
    for index, entry in own[1:]:
        walk.take(index, entry)
    return walk


def _check_earlier_case(story: Story, start: CaseStarted, index: int, depth: int) -> Event | None:
    """Verify the earlier case, whose results may decide the amount, and return the event that it produced."""
    story.link = "trigger"
    require(depth > 0, f"more than {CHAIN_MAX} cases have started one another")
    earlier = story.earlier()
    try:
        end = _walk_case(earlier, start.event_id, index, depth - 1).attempt.end
    finally:
        story.link = f"earlier case: {earlier.link}"
    stated = sum(link.standing != "shown" for link in earlier.links)
    story.link = "earlier case"
    remark = f"; {stated} of its links are only stated" if stated else ""
    story.found(f"{earlier.clause.id}: {end}{remark}", is_shown=not stated)
    return after_event(story.clause, earlier.clause, start.event_id, end, earlier.event.at_ms, earlier.values)


def _report(story: Story, walk: CaseWalk, case: str) -> CaseCheck:
    clause, now = story.clause, walk.attempt
    is_owed = not now.end and now.place < len(clause.steps)
    trigger = clause.on.source.partition("/")[0] if clause.on.kind != "schedule" else "schedule"
    chain = [printable(trigger), *(step.name for step in clause.steps if step.name in story.results)]
    if walk.paid_micro:
        chain.append("payment")
    if now.end not in ("", "done", "paid"):
        chain.append(now.end)
    count = "1 receipt" if len(story.receipts) == 1 else f"{len(story.receipts)} receipts"
    whole = "nothing missing" if now.end else "the case has not ended"
    return CaseCheck(
        outcome="valid",
        line=f"valid: {' -> '.join(chain)}; {count}; {whole}",
        case=case,
        clause=clause.id,
        clause_digest=clause.digest,
        authorities=clause.authorities.dids,
        signers=story.signers,
        end=now.end,
        paid_micro=walk.paid_micro,
        owed=now.asked if is_owed else None,
        is_owed_shown=is_owed and now.is_amount_shown and not now.unasked,
        receipts=len(story.receipts),
        links=tuple(story.links),
        trust=_list_assumptions(story, walk),
        files=story.files,
        dids=tuple(sorted(story.resolved)),
    )


def _list_assumptions(story: Story, walk: CaseWalk) -> tuple[str, ...]:
    clause, stated = story.clause, [link.name for link in story.links if link.standing != "shown"]

    def named(dids: Iterable[str]) -> str:
        return ", ".join(did if clause.name_of(did) == did else f"{clause.name_of(did)} ({did})" for did in dids)

    senders = [did for did in story.event.signers if did in clause.on.senders]
    dated = min((ParsedReceipt(receipt).opened.time_ms for receipt in story.receipts), default=None)
    lines = (
        f"The authorities: {named(story.signers)}. The clause names them itself, so compare these ids with yours.",
        senders and f"The feed: that {named(senders)} really measured what it signed.",
        walk.attempt.approvals
        and f"The witnesses: {named(walk.attempt.approvals)}. The contract that the clause names has counted them.",
        stated
        and f"The office (the agent's owner), for what it states without proof: {', '.join(dict.fromkeys(stated))}.",
        any(name.endswith(": input") for name in stated) and UNSEEN,
        clause.unpinned_paths
        and f"The office has chosen {', '.join(clause.unpinned_paths)}. No authority has signed that.",
        "The office dates its entries, counts its quotas and picks the status lists of credentials."
        + (
            f" The event is of {time_text(story.event.at_ms)}. The ledger dates the first job {time_text(dated)}."
            if dated
            else ""
        ),
        story.receipts
        and "The members and the ledger, as each receipt lists. The office's node chose the providers for the draw.",
        WHOLE,
    )
    return tuple(line for line in lines if isinstance(line, str) and line)
