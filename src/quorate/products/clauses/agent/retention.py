"""Deletes the files that are stored with the log, when their clause's retention ends or at the owner's request. The
deletion is logged durably first. If the agent is killed before it removes the file, the next sweep does so."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Iterator, Mapping
from heapq import merge
from itertools import groupby

from quorate.api import endpoints
from quorate.errors import ContradictoryOptions, InvalidField, NotFinished, QuorateError, UnknownBlob
from quorate.model.responses.audit_views import DeletionOrder, Deletions
from quorate.products.clauses.agent.auditor import Auditor, files_of
from quorate.products.clauses.agent.cases import Cases
from quorate.products.clauses.agent.context import AgentContext
from quorate.products.clauses.agent.text_store import TextStore
from quorate.products.clauses.api.audits import RetentionHandler
from quorate.products.clauses.audit.file_retention import FOR_EVER, due_files, since_deletion
from quorate.products.clauses.audit.index import FileUse, LogIndex
from quorate.products.clauses.rules.log_entries import NO_LABELS, EntryLabels, FileDeleted, FileName

log = logging.getLogger("quorate.agent")

SWEEP_EVERY_S = 3_600.0
TIME_OVER = "its clause keeps it no longer"


class Retention(RetentionHandler):
    def __init__(self, tools: AgentContext, auditor: Auditor, text_store: TextStore, cases: Cases) -> None:
        self._tools, self._auditor, self._text_store, self._cases = tools, auditor, text_store, cases

    async def run(self) -> None:
        while True:
            try:
                await self.sweep()
            except QuorateError as fault:
                log.warning("old files are not deleted yet: %s", fault)
            await asyncio.sleep(SWEEP_EVERY_S)

    async def sweep(self) -> None:
        """Delete the expired files, unless most peers disagree with the node's clock: deletion is irreversible."""
        files = self._tools.files
        if not self._text_store.by_digest:
            return
        network = await self._tools.client.api.ask(endpoints.network, None)
        if 2 * len(network.clocks_off_ms) > network.peers:
            log.warning("old files are not deleted while this machine's clock disagrees with most of its peers")
            return
        async with self._auditor.index() as index:
            # Skip `fresh` (just stored) files, because the entries that refer to them may not be saved yet.
            free = files.names() - self._list_needed_files() - files.fresh
            files.fresh.clear()
            uses = [use for use in self._uses(index) if use.name in free]
            keep_ms = {clause.id: clause.keep_ms for clause in map(self._text_store.clause, self._clause_digests())}
            due = {use.name: use for use in due_files(uses, self._ends_ms(index), keep_ms, self._tools.clock.now_ms())}
            for name, of_file in groupby(uses, key=lambda use: use.name):
                if not since_deletion(of_file):
                    files.delete(name)
            await self._delete({name: self._labels(use.clause) for name, use in due.items()}, TIME_OVER)

    async def delete(self, order: DeletionOrder) -> Deletions:
        """Delete one file, or the private files of a case. Raise NotFinished while an open case needs them."""
        if bool(order.file) == bool(order.case):
            raise ContradictoryOptions(
                "a deletion needs either a file or a case", field="file", fix="pass exactly one of --file and --case"
            )
        if not order.reason.isprintable():
            raise InvalidField("the reason for the deletion must be one line of printable characters", field="reason")
        case = self._cases.named(order.case) if order.case else None
        if order.file:
            await self._require_file(order.file)
        await self._tools.journal.saved()
        async with self._auditor.index() as index:
            if case is None:
                return await self._delete_file(index, order)
            if case.id in self._cases.live:
                raise NotFinished(
                    "the case is still open, so its files cannot be deleted",
                    field="case",
                    fix="wait until the case has ended",
                )
            files, held = self._tools.files, self._list_needed_files()
            own = [name for name in index.digests({"case": case.id}) if files.is_private(name)]
            others = {name: {use.case for use in index.uses(name)} - {case.id, ""} for name in own}
            shared = [name for name in own if name in held or others[name]]
            deleted = [name for name in own if name not in shared]
            await self._delete(dict.fromkeys(deleted, case.start.labels), order.reason)
        return Deletions(tuple(deleted), tuple(shared))

    async def _require_file(self, name: str) -> None:
        if self._tools.files.has(name):
            return
        async with self._auditor.index() as index:
            if not index.count({"digest": name}):
                raise UnknownBlob(
                    "the audit log refers to no file with this digest",
                    field="file",
                    fix="list the files of a case with quorate audit lineage CASE",
                )
        await self._auditor.file(name)

    async def _delete_file(self, index: LogIndex, order: DeletionOrder) -> Deletions:
        uses = since_deletion(index.uses(order.file))
        if any(use.kind in FOR_EVER for use in uses):
            raise InvalidField(
                "this file is a signed document that is needed to read the log, so it cannot be deleted", field="file"
            )
        if order.file in self._list_needed_files() or any(use.case in self._cases.live for use in uses):
            fix = "wait until the cases have ended; withdraw the clause, or publish it again with another sealed file"
            raise NotFinished("an open case or an active clause still needs this file", field="file", fix=fix)
        self._tools.files.fresh.discard(order.file)
        await self._delete({order.file: self._labels(uses[-1].clause if uses else "")}, order.reason)
        return Deletions((order.file,), ())

    async def _delete(self, labels: Mapping[FileName, EntryLabels], reason: str) -> None:
        files, at_ms = self._tools.files, self._tools.now_ms()
        files.fresh.difference_update(labels)
        entries = [FileDeleted(at_ms=at_ms, labels=each, file=name, reason=reason) for name, each in labels.items()]
        await self._tools.journal.record(entries)
        for name in labels:
            if name not in files.fresh:  # a new case may have stored the same bytes meanwhile
                files.delete(name)
            await asyncio.sleep(0)

    def _list_needed_files(self) -> set[FileName]:
        """Return the files that active clauses and open cases may need, even if no entry refers to them yet."""
        live = self._cases.live.values()
        digests = {text.digest for text in self._text_store.standing("clause")} | {case.start.clause for case in live}
        of_clauses = (name for digest in digests for name in files_of(self._text_store, digest))
        return {*of_clauses, *(name for case in live for name in case.sealed.values())}

    def _ends_ms(self, index: LogIndex) -> dict[str, int]:
        """Return the end time of each case, except rewound cases that the index still shows as ended."""
        return {case: at_ms for case, at_ms in index.ends_ms().items() if case not in self._cases.live}

    def _uses(self, index: LogIndex) -> Iterator[FileUse]:
        """Yield all uses of files. Publishing a clause counts as a use, so its files expire even if no case ran."""
        published = (use for digest in self._clause_digests() for use in index.uses(digest) if use.kind == "published")
        of_clauses = (
            use._replace(name=name, kind="clause") for use in published for name in files_of(self._text_store, use.name)
        )
        return merge(index.uses(), sorted(of_clauses))

    def _clause_digests(self) -> list[FileName]:
        return [digest for digest, text in self._text_store.by_digest.items() if text.facts.kind == "clause"]

    def _labels(self, clause_id: str) -> EntryLabels:
        clauses = map(self._text_store.clause, self._clause_digests())
        return next((clause.labels() for clause in clauses if clause.id == clause_id), NO_LABELS)
