"""The client API for an agent's audit log: search, lineage, integrity checks, reruns and deletions."""

from __future__ import annotations

import secrets
from typing import Never, TypeVar

import msgspec

from quorate.client.blocking_methods import Blocking, blocking
from quorate.client.unset import UNSET, drop_unset
from quorate.errors import InvalidField
from quorate.model.responses.audit_views import (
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
    """Searches and verifies the audit log of a node's agent. It is available as `client.audit`."""

    def __init__(self, clauses: Clauses) -> None:
        self._ask = clauses.ask

    async def log(self) -> LogView:
        """Return the current state of the audit log."""
        return await self._ask(logs.log_state, None)

    async def search(
        self,
        /,
        *,
        kind: str = "any",
        clause: str = UNSET,
        region: str = UNSET,
        domain: str = UNSET,
        risk: str = UNSET,
        model: str = UNSET,
        step: str = UNSET,
        case: str = UNSET,
        job: str = UNSET,
        digest: str = UNSET,
        since_ms: int = 0,
        until_ms: int = 0,
        before: int = 0,
        limit: int = 20,
        **unknown: Never,
    ) -> FoundEntries:
        """Return the newest log entries that match all the filters that you pass.

        Args:
            kind: The kind of entry. Default: `any`.
            clause: The name of a clause, or `name@version`.
            region: The value of the label `region`.
            domain: The value of the label `domain`.
            risk: The value of the label `risk`.
            model: The model that a step used.
            step: The name of a step.
            case: The id of a case, or at least its first four digits.
            job: The id of a job, or at least its first four digits.
            digest: The digest of a file, or at least its first four digits.
            since_ms: Only entries at or after this time, in milliseconds since 1970. Default: 0, no limit.
            until_ms: Only entries before this time, in milliseconds since 1970. Default: 0, no limit.
            before: Only entries before this position in the log; pass the lowest position of a page to get older ones.
                Default: 0, no limit.
            limit: The maximum number of entries, from 1 to 1,000. Default: 20.
            **unknown: Not accepted. Any other keyword raises InvalidField.
        """
        passed = locals()
        known = endpoints.EntryFilter.__struct_fields__
        filters = drop_unset({name: passed[name] for name in known})
        if unknown:
            raise InvalidField(f"{min(unknown)!a} is not a search filter", field="filters", limit=", ".join(known))
        return await self._ask(endpoints.search_log, _checked(endpoints.EntryFilter, **filters))

    async def lineage(self, name: str) -> CaseLineage:
        """Trace which event, steps, jobs and files belong to a case.

        Args:
            name: The id of a case or a job, the digest of a file, or a prefix of one of these.
        """
        return await self._ask(endpoints.show_lineage, _checked(endpoints.TracedName, name=name.strip().lower()))

    async def reindex(self) -> IndexView:
        """Rebuild the search index from the audit log."""
        return await self._ask(endpoints.reindex_log, None)

    async def check(self) -> LogReport:
        """Verify the integrity of the audit log. It is intact if the returned report has no `faults`."""
        return await self._ask(endpoints.check_log, None)

    async def delete(self, reason: str, *, file: str = "", case: str = "") -> Deletions:
        """Permanently delete one stored file, or all private files of one case, together with their salts.

        Args:
            reason: The reason, which anyone can read in the log.
            file: The digest of the file to delete.
            case: The id of the case whose private files are deleted.
        """
        order = _checked(DeletionOrder, file=file, case=case and case_named(case), reason=reason)
        return await self._ask(endpoints.delete_files, order)

    async def rerun(self, case: str, step: str = "", attempt: int = 0) -> RerunView:
        """Run a step of a case again as a new job, and check that it gives the same result.

        Args:
            case: The id of the case, or a unique prefix of it.
            step: The name of the step. Default: the last verified one.
            attempt: The number of the attempt. Default: 0, which means the latest.

        Raises:
            RerunDiffers: The result differs from the recorded one.
            Gone: A file that the step needs was deleted.
        """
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


def _checked(request_type: type[A], /, **fields: str | int) -> A:
    try:
        return msgspec.convert(fields, request_type)
    except msgspec.ValidationError as error:
        message, _, field = str(error).partition(" - at `$.")
        if "[0-9a-f]{4,64}" in message:
            message = "the value is neither an id nor 4 or more of its first digits"
            raise InvalidField(message, field=field.rstrip("`"), fix="find the id with quorate audit search") from None
        raise InvalidField(message, field=field.rstrip("`")) from None
