"""Finds the job that a user names by its id or an id prefix; the default is the user's newest job.

Also replaces the ids of members in the output with their names and operators.
"""

from __future__ import annotations

import re
import time
from collections.abc import Awaitable, Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Annotated, Any

from cyclopts import Parameter
from msgspec.structs import replace

from quorate.api.endpoints import admission
from quorate.cli import products
from quorate.cli.terminal import foreground, render
from quorate.client.batches.records import is_copy
from quorate.errors import InvalidField, UnknownJob
from quorate.model.job_listing import COPY_MARK
from quorate.privacy.tiers import tier_in_view

if TYPE_CHECKING:
    from quorate.client.batches.records import Batch
    from quorate.client.client import Client
    from quorate.model.responses.views import JobList, JobView
    from quorate.privacy.tier import Tier

JobArgument = Annotated[str | None, Parameter(help="The job id, or its first characters (default: your newest job).")]
PRIVACY_HELP = (
    "Consider only jobs of this privacy tier: none, sealed or shares. With shares, any two operators together can "
    "read everything."
)
OfPrivacy = Annotated[str | None, Parameter(help=PRIVACY_HELP)]
SEARCHED = 1000
"""How many of the newest jobs are searched when filtering by privacy tier or by requester."""


@Parameter(name="*")
@dataclass(frozen=True, kw_only=True)
class JobFilter:
    """The options with which `list` and `cancel` choose jobs."""

    state: str | None = None
    """Only jobs in these states, such as failed,timed_out. open means every job that has not ended."""
    text: str | None = None
    """Only jobs whose --name contains this text, or whose id begins with it."""
    hours: float | None = None
    """Only jobs submitted within this many hours."""

    def find_since_ms(self) -> int:
        """Return the earliest time of submission that `hours` allows, or 0. Raise InvalidField if it is not valid."""
        if self.hours is not None and not self.hours > 0:
            raise InvalidField(
                f"{self.hours:g} is not a positive number of hours",
                field="hours",
                limit="more than 0",
                fix="pass a positive number, such as --hours 24",
            )
        return int(1000 * max(0, time.time() - 3600 * self.hours)) if self.hours else 0


def batch_named(job: str | None) -> Batch | None:
    """Return the user's batch with this id, or None if the id names a job. No id names the newest job's chain,
    or the batch of its copy: neither a segment nor a copy is a result."""
    from quorate.client.batches.records import find_batch, list_batches  # slow import

    if job is not None:
        return find_batch(job)
    orders = {batch: batch.read_order() for batch in list_batches()}
    wholes = [batch for batch, order in orders.items() if order.checkpoint_exit_code or order.confirm]
    if not wholes:
        return None
    latest = max(wholes, key=lambda batch: batch.read_activity().submitted_ms)

    async def find(client: Client) -> Batch | None:
        try:
            view = await job_named(client, None)
        except UnknownJob:
            return latest
        if view.submitted_ms < latest.read_activity().submitted_ms:  # its first job is not submitted yet
            return latest
        if is_copy(view.name, view.proof):
            copied = [one for one in wholes if orders[one].confirm]
            return next((one for one in copied if one.select_jobs([view.job])), next(iter(copied), None))
        origin = client.origin_of(view.job)
        return find_batch(origin.chain) if origin else None

    return foreground.with_client(find)


def warn_of_copy(view: JobView) -> None:
    if is_copy(view.name, view.proof):
        line = "this job is one operator's copy, and unchecked by itself; quorate list shows the batch with the result"
        render.note_field("warning", line)


def name_job(client: Client, view: JobView) -> str:
    """Return the name under which the node lists the job, or else the one that only this machine knows."""
    if view.name == COPY_MARK:
        return f"{client.name_of(view.job)} {COPY_MARK}".lstrip()
    return view.name or client.name_of(view.job)


