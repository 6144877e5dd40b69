"""The part of the client for the log of an agent: search, lineage, checks, reruns and deletions."""

from __future__ import annotations

import secrets
from typing import TypeVar

import msgspec

from quorate.client.blocking_methods import Blocking, blocking
from quorate.errors import InvalidField
from quorate.model.audit_views import (
    CaseLineage,
    DeletionOrder,
    Deletions,
    FoundEntries,
    IndexView,
    LogReport,
    LogView,
    RerunOrder,
    RerunView,
)
from quorate.products.clauses.api import audits as endpoints
from quorate.products.clauses.api import logs
from quorate.products.clauses.client.clauses import Clauses, case_named

A = TypeVar("A")


class Audits:
    """Asks the same agent as `clauses`."""

    def __init__(self, clauses: Clauses) -> None:
        self._ask = clauses.ask

    async def log(self) -> LogView:
        return await self._ask(logs.log_state, None)

    async def search(self, /, **filters: str | int) -> FoundEntries:
        """The filters are the fields of `EntryFilter`, such as `clause="flood"` and `since_ms`."""
        if unknown := filters.keys() - set(known := endpoints.EntryFilter.__struct_fields__):
            raise InvalidField(f"{min(unknown)!a} is no filter", field="filters", limit=", ".join(known))
        return await self._ask(endpoints.search_log, _checked(endpoints.EntryFilter, **filters))

    async def lineage(self, name: str) -> CaseLineage:
        """`name` is the id of a case or a job, the digest of a file, or the beginning of one."""
        return await self._ask(endpoints.show_lineage, _checked(endpoints.TracedName, name=name.strip().lower()))

    async def reindex(self) -> IndexView:
        return await self._ask(endpoints.reindex_log, None)

    async def check(self) -> LogReport:
        """The log is whole if the report has no `faults`."""
        return await self._ask(endpoints.check_log, None)

    async def delete(self, reason: str, *, file: str = "", case: str = "") -> Deletions:
        """Deletes one file, or the private files of one case, with their salts. Anybody can read `reason`."""
        order = _checked(DeletionOrder, file=file, case=case and case_named(case), reason=reason)
        return await self._ask(endpoints.delete_files, order)

    async def rerun(self, case: str, step: str = "", attempt: int = 0) -> RerunView:
        """Repeats a step as a new job, by default the last one. Raises RerunDiffers or Gone."""
        order = _checked(RerunOrder, case=case_named(case), step=step, attempt=attempt, key=secrets.token_hex(16))
        while not (view := await self._ask(endpoints.rerun_step, order)).digest:
            order = msgspec.structs.replace(order, step=view.step, attempt=view.attempt)
        return view


class BlockingAudits(Blocking[Audits]):
    """`Audits` without asyncio."""

    log = blocking(Audits.log)
    search = blocking(Audits.search)
    lineage = blocking(Audits.lineage)
    reindex = blocking(Audits.reindex)
    check = blocking(Audits.check)
    delete = blocking(Audits.delete)
    rerun = blocking(Audits.rerun)


def _checked(question: type[A], /, **fields: str | int) -> A:
    try:
        return msgspec.convert(fields, question)
    except msgspec.ValidationError as fault:
        said, _, field = str(fault).partition(" - at `$.")
        if "[0-9a-f]{4,64}" in said:
            said = "is no id, nor 4 or more of its first digits"
            raise InvalidField(said, field=field.rstrip("`"), fix="quorate audit search shows ids") from None
        raise InvalidField(said, field=field.rstrip("`")) from None
