"""The verbs that list, follow and count the jobs of a caller."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Annotated

from msgspec import Meta

from quorate.api.body_formats import JobChanges, Parameters
from quorate.api.endpoints.jobs import JobName, find_job
from quorate.api.endpoints.registry import Caller, Scope, verb
from quorate.errors import InvalidField
from quorate.model.listing import NAME_CHARACTERS_MAX, STATE_WORDS, JobFilter
from quorate.model.monitoring_views import PERIODS_KEPT, Counts, Period, ProviderList, Timeline
from quorate.model.views import JobList

if TYPE_CHECKING:
    from quorate.node.roles.requester.job_handler import JobDesk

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


@verb("GET", "/v1/jobs", Scope.JOBS_READ, weight=10)
async def listing(desk: JobDesk, caller: Caller, ask: Newest) -> JobList:
    """Jobs, newest first. A page of a long search may be short: go on while it has a `next`."""
    _require_between(ask.limit, "limit", LISTED_MAX)
    after = bytes.fromhex(_cursor(ask.cursor, "cursor", _PLACE))
    return await desk.page(caller.identities, JobFilter.of(ask.state, ask.text, ask.since_ms), after, ask.limit)


@verb("GET", "/v1/events", Scope.JOBS_READ, weight=10)
async def changes(desk: JobDesk, caller: Caller, ask: EventPlace) -> JobChanges:
    """The newest state of each job that changes, without end. It can be resumed for 7 days, also after a restart."""
    return desk.watch.changes(caller.identities, int(ask.after, 16) if _cursor(ask.after, "after", _MARK) else None)


@verb("GET", "/v1/jobs/{job}/events", Scope.JOBS_READ)
async def events(desk: JobDesk, caller: Caller, ask: JobEventPlace) -> JobChanges:
    """The state of a job at each change, until the job is settled."""
    return desk.watch.events(find_job(desk, caller, ask).job_id, _cursor(ask.after, "after", _MARK))


@verb("GET", "/v1/jobs/{job}/timeline", Scope.JOBS_READ, weight=2)
async def timeline(desk: JobDesk, caller: Caller, ask: JobName) -> Timeline:
    """The steps of a job with their times, who ran it, how they voted, and what they were paid."""
    return desk.watch.timeline(find_job(desk, caller, ask))


@verb("GET", "/v1/counts", Scope.JOBS_READ, weight=10)
async def counts(desk: JobDesk, caller: Caller, ask: LastPeriods) -> Counts:
    """How many jobs were settled in each minute or hour, how long they took, and what they cost."""
    _require_between(ask.last, "last", PERIODS_KEPT[ask.per])
    return await desk.watch.counts(caller.identities, ask.per, ask.last)


@verb("GET", "/v1/providers", Scope.JOBS_READ, weight=2)
async def providers(desk: JobDesk, caller: Caller, ask: None) -> ProviderList:
    """The providers, with their states and prices. In a large network, those that the node has found."""
    return desk.watch.providers(caller.identities)


def _require_between(number: int, field: str, most: int) -> None:
    if not 1 <= number <= most:
        raise InvalidField(str(number), field=field, limit=f"1 to {most}", fix="choose a number in between")


def _cursor(text: str, field: str, pattern: str) -> str:
    if not re.fullmatch(pattern, text):
        limit, fix = "one that this node gave", "copy all of it, or leave it out"
        raise InvalidField(f"{text[:32]!a} is no cursor", field=field, limit=limit, fix=fix)
    return text
