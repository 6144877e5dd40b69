"""The endpoints with which the owner of a log searches and checks it, repeats a step, and deletes files."""

from __future__ import annotations

from typing import Annotated, Protocol, TypeAlias

import msgspec

from quorate.api.endpoints.registry import ApiRole, Caller, Scope
from quorate.api.http_forms import Parameters
from quorate.model.responses.audit_views import (
    CaseLineage,
    DeletionOrder,
    Deletions,
    EntryKind,
    FoundEntries,
    IndexView,
    LogReport,
    RerunOrder,
    RerunView,
)
from quorate.products.clauses.api.agent_relay import RELAY

_Label: TypeAlias = Annotated[str, msgspec.Meta(max_length=256)]
_Beginning: TypeAlias = Annotated[str, msgspec.Meta(pattern="^([0-9a-f]{4,64})?$")]
_Number: TypeAlias = Annotated[int, msgspec.Meta(ge=0, le=2**53 - 1)]


class EntryFilter(Parameters, frozen=True):
    """Filters that an entry must all match. `clause` is a name or name@version. `case`, `job` and `digest` may be id
    prefixes. `until_ms` is exclusive. For the next page, pass the lowest `place` (log index) received as `before`."""

    kind: EntryKind = "any"
    clause: _Label = ""
    region: _Label = ""
    domain: _Label = ""
    risk: _Label = ""
    model: _Label = ""
    step: _Label = ""
    case: _Beginning = ""
    job: _Beginning = ""
    digest: _Beginning = ""
    since_ms: _Number = 0
    until_ms: _Number = 0
    before: _Number = 0
    limit: Annotated[int, msgspec.Meta(ge=1, le=1_000)] = 20


class TracedName(Parameters, frozen=True):
    """The id of a case or a job, or the digest of a file, or at least four of its first digits."""

    name: Annotated[str, msgspec.Meta(pattern="^[0-9a-f]{4,64}$")]


class AuditHandler(Protocol):
    async def search(self, wanted: EntryFilter) -> FoundEntries: ...

    async def lineage(self, beginning: str) -> CaseLineage: ...

    async def reindex(self) -> IndexView: ...

    async def check(self) -> LogReport: ...


class RetentionHandler(Protocol):
    async def delete(self, order: DeletionOrder) -> Deletions: ...


class RerunHandler(Protocol):
    async def rerun(self, caller: Caller, order: RerunOrder) -> RerunView: ...


AUDIT: ApiRole[AuditHandler] = ApiRole("agent audit", RELAY)
RETENTION: ApiRole[RetentionHandler] = ApiRole("agent retention", RELAY)
RERUN: ApiRole[RerunHandler] = ApiRole("agent rerun", RELAY)


@AUDIT.endpoint("GET", "/v1/audit/entries", Scope.CLAUSES_READ, weight=5)
async def search_log(handler: AuditHandler, caller: Caller, request: EntryFilter) -> FoundEntries:
    """Return the newest entries of the audit log that match all filters."""
    return await handler.search(request)


@AUDIT.endpoint("GET", "/v1/audit/lineage/{name}", Scope.CLAUSES_READ, weight=5)
async def show_lineage(handler: AuditHandler, caller: Caller, request: TracedName) -> CaseLineage:
    """Return what a case, a job or a file was derived from, and what was derived from it."""
    return await handler.lineage(request.name)


@AUDIT.endpoint("POST", "/v1/audit/index", Scope.CLAUSES_WRITE, weight=100)
async def reindex_log(handler: AuditHandler, caller: Caller, request: None) -> IndexView:
    """Delete the search index, and rebuild it from the audit log."""
    return await handler.reindex()


@AUDIT.endpoint("GET", "/v1/audit/check", Scope.CLAUSES_READ, weight=100)
async def check_log(handler: AuditHandler, caller: Caller, request: None) -> LogReport:
    """Check the whole audit log and its files on disk, and compare it with the ledger. The response lists damage,
    entries without a cause, and lost files.
    """
    return await handler.check()


@RETENTION.endpoint("POST", "/v1/audit/deletions", Scope.CLAUSES_WRITE, weight=10)
async def delete_files(handler: RetentionHandler, caller: Caller, request: DeletionOrder) -> Deletions:
    """Delete files of ended cases before their retention period is over. Each deletion is recorded in the log."""
    return await handler.delete(request)


@RERUN.endpoint("POST", "/v1/reruns", Scope.CLAUSES_WRITE, weight=10)
async def rerun_step(handler: RerunHandler, caller: Caller, request: RerunOrder) -> RerunView:
    """Repeat a step as a new job, which the agent's owner pays for. Wait up to 30 seconds for the result."""
    return await handler.rerun(caller, request)
