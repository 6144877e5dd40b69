"""Derives a case's lineage from its entries alone: clause, trigger, input, code, run, proof, output, payment."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from quorate.model.responses.audit_views import LineageLink, LineageRole
from quorate.products.clauses.audit.entry_files import line_of
from quorate.products.clauses.rules import log_entries as kinds
from quorate.products.clauses.rules.log_entries import Entry


def links_of(entries: Iterable[tuple[int, Entry]]) -> list[LineageLink]:
    """Return the links (nodes of the lineage graph) for one case's (log index, entry) pairs, each after its parents."""
    walk = _Walk()
    for place, entry in entries:
        walk.read(place, entry)
    return walk.links


def links_through(links: Sequence[LineageLink], beginning: str) -> list[LineageLink]:
    """Return the links whose id has this prefix, with all their ancestors and descendants."""
    named = {link.id for link in links if link.id.startswith(beginning)}
    causes, effects = set(named), set(named)
    for link in reversed(links):
        if link.id in causes:
            causes.update(link.parents)
    for link in links:
        if effects.intersection(link.parents):
            effects.add(link.id)
    return [link for link in links if link.id in causes or link.id in effects]


class _Walk:
    def __init__(self) -> None:
        self.links: list[LineageLink] = []
        self._clause = self._event = self._owed = ""
        self._decisions: dict[str, str] = {}
        self._outputs: dict[str, str] = {}
        self._approvals: list[str] = []

    def read(self, place: int, entry: Entry) -> None:
        self._place = place
        self._entry = entry
        own = f"entry {place}"
        match entry:
            case kinds.CaseStarted():
                self._clause = self._add("clause", entry.clause, (), entry.labels.clause)
                self._event = self._add("trigger", entry.event, ())
            case kinds.StepJudged():
                self._decisions[entry.step] = self._add("decision", own, (self._clause,))
            case kinds.StepSubmitted():
                self._add_run(entry)
            case kinds.StepVoted():
                proof = self._add("proof", entry.receipt or own, (entry.job,))
                if entry.output:
                    self._outputs[entry.step] = self._add("output", entry.output, (proof,), f"of job {entry.job[:8]}")
            case kinds.PaymentAsked():
                # Witnesses approve all earlier entries, so a payment depends on every output before it.
                parents = (self._event, *self._outputs.values(), self._decisions.get(entry.step, ""))
                self._owed = self._add("payment", own, parents, f"owed: {line_of(entry)}")
                self._approvals = []
            case kinds.PaymentApproved():
                self._approvals.append(self._add("proof", entry.receipt, (self._owed,), f"approved {line_of(entry)}"))
            case kinds.PaymentMade():
                self._add("payment", entry.job, self._approvals, f"paid: {line_of(entry)}")
            case kinds.CaseEnded():
                self._add("end", own, (self.links[-1].id,) if self.links else ())

    def _add_run(self, entry: kinds.StepSubmitted) -> None:
        parents = [self._decisions.get(entry.step, ""), self._add("code", entry.program, (), entry.labels.model)]
        for given in entry.inputs:
            if given.source.startswith("steps."):
                parents.append(given.digest)
            else:
                origin = (self._event,) if given.source.startswith("event") else ()
                parents.append(self._add("input", given.digest, origin, f"{given.name} from {given.source}"))
        self._add("run", entry.job, parents)

    def _add(self, role: LineageRole, name: str, parents: Iterable[str], line: str = "") -> str:
        entry, known = self._entry, tuple(dict.fromkeys(filter(None, parents)))
        step = getattr(entry, "step", "")
        self.links.append(LineageLink(role, step, name, known, entry.at_ms, self._place, line or line_of(entry)))
        return name
