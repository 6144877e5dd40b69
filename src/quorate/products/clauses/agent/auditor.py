"""Searches and verifies an agent's log, and traces its cases. The log is *anchored* when the ledger records its root.
Long operations yield, so that cases keep running."""

from __future__ import annotations

import asyncio
import sqlite3
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import msgspec

from quorate.errors import BrokenLog, Gone, InvalidField, LogForked, UnknownCase, WorldError
from quorate.model.responses.audit_views import CaseLineage, FoundEntries, FoundEntry, IndexView, LogReport
from quorate.products.clauses.agent.context import AgentContext
from quorate.products.clauses.agent.log_writer import LogWriter
from quorate.products.clauses.agent.text_store import TextStore
from quorate.products.clauses.api.audits import AuditHandler, EntryFilter
from quorate.products.clauses.audit import tiles
from quorate.products.clauses.audit.entry_files import date_of, kind_of, line_of
from quorate.products.clauses.audit.index import LogIndex, entries_at, entry_at
from quorate.products.clauses.audit.lineage import links_of, links_through
from quorate.products.clauses.audit.orphan_entries import OrphanSearch
from quorate.products.clauses.rules.log_entries import Entry, FileName, entry_bytes

SHOWN_MAX = 100


class Auditor(AuditHandler):
    def __init__(self, tools: AgentContext, log_writer: LogWriter, text_store: TextStore) -> None:
        self._tools = tools
        self._log_writer = log_writer
        self._text_store = text_store
        self._log = log_writer.log
        self._index: LogIndex | None = None
        self._using = asyncio.Lock()

    @asynccontextmanager
    async def index(self) -> AsyncIterator[LogIndex]:
        """Lock the search index, bring it up to date, and yield it. It is updated only on demand."""
        async with self._using:
            try:
                self._index = self._index or LogIndex(self._tools.folder / "index.db", self._log)
                await self._catch_up(self._index)
                yield self._index
            except (sqlite3.Error, OSError) as error:
                self._index = None  # reopening detects any damage and rebuilds the index
                raise WorldError(
                    f"the audit log's search index cannot be updated: {error}",
                    field="index",
                    fix="free some disk space, or try again",
                ) from None

    async def case_entries(self, beginning: str) -> list[tuple[int, Entry]]:
        """Return the entries, with their log indexes, of the case with this id prefix. Raise UnknownCase."""
        async with self.index() as index:
            return entries_at(self._log, index.search({"case": _resolve_case(index, beginning)}))

    async def file(self, name: FileName) -> bytes:
        """Return a public or private file. If it is missing, raise Gone with the date of its deletion."""
        if (content := self._tools.files.get(name)) is not None:
            return content
        async with self.index() as index:
            deletions = entries_at(self._log, index.search({"kind": "deletion", "digest": name}, 1))
        raise gone(name, deletions)

    async def search(self, wanted: EntryFilter) -> FoundEntries:
        filters = msgspec.structs.asdict(wanted) | {"limit": 0, "kind": "" if wanted.kind == "any" else wanted.kind}
        async with self.index() as index:
            found, total = entries_at(self._log, index.search(filters, wanted.limit)), index.count(filters)
        return FoundEntries(tuple(self._build_found_entry(*each) for each in found), total)

    async def lineage(self, beginning: str) -> CaseLineage:
        async with self.index() as index:
            if index.cases({"case": beginning}):
                cases, through = [_resolve_case(index, beginning)], ""
            else:
                cases, through = index.cases({"job": beginning}) or index.cases({"digest": beginning}), beginning
            if not cases:
                raise UnknownCase(
                    f"the log has no case, job or file whose id begins with {beginning}",
                    field="id",
                    fix="find the id with quorate case list",
                )
            links = links_of(entries_at(self._log, index.search({"case": cases[0]})))
        return CaseLineage(cases[0], tuple(links_through(links, through) or links), len(cases) - 1)

    async def reindex(self) -> IndexView:
        async with self.index() as index:
            before, size = index.digest(), index.size
            index.clear()
            while index.catch_up(size):
                await asyncio.sleep(0)
            return IndexView(size, index.digest(), before)

    async def check(self) -> LogReport:
        self._log_writer.flush()
        search = OrphanSearch()
        size = len(self._log)
        present = self._tools.files.names()
        texts = self._text_store.by_digest
        of_clauses = {name: text.id for digest, text in texts.items() for name in files_of(self._text_store, digest)}
        try:
            for place in tiles.places(tiles.ENTRIES, 0, size):
                for at, data in enumerate(self._log.entries(place.first, place.first + place.width), place.first):
                    search.read(at, entry_at(at, data))
                await asyncio.sleep(0)
            self._log.check_tiles()
            await self._log_writer.check_anchor()
        except (BrokenLog, LogForked) as error:
            return LogReport(size, search.cases, len(present), 0, 0, (), 1, (f"{error.field}: {error.message}",))
        needed = {name: f"clause {clause}" for name, clause in of_clauses.items() if name not in search.deleted}
        needed |= {name: f"entry {place}" for name, place in search.files.items()}
        findings = search.findings + [found async for found in self._check_files(needed)]
        unnamed = tuple(sorted(present - needed.keys())[:SHOWN_MAX])
        counts = (size, search.cases, len(present), len(search.deleted), self._log_writer.view().anchored)
        return LogReport(*counts, unnamed, len(findings), tuple(findings[:SHOWN_MAX]))

    async def _check_files(self, needed: dict[FileName, str]) -> AsyncIterator[str]:
        for name, user in needed.items():
            try:
                await self.file(name)
            except _Lost:
                yield f"file {name} of {user} is lost"
            except Gone:
                pass  # it was deleted during this check
            except BrokenLog:
                yield f"file {name} of {user} was changed"
            await asyncio.sleep(0)

    async def _catch_up(self, index: LogIndex) -> None:
        self._log_writer.flush()
        while index.catch_up(len(self._log)):
            await asyncio.sleep(0)
            self._log_writer.flush()

    def _build_found_entry(self, place: int, entry: Entry) -> FoundEntry:
        anchor = self._log_writer.anchored_at(place)
        return FoundEntry(
            place=place,
            kind=kind_of(entry),
            at_ms=entry.at_ms,
            clause=entry.labels.clause,
            case=getattr(entry, "case", ""),
            step=getattr(entry, "step", ""),
            line=line_of(entry),
            text=entry_bytes(entry).decode(),
            anchored_ms=anchor.time_ms if anchor else 0,
            anchor_height=anchor.height if anchor else 0,
        )


