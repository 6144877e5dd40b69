"""The part of the client for the log of an agent: search, lineage, checks, reruns and deletions."""

from __future__ import annotations

import secrets
from collections.abc import Callable, Coroutine
from typing import Any, TypeVar

import msgspec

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
from quorate.products.clauses.api import audits as verbs
from quorate.products.clauses.api import logs
from quorate.products.clauses.client.clauses import Clauses, case_named

A = TypeVar("A")


class Audits:
    """Asks the same agent as `clauses`."""

    def __init__(self, clauses: Clauses) -> None:
        self._ask = clauses.ask

    async def log(self) -> LogView:
        return await self._ask(logs.log_state, None)

    async def search(self, **filters: str | int) -> FoundEntries:
        """The filters are the fields of `EntryFilter`, such as `clause="flood"` and `since_ms`."""
        if unknown := filters.keys() - set(known := verbs.EntryFilter.__struct_fields__):
            raise InvalidField(f"{min(unknown)!a} is no filter", field="filters", limit=", ".join(known))
        return await self._ask(verbs.search_log, _checked(verbs.EntryFilter, **filters))

    async def lineage(self, name: str) -> CaseLineage:
        """`name` is the id of a case or a job, the digest of a file, or the beginning of one."""
        return await self._ask(verbs.show_lineage, _checked(verbs.TracedName, name=name.strip().lower()))

    async def reindex(self) -> IndexView:
        return await self._ask(verbs.reindex_log, None)

    async def check(self) -> LogReport:
        """The log is whole if the report has no `faults`."""
        return await self._ask(verbs.check_log, None)

    async def delete(self, reason: str, *, file: str = "", case: str = "") -> Deletions:
        """Deletes one file, or the private files of one case, with their salts. Anybody can read `reason`."""
        order = _checked(DeletionOrder, file=file, case=case and case_named(case), reason=reason)
        return await self._ask(verbs.delete_files, order)

    async def rerun(self, case: str, step: str = "", attempt: int = 0) -> RerunView:
        """Repeats a step as a new job, by default the last one. Raises RerunDiffers or Gone."""
        order = _checked(RerunOrder, case=case_named(case), step=step, attempt=attempt, key=secrets.token_hex(16))
        while not (view := await self._ask(verbs.rerun_step, order)).digest:
            order = msgspec.structs.replace(order, step=view.step, attempt=view.attempt)
        return view


class BlockingAudits:
    """`Audits` without asyncio."""

    def __init__(self, audits: Audits, run: Callable[[Coroutine[Any, Any, Any]], Any]) -> None:
        self._audits, self._runner = audits, run

    def _run(self, work: Coroutine[Any, Any, A]) -> A:
        answer: A = self._runner(work)
        return answer

    def log(self) -> LogView:
        return self._run(self._audits.log())

    def search(self, **filters: str | int) -> FoundEntries:
        return self._run(self._audits.search(**filters))

    def lineage(self, name: str) -> CaseLineage:
        return self._run(self._audits.lineage(name))

    def reindex(self) -> IndexView:
        return self._run(self._audits.reindex())

    def check(self) -> LogReport:
        return self._run(self._audits.check())

    def delete(self, reason: str, *, file: str = "", case: str = "") -> Deletions:
        return self._run(self._audits.delete(reason, file=file, case=case))

    def rerun(self, case: str, step: str = "", attempt: int = 0) -> RerunView:
        return self._run(self._audits.rerun(case, step, attempt))


def _checked(question: type[A], /, **fields: str | int) -> A:
    try:
        return msgspec.convert(fields, question)
    except msgspec.ValidationError as fault:
        said, _, field = str(fault).partition(" - at `$.")
        if "[0-9a-f]{4,64}" in said:
            said = "is no id, nor 4 or more of its first digits"
            raise InvalidField(said, field=field.rstrip("`"), fix="quorate audit search shows ids") from None
        raise InvalidField(said, field=field.rstrip("`")) from None
