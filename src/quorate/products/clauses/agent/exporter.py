"""Collects the contents of a case's export. A private file is included only if the request discloses its step."""

from __future__ import annotations

import asyncio

from quorate.access.caller import Caller
from quorate.errors import Gone, MissingKey, NotAllowed
from quorate.products.clauses.agent.auditor import Auditor
from quorate.products.clauses.agent.cases import Cases
from quorate.products.clauses.agent.context import AgentContext
from quorate.products.clauses.agent.log_writer import LogWriter
from quorate.products.clauses.agent.read_access import withheld_from
from quorate.products.clauses.agent.witness_handler import WitnessRequests
from quorate.products.clauses.api.exports import ExportHandler, ExportOptions
from quorate.products.clauses.audit import long_term_signature
from quorate.products.clauses.audit.case_check import CaseRecords
from quorate.products.clauses.audit.export import Backing, disclosed_files, exported, private_files
from quorate.products.clauses.rules.case_state import CaseState
from quorate.products.clauses.rules.log_entries import TextPublished, TextWithdrawn, entry_of

ARCHIVE_KEY_FILE = "archive.key"
ENTRIES_PER_BATCH = 2_000


class Exporter(ExportHandler):
    def __init__(
        self,
        tools: AgentContext,
        cases: Cases,
        log_writer: LogWriter,
        witness_handler: WitnessRequests,
        auditor: Auditor,
    ) -> None:
        self._auditor = auditor
        self._tools, self._cases, self._log_writer, self._witness_handler = tools, cases, log_writer, witness_handler
        self._texts: dict[int, TextPublished | TextWithdrawn] = {}
        self._scanned = 0

    async def export(self, caller: Caller, options: ExportOptions) -> bytes:
        """Return a case's export as a zip. If no *anchor* (a record of the log on the ledger) covers the case's
        entries, the log is anchored first."""
        tools, chain = self._tools, self._chain(self._cases.named(options.case))
        await tools.journal.saved()
        case, last = chain[0], chain[0].entries[-1]
        disclosed = disclosed_files(self._cases.entries(case), options.disclose.split(",") if options.disclose else ())
        if disclosed and (withheld := withheld_from(caller, tools, self._cases.entries(case))):
            # Refuse if any result is withheld, because one sealed step's input may be another's result.
            message = f"reading a sealed result of this case is {min(withheld.values())}"
            raise NotAllowed(message, field="disclose", fix="omit --disclose, or ask the node's operator for access")
        secret = self._archive_secret() if options.archive else b""
        anchor = await self._log_writer.anchor_of(last)
        places = {0, *await self._texts_for(chain), *(place for one in chain for place in one.entries)}
        entries = {place: tools.journal.entry(place) for place in sorted(places) if place <= last}
        hidden = set[str]().union(*private_files(map(entry_of, entries.values())).values()) - disclosed

        def file(name: str) -> bytes | None:
            if name in hidden:
                return None
            if (content := (tools.files.get if name in disclosed else tools.files.public)(name)) is None:
                raise _Deleted(name)
            return content

        records = CaseRecords(entries, file, tools.network, tools.trust_folder.trust())
        backing = Backing(self._log_writer.log, tools.client.genesis, anchor, self._witness_handler.cosigned().notes)
        try:
            return exported(records, case.id, backing, secret)
        except _Deleted as name:
            await self._auditor.file(str(name))  # raises an error with the date of the deletion
            raise Gone(
                f"the agent no longer stores the file {name}", field="case", fix="use an earlier export"
            ) from None

    def _chain(self, case: CaseState) -> list[CaseState]:
        """Return the case and the earlier cases that led to it."""
        earlier = case.start.event_id if case.start.trigger == "after" else case.start.takes_over
        return [case, *(self._chain(self._cases.named(earlier)) if earlier else ())]

    async def _texts_for(self, chain: list[CaseState]) -> list[int]:
        """Return the log indexes of the entries for all policies, orders, and versions of the chain's clauses."""
        while (left := self._tools.journal.size - self._scanned) > 0:
            entries = self._tools.journal.read(self._scanned, min(ENTRIES_PER_BATCH, left))
            for place, data in enumerate(entries, self._scanned):
                if isinstance(entry := entry_of(data), TextPublished | TextWithdrawn):
                    self._texts[place] = entry
            self._scanned += len(entries)
            await asyncio.sleep(0)
        names = {"-", *(case.start.labels.clause.partition("@")[0] for case in chain)}
        return [place for place, entry in self._texts.items() if entry.labels.clause.partition("@")[0] in names]

    def _archive_secret(self) -> bytes:
        folder = self._tools.own_files
        if (secret := folder.read(ARCHIVE_KEY_FILE)) is None:
            folder.write({ARCHIVE_KEY_FILE: (secret := long_term_signature.new_secret())})
        if len(secret) != 2 * long_term_signature.PUBLIC_BYTES:
            raise MissingKey(
                "the agent's archive key file is damaged", field=ARCHIVE_KEY_FILE, fix="restore the file from a backup"
            )
        return secret


class _Deleted(Exception):
    """Aborts the export's self-check, which would otherwise report a deleted file as a broken link."""