class _Lost(Gone):
    """A file is missing, and no entry records its deletion."""


def files_of(text_store: TextStore, digest: FileName) -> set[FileName]:
    """Return the programs and inputs that were published with a clause. Other kinds of text have none."""
    text = text_store.by_digest[digest]
    return {*text_store.clause(digest).files.values(), *text.sealed.values()} if text.facts.kind == "clause" else set()


def gone(name: FileName, deletions: list[tuple[int, Entry]]) -> Gone:
    """Return the error for a missing file. `deletions` are the entries that deleted it, with their log indexes."""
    if not deletions:
        message = f"{name} is lost, and no entry says that it was deleted"
        return _Lost(message, field="file", fix="restore the file from a backup")
    place, entry = deletions[-1]
    message = f"{name} was deleted on {date_of(entry.at_ms)} (entry {place}: {getattr(entry, 'reason', '')})"
    return Gone(message, field="file", fix="use an export that was created before the deletion")


def _resolve_case(index: LogIndex, prefix: str) -> str:
    cases = index.cases({"case": prefix}) if prefix else []
    if not cases:
        raise UnknownCase(f"the log has no case {prefix!a}", field="case", fix="find the id with quorate case list")
    if len(cases) > 1:
        raise InvalidField(
            f"the ids of {len(cases)} cases begin with {prefix}", field="case", fix="give more digits of the case id"
        )
    return cases[0]
