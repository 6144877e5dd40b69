"""The endpoint that exports a case as a zip file."""

from __future__ import annotations

from typing import Annotated, Protocol

import msgspec

from quorate.api.endpoints.registry import ApiRole, Caller, Scope
from quorate.api.http_forms import Parameters
from quorate.products.clauses.api.agent_relay import RELAY
from quorate.products.clauses.api.clauses import CaseWord


class ExportOptions(Parameters, frozen=True):
    """Export options. `disclose` lists private steps or `STEP.output`, with commas. `archive` adds an SLH-DSA seal."""

    case: CaseWord
    disclose: Annotated[str, msgspec.Meta(max_length=1024)] = ""
    archive: bool = False


class ExportHandler(Protocol):
    async def export(self, caller: Caller, wish: ExportOptions) -> bytes: ...


AGENT_EXPORT: ApiRole[ExportHandler] = ApiRole("agent export", RELAY)


@AGENT_EXPORT.endpoint("GET", "/v1/cases/{case}/export", Scope.CLAUSES_READ, weight=20)
async def export_case(handler: ExportHandler, caller: Caller, request: ExportOptions) -> bytes:
    """Return a zip file with which a third party can verify the case offline. `disclose` and `archive` need the scope
    clauses:write.
    """
    if request.disclose or request.archive:
        caller.require(Scope.CLAUSES_WRITE, "disclose private files or seal an export")
    return await handler.export(caller, request)