async def newest_jobs(client: Client, limit: int, privacy: str | None, cursor: str = "", **wanted: Any) -> JobList:
    """Return a page of the newest jobs, optionally of one privacy tier. `wanted` is the filter of `Client.page`."""
    tier = None if privacy is None else _tier(privacy)
    found = list["JobView"]()
    searched = 0
    while True:
        page = await client.page(limit - len(found), cursor=cursor, **wanted)
        found += [view for view in page.jobs if _has_tier(view, tier)]
        cursor = page.next
        searched = searched + len(page.jobs)
        if not cursor or len(found) >= limit or searched >= SEARCHED:
            return replace(page, jobs=tuple(found))


def _tier(word: str) -> Tier:
    return tier_in_view(word)


def _has_tier(view: JobView, tier: Tier | None) -> bool:
    return tier is None or (not view.is_lost and _tier(view.privacy) is tier)


def is_joint(view: JobView) -> bool:
    """Return whether the job's members compute together, each on its own secret share."""
    return _tier(view.privacy).is_joint


def is_simulated(view: JobView) -> bool:
    return bool(_tier(view.privacy).simulated)


async def _find_own_newest(client: Client, privacy: str | None) -> str:
    """Return the id of the user's own newest job, or raise UnknownJob.

    The node also lists jobs of colleagues, tenants and pseudonyms, which a bare `quorate cancel` must not cancel.
    """
    tier = None if privacy is None else _tier(privacy)
    cursor = ""
    for limit in (1, *[100] * (SEARCHED // 100)):
        page = await client.page(limit, cursor=cursor)
        for view in page.jobs:
            if view.requester == client.parties.requester.hex() and _has_tier(view, tier):
                return view.job
        if not (cursor := page.next):
            break
    if page.jobs and not privacy:
        raise UnknownJob(
            "the newest jobs on this node were all submitted with other keys than yours",
            field="job",
            fix="pass a job id from quorate list",
        )
    message = f"none of your newest jobs has the privacy tier {privacy}" if privacy else "you have no jobs yet"
    raise UnknownJob(message, field="job", fix="see quorate run --help for how to run one")


async def job_named(client: Client, job: str | None, privacy: str | None = None) -> JobView:
    """Return the state of `job`, or of the user's newest job if it is None.

    An empty id is rejected, so that `quorate cancel "$UNSET"` cannot cancel another job.
    """
    try:
        view = await client.status(await _find_own_newest(client, privacy) if job is None else job)
    except UnknownJob:
        if job and batch_named(job):
            fix = f"pass one of its jobs, which quorate list {job} shows"
            raise UnknownJob(f"{job} is a batch, and this command takes a job", field="job", fix=fix) from None
        raise
    if privacy is not None and _tier(privacy) is not _tier(view.privacy):
        message = f"the privacy tier of this job is {view.privacy}, not {privacy}"
        raise InvalidField(message, field="job", fix=f"pick a job from quorate list --privacy {privacy}")
    return view


def client_of_job(job: str | None) -> Client | None:
    """Return the client that submitted this job if it has an identity other than the user's, or else None."""
    return next(filter(None, (sender.client_of_job(job) for sender in products.job_senders())), None)


def with_sender(job: str | None, work: Callable[[Client], Awaitable[int]]) -> int:
    """Run `work` with the client that may query this job. An anonymous job has its own identity and client."""
    from quorate.client.client import aconnect

    async def inside() -> int:
        async with client_of_job(job) or await aconnect() as client:
            return await work(client)

    return foreground.run(inside)


async def member_names(client: Client, ids: Iterable[str]) -> dict[str, str]:
    """Map the first 8 characters of each id to the member's name and operator. Users have no names and are omitted."""
    wanted = set(filter(None, ids))
    # `client.members` would exchange keys with every unknown node
    members = await client.api.ask(admission.contacts, None) if wanted else []
    return {
        one.id[:8]: f"{one.name} ({one.operator})" if one.operator else one.name
        for one in members
        if one.id in wanted and one.name
    }


def named(line: str, names: Mapping[str, str]) -> str:
    """Replace each 8-character id in `line` with its name from `names`."""
    return re.sub(r"\b[0-9a-f]{8}\b", lambda short: names.get(short[0], short[0]), line)
