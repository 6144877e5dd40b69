"""Describes the steps of a case as in-toto statements, for tools that do not know Quorate.

A statement repeats the entries' record of a step's inputs, program and output. Other tools can check only that the
log's key signed it, while `quorate verify` also compares it with the receipts.
"""

from __future__ import annotations

from collections.abc import Iterable

from quorate.products.clauses.rules.log_entries import CaseStarted, Entry, StepSubmitted, StepVoted
from quorate.texts.in_toto import describe_file, encode_statement


def statements_of(entries: Iterable[Entry], case: str) -> dict[str, bytes]:
    """Return a statement for each verified step, by its export path. The entries must have passed `check_case`."""
    own = [entry for entry in entries if getattr(entry, "case", "") == case]
    start = next(entry for entry in own if isinstance(entry, CaseStarted))
    jobs = {entry.job: entry for entry in own if isinstance(entry, StepSubmitted)}
    votes = (entry for entry in own if isinstance(entry, StepVoted) and entry.verified)
    return {
        f"statements/{vote.attempt}-{vote.step}.json": _build_statement(start, jobs[vote.job], vote) for vote in votes
    }


def _build_statement(start: CaseStarted, job: StepSubmitted, vote: StepVoted) -> bytes:
    materials = [
        describe_file(start.labels.clause, start.clause),
        describe_file("event", start.event),
        describe_file(job.labels.model, job.program),
        *(describe_file(each.name, each.digest, source=each.source, salted=each.salted) for each in job.inputs),
    ]
    link = {
        "name": vote.step,
        "command": [job.labels.model],
        "materials": materials,
        "byproducts": {"job": vote.job, "receipt": vote.receipt, "agreed": vote.agreed},
        "environment": {"case": vote.case, "attempt": vote.attempt, "region": vote.labels.region},
    }
    subject = describe_file(f"steps.{vote.step}", vote.output, salted=job.private)
    return encode_statement([subject], "https://in-toto.io/attestation/link/v0.3", link)
