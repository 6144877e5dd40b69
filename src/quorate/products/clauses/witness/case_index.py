"""Groups the entries of an audit log by case, and tracks the work that a witness has left to do."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass, field
from typing import NamedTuple

from quorate.errors import BrokenLog
from quorate.products.clauses.rules import log_entries
from quorate.products.clauses.rules.takeover import occasion_of


class SeenCase(NamedTuple):
    """A case as read from the log. `entries` is keyed by log index."""

    start: log_entries.CaseStarted
    entries: dict[int, log_entries.Entry]

    @property
    def present(self) -> list[log_entries.Entry]:
        """The entries of the last attempt."""
        entries = list(self.entries.values())
        return entries[
            max(at for at, one in enumerate(entries) if at == 0 or isinstance(one, log_entries.CaseRewound)) :
        ]

    def decisions(self) -> list[log_entries.StepJudged]:
        """Return the last decision that allowed each step of the last attempt."""
        return list(
            {one.step: one for one in self.present if isinstance(one, log_entries.StepJudged) and one.allowed}.values()
        )

    def has_statement_from(self, witness: str) -> bool:
        """Return whether the last attempt has an objection or an approval from this witness."""
        first, *later = self.present
        assert isinstance(first, log_entries.CaseStarted | log_entries.CaseRewound)
        statements = (one for one in later if isinstance(one, log_entries.StepObjected | log_entries.PaymentApproved))
        return any((one.witness, one.attempt) == (witness, first.attempt) for one in statements)


@dataclass
class Occasion:
    """The cases of one event under all versions of a clause, accepted or not. `places` are the log indexes of their
    entries. Only `claimant`, the first to request a payment, is paid, because the versions may name different
    covers."""

    places: list[int] = field(default_factory=list)
    claimant: str = ""


class CaseIndex:
    """An index of log positions. `texts` lists entry 0 and all publications and withdrawals. `envelopes` maps each
    text's digest to its signed file, and `published` each clause to its first entry. `owing` maps a case to its current
    payment request. `unproven` holds the request of every attempt without a logged transfer, even after a rewind or the
    case's end. `unread` has the name@version of clauses that have cases but are not accepted."""

    def __init__(self, accepted: Collection[str]) -> None:
        self._accepted = accepted
        self.size = 0
        self.texts: list[int] = []
        self.envelopes: dict[str, str] = {}
        self.published: dict[str, int] = {}
        self.unread: set[str] = set()
        self.places: dict[str, list[int]] = {}  # the log indexes of each accepted case's entries
        self.open: dict[str, None] = {}
        self.owing: dict[str, int] = {}
        self.unproven: dict[tuple[str, int], int] = {}
        self._by_case: dict[str, Occasion] = {}
        self._occasions: dict[tuple[str, str, str], Occasion] = {}

    def take(self, data: bytes) -> str:
        """Index the next entry. Return a warning about it, or an empty string."""
        index, self.size = self.size, self.size + 1
        try:
            entry = log_entries.entry_of(data)
        except BrokenLog as error:
            return f"entry {index}: {error.message}"
        if isinstance(entry, log_entries.LogOpened | log_entries.TextPublished | log_entries.TextWithdrawn):
            self.texts.append(index)
        if isinstance(entry, log_entries.TextPublished):
            self.envelopes[entry.digest] = entry.envelope
            if entry.text == "clause":
                self.published.setdefault(entry.digest, index)
            if entry.text == "clause" and entry.digest not in self._accepted:
                return f"{entry.name}@{entry.version} is not a clause that this witness accepts"
        if isinstance(entry, log_entries.CaseStarted) and entry.clause in self._accepted:
            self.places.setdefault(entry.case, [])
        elif isinstance(entry, log_entries.CaseStarted):
            self.unread.add(entry.labels.clause)
        if (case := getattr(entry, "case", "")) in self.places:
            self._note(case, index, entry)
        self._note_occasion(case, index, entry)
        return ""

    def occasion(self, start: log_entries.CaseStarted) -> Occasion:
        return self._occasions.setdefault(occasion_of(start), Occasion())

    def _note_occasion(self, case: str, index: int, entry: log_entries.Entry) -> None:
        if isinstance(entry, log_entries.CaseStarted):
            self._by_case[case] = self.occasion(entry)
        if occasion := self._by_case.get(case):
            occasion.places.append(index)
            if isinstance(entry, log_entries.PaymentAsked):
                occasion.claimant = occasion.claimant or case

    def _note(self, case: str, index: int, entry: log_entries.Entry) -> None:
        self.places[case].append(index)
        if isinstance(entry, log_entries.CaseStarted | log_entries.CaseRewound):
            self.open[case] = None
        if isinstance(entry, log_entries.CaseEnded):
            self.open.pop(case, None)
        if isinstance(entry, log_entries.CaseEnded | log_entries.CaseRewound):
            self.owing.pop(case, None)
        if isinstance(entry, log_entries.PaymentAsked):
            self.owing[case] = self.unproven[case, entry.attempt] = index
        if isinstance(entry, log_entries.PaymentMade):
            self.unproven.pop((case, entry.attempt), None)
