"""Scans a log for entries whose cause is missing. If there are none, every job traces back to a signed clause."""

from __future__ import annotations

from collections.abc import Iterator

from quorate.products.clauses.audit.entry_files import kept_files, kind_of
from quorate.products.clauses.rules import log_entries as kinds
from quorate.products.clauses.rules.log_entries import Entry, FileName

Fact = tuple[str, ...]  # what an entry establishes, such as ("stands", digest) for a text that is not withdrawn


class OrphanSearch:
    """The state of a scan. `files`, which must still exist, and `deleted` map each file to its last entry's index."""

    def __init__(self) -> None:
        self.findings: list[str] = []
        self.files: dict[FileName, int] = {}
        self.deleted: dict[FileName, int] = {}
        self.cases = 0
        self._facts: set[Fact] = set()

    def read(self, place: int, entry: Entry) -> None:
        for fact, message in _list_causes(entry):
            if fact not in self._facts:
                self.findings.append(f"entry {place} ({kind_of(entry)}) is an orphan: {message}")
        if isinstance(entry, kinds.LogOpened) != (place == 0):
            self.findings.append(f"entry {place} ({kind_of(entry)}): entry 0 opens the log, and no other does")
        if isinstance(entry, kinds.TextWithdrawn):
            self._facts.discard(("stands", entry.digest))
        self._facts.update(_facts(entry))
        self.cases += isinstance(entry, kinds.CaseStarted)
        for name in kept_files(entry):
            self.files[name] = place
            self.deleted.pop(name, None)
        if isinstance(entry, kinds.FileDeleted):
            self.files.pop(entry.file, None)
            self.deleted[entry.file] = place


def _facts(entry: Entry) -> Iterator[Fact]:
    match entry:
        case kinds.TextPublished():
            yield from (("text", entry.digest), ("stands", entry.digest))
            yield entry.text, f"{entry.name}@{entry.version}"
        case kinds.CaseStarted():
            yield "case", entry.case, entry.labels.clause
        case kinds.StepJudged(allowed=True):
            yield "allowed", entry.case, str(entry.attempt), entry.step
        case kinds.StepSubmitted():
            yield "job", entry.case, entry.step, entry.job
        case kinds.StepVoted(verified=True, output=str(output)):
            yield "output", entry.case, output
        case kinds.PaymentAsked():
            yield "owed", entry.case, entry.step


def _list_causes(entry: Entry) -> Iterator[tuple[Fact, str]]:
    """Yield each fact that an earlier entry must have established, with the message to report if none has."""
    if isinstance(entry, kinds.EventReceived | kinds.CaseStarted):
        yield ("clause", entry.labels.clause), f"no clause {entry.labels.clause} was published"
    if (case := getattr(entry, "case", "")) and not isinstance(entry, kinds.CaseStarted):
        yield ("case", case, entry.labels.clause), f"no case {case[:8]} of {entry.labels.clause} was started"
    if isinstance(entry, kinds.StepSubmitted | kinds.PaymentAsked):
        yield ("allowed", entry.case, str(entry.attempt), entry.step), f"no decision has allowed step {entry.step}"
    match entry:
        case kinds.TextWithdrawn():
            yield ("text", entry.digest), f"no text {entry.digest[:8]} was published"
        case kinds.CaseStarted():
            yield ("stands", entry.clause), f"its clause {entry.clause[:8]} was not published, or is withdrawn"
        case kinds.StepJudged():
            yield from ((("text", each), f"no policy {each[:8]} was published") for each in entry.policies)
        case kinds.StepSubmitted():
            read = (each for each in entry.inputs if each.source.startswith("steps."))
            yield from ((("output", entry.case, each.digest), f"no verified step made {each.name}") for each in read)
        case kinds.StepVoted():
            yield ("job", entry.case, entry.step, entry.job), f"no job {entry.job[:8]} was submitted"
        case kinds.PaymentApproved() | kinds.PaymentMade():
            yield ("owed", entry.case, entry.step), "nothing was owed"
