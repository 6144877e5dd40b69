"""The endpoints that list, follow and count the jobs of a caller."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Annotated

from msgspec import Meta

from quorate.api.endpoints.jobs import JobName, find_job
from quorate.api.endpoints.registry import REQUESTER, Caller, Scope
from quorate.api.http_forms import JobChanges, Parameters
from quorate.errors import InvalidField
from quorate.model.job_listing import NAME_CHARACTERS_MAX, STATE_WORDS, JobFilter
from quorate.model.monitoring_views import PERIODS_KEPT, Counts, Period, ProviderList, Timeline
from quorate.model.views import JobList

if TYPE_CHECKING:
    from quorate.node.roles.requester.job_handler import JobHandler

LISTED_MAX = 1_000
_PLACE, _MARK, _STATE = "^([0-9a-f]{28})?$", "^([0-9a-f]{16})?$", f"({'|'.join(STATE_WORDS)})"
_After = Annotated[str, Meta(pattern=_MARK, description="The id of the last event read. Last-Event-ID replaces it.")]


class Newest(Parameters, frozen=True):
    limit: Annotated[int, Meta(ge=1, le=LISTED_MAX, description="The most jobs in the answer.")] = 100
    state: Annotated[str, Meta(pattern=f"^({_STATE}(,{_STATE})*)?$", description="States, with commas between.")] = ""
    text: Annotated[str, Meta(max_length=NAME_CHARACTERS_MAX, description="Part of a name, or start of an id.")] = ""
    since_ms: Annotated[int, Meta(ge=0, description="The earliest time of submission.")] = 0
    cursor: Annotated[str, Meta(pattern=_PLACE, description="The `next` of the page before.")] = ""


class EventPlace(Parameters, frozen=True):
    after: _After = ""


class JobEventPlace(JobName, frozen=True):
    after: _After = ""


class LastPeriods(Parameters, frozen=True):
    per: Annotated[Period, Meta(description="Minutes are kept for a day, and hours for 90 days.")] = "minute"
    last: Annotated[int, Meta(ge=1, le=PERIODS_KEPT["hour"], description="How many, with the present one.")] = 60


@REQUESTER.endpoint("GET", "/v1/jobs", Scope.JOBS_READ, weight=10)
async def listing(handler: JobHandler, caller: Caller, request: Newest) -> JobList:
    """Jobs, newest first. A page of a long search may be short: go on while it has a `next`."""
    _require_between(request.limit, "limit", LISTED_MAX)
    after = bytes.fromhex(_cursor(request.cursor, "cursor", _PLACE))
    return await handler.page(
        caller.identities, JobFilter.of(request.state, request.text, request.since_ms), after, request.limit
    )


@REQUESTER.endpoint("GET", "/v1/events", Scope.JOBS_READ, weight=10)
async def changes(handler: JobHandler, caller: Caller, request: EventPlace) -> JobChanges:
    """The newest state of each job that changes, without end. It can be resumed for 7 days, also after a restart."""
    return handler.watch.changes(
        caller.identities, int(request.after, 16) if _cursor(request.after, "after", _MARK) else None
    )


@REQUESTER.endpoint("GET", "/v1/jobs/{job}/events", Scope.JOBS_READ)
async def events(handler: JobHandler, caller: Caller, request: JobEventPlace) -> JobChanges:
    """The state of a job at each change, until the job is settled."""
    return handler.watch.events(find_job(handler, caller, request).job_id, _cursor(request.after, "after", _MARK))


@REQUESTER.endpoint("GET", "/v1/jobs/{job}/timeline", Scope.JOBS_READ, weight=2)
async def timeline(handler: JobHandler, caller: Caller, request: JobName) -> Timeline:
    """The steps of a job with their times, who ran it, how they voted, and what they were paid."""
    return handler.watch.timeline(find_job(handler, caller, request))


@REQUESTER.endpoint("GET", "/v1/counts", Scope.JOBS_READ, weight=10)
async def counts(handler: JobHandler, caller: Caller, request: LastPeriods) -> Counts:
    """How many jobs were settled in each minute or hour, how long they took, and what they cost."""
    _require_between(request.last, "last", PERIODS_KEPT[request.per])
    return await handler.watch.counts(caller.identities, request.per, request.last)


@REQUESTER.endpoint("GET", "/v1/providers", Scope.JOBS_READ, weight=2)
async def providers(handler: JobHandler, caller: Caller, request: None) -> ProviderList:
    """The providers, with their states and prices. In a large network, those that the node has found."""
    return handler.watch.providers(caller.identities)


def _require_between(number: int, field: str, most: int) -> None:
    if not 1 <= number <= most:
        raise InvalidField(str(number), field=field, limit=f"1 to {most}", fix="choose a number in between")


def _cursor(text: str, field: str, pattern: str) -> str:
    if not re.fullmatch(pattern, text):
        limit, fix = "one that this node gave", "copy all of it, or leave it out"
        raise InvalidField(f"{text[:32]!a} is no cursor", field=field, limit=limit, fix=fix)
    return text
