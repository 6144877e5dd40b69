"""The endpoints that list, follow and count a caller's jobs. `_PLACE` is a page's cursor, and `_MARK` an event's."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Annotated

from msgspec import Meta

from quorate.api.endpoints.jobs import JobName, find_job
from quorate.api.endpoints.registry import REQUESTER, Caller, Scope
from quorate.api.http_forms import JobChanges, Parameters
from quorate.errors import InvalidField
from quorate.model.job_listing import NAME_CHARACTERS_MAX, STATE_WORDS, JobFilter
from quorate.model.responses.monitoring_views import PERIODS_KEPT, Counts, Period, ProviderList, Timeline
from quorate.model.responses.views import JobList

if TYPE_CHECKING:
    from quorate.node.roles.requester.job_handler import JobHandler

LISTED_MAX = 1_000
_PLACE, _MARK, _STATE = "^([0-9a-f]{28})?$", "^([0-9a-f]{16})?$", f"({'|'.join(STATE_WORDS)})"
_After = Annotated[
    str, Meta(pattern=_MARK, description="The id of the last event read. The Last-Event-ID header overrides it.")
]


class Newest(Parameters, frozen=True):
    limit: Annotated[int, Meta(ge=1, le=LISTED_MAX, description="The maximum number of jobs in the response.")] = 100
    state: Annotated[str, Meta(pattern=f"^({_STATE}(,{_STATE})*)?$", description="Comma-separated job states.")] = ""
    text: Annotated[
        str, Meta(max_length=NAME_CHARACTERS_MAX, description="Part of a job's name, or a prefix of its id.")
    ] = ""
    since_ms: Annotated[
        int, Meta(ge=0, description="The earliest submission time, in milliseconds since the Unix epoch.")
    ] = 0
    cursor: Annotated[str, Meta(pattern=_PLACE, description="The `next` value of the previous page.")] = ""


class EventPlace(Parameters, frozen=True):
    after: _After = ""


class JobEventPlace(JobName, frozen=True):
    after: _After = ""


class LastPeriods(Parameters, frozen=True):
    per: Annotated[
        Period, Meta(description="The length of each period. Minutes are kept for a day, and hours for 90 days.")
    ] = "minute"
    last: Annotated[
        int, Meta(ge=1, le=PERIODS_KEPT["hour"], description="The number of periods, including the current one.")
    ] = 60


@REQUESTER.endpoint("GET", "/v1/jobs", Scope.JOBS_READ, weight=10)
async def listing(handler: JobHandler, caller: Caller, request: Newest) -> JobList:
    """Lists jobs, newest first. A page of a long search may be short: continue while it has a `next`."""
    _require_between(request.limit, "limit", LISTED_MAX)
    after = bytes.fromhex(_validate_cursor(request.cursor, "cursor", _PLACE))
    return await handler.page(
        caller.identities, JobFilter.of(request.state, request.text, request.since_ms), after, request.limit
    )


@REQUESTER.endpoint("GET", "/v1/events", Scope.JOBS_READ, weight=10)
async def changes(handler: JobHandler, caller: Caller, request: EventPlace) -> JobChanges:
    """Streams the latest state of each job that changes. The stream can be resumed for 7 days, also after a restart."""
    return handler.watch.changes(
        caller.identities, int(request.after, 16) if _validate_cursor(request.after, "after", _MARK) else None
    )


@REQUESTER.endpoint("GET", "/v1/jobs/{job}/events", Scope.JOBS_READ)
async def events(handler: JobHandler, caller: Caller, request: JobEventPlace) -> JobChanges:
    """Streams the state of a job at each change, until the job is settled."""
    return handler.watch.events(
        find_job(handler, caller, request).job_id, _validate_cursor(request.after, "after", _MARK)
    )


@REQUESTER.endpoint("GET", "/v1/jobs/{job}/timeline", Scope.JOBS_READ, weight=2)
async def timeline(handler: JobHandler, caller: Caller, request: JobName) -> Timeline:
    """Returns the steps of a job with their times, who ran it, how they voted, and what they were paid."""
    state = find_job(handler, caller, request)
    await handler.refresh_waits((state,))
    return handler.watch.timeline(state)


@REQUESTER.endpoint("GET", "/v1/counts", Scope.JOBS_READ, weight=10)
async def counts(handler: JobHandler, caller: Caller, request: LastPeriods) -> Counts:
    """Returns how many jobs were settled in each minute or hour, how long they took, and what they cost."""
    _require_between(request.last, "last", PERIODS_KEPT[request.per])
    return await handler.watch.counts(caller.identities, request.per, request.last)


@REQUESTER.endpoint("GET", "/v1/providers", Scope.JOBS_READ, weight=2)
async def providers(handler: JobHandler, caller: Caller, request: None) -> ProviderList:
    """Lists the providers with their states and prices. In a large network, only those that the node has found."""
    return handler.watch.providers(caller.identities)


def _require_between(number: int, field: str, maximum: int) -> None:
    if not 1 <= number <= maximum:
        raise InvalidField(
            f"{number} is out of range for the parameter {field}",
            field=field,
            limit=f"1 to {maximum}",
            fix="choose a number in this range",
        )


def _validate_cursor(text: str, field: str, pattern: str) -> str:
    if not re.fullmatch(pattern, text):
        limit, fix = "a cursor that this node returned", "copy the whole cursor, or omit it"
        raise InvalidField(f"{text[:32]!a} is not a valid cursor", field=field, limit=limit, fix=fix)
    return text
