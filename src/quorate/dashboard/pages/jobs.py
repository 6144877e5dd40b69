"""The list of jobs. Its filter is in the URL's query."""

from __future__ import annotations

import asyncio
import time
from typing import NamedTuple
from urllib.parse import urlencode

from quorate.client.client import Client
from quorate.client.formatting.units import plural
from quorate.dashboard import job_labels
from quorate.dashboard.page import Care, Headline, Page, PageRequest, done
from quorate.errors import InvalidField
from quorate.model.responses.monitoring_views import Counts
from quorate.model.units import DAY_MS, HOUR_MS

ROWS = 25
CARE_MAX = 3  # the most failed jobs that are listed for attention, and likewise the most partly failed ones
EXAMINED_MAX = 200
WENT_WRONG = ",".join(job_labels.WENT_WRONG)
STATES = {"": "any", "open": "running", "completed": "completed", WENT_WRONG: "unsuccessful", "cancelled": "cancelled"}
AGES_MS = {"hour": HOUR_MS, "day": DAY_MS, "week": 7 * DAY_MS}


class JobNeeds(NamedTuple):
    cares: list[Care]
    without_key: int  # jobs that wait for their key
    overtaken: int  # contract calls that lost a race with another call
    partly_failed: int  # completed jobs in which some runs failed


async def show(request: PageRequest) -> Page:
    client, wanted = request.client, {name: request.text(name) for name in ("state", "age", "text")}
    since_ms, cursor = _since_ms(wanted["age"]), request.text("cursor")
    found = await client.page(limit=ROWS, state=wanted["state"], text=wanted["text"], since_ms=since_ms, cursor=cursor)
    counts = await client.counts(per="minute", last=60)
    facts = {
        "rows": [(job_labels.name(client, job), job) for job in found.jobs],
        "wanted": wanted,
        "any_open": counts.open > 0,
        "states": STATES | {wanted["state"]: STATES.get(wanted["state"], wanted["state"])},
        "ages": {"": "any time"} | {name: f"in the last {name}" for name in AGES_MS},
        "older": found.next and f"/jobs?{urlencode(wanted | {'cursor': found.next})}",
        "newest": cursor and f"/jobs?{urlencode(wanted)}",
    }
    found_needs = await needs(client, counts)
    return Page("jobs", _headline(counts, found_needs), facts, found_needs.cares, again_s=2)


def _since_ms(age: str) -> int:
    if age and age not in AGES_MS:
        raise InvalidField(
            f"{age[:40]!r} is not a valid time filter", field="age", limit=", ".join(AGES_MS), fix="choose one of them"
        )
    return time.time_ns() // 1_000_000 - AGES_MS[age] if age else 0


def _went_wrong(counts: Counts) -> int:
    return counts.total.failed + counts.total.timed_out + counts.total.rejected


def _headline(counts: Counts, found: JobNeeds) -> Headline:
    total, wrong = counts.total, _went_wrong(counts) - found.overtaken
    running = f"{counts.open:,} running" if counts.open else "No job is running"
    more = f"In the last hour: {total.completed:,} completed, {wrong:,} unsuccessful, {total.cancelled:,} cancelled."
    if found.overtaken:
        more += f" {plural(found.overtaken, 'call')} came second to another, and changed nothing."
    if found.partly_failed:
        more += f" Runs have failed in {found.partly_failed:,} of the completed jobs."
    if needy := wrong + found.without_key + found.partly_failed:
        return Headline("warn", f"{running}, {needy:,} {'needs' if needy == 1 else 'need'} you", more)
    return Headline("busy" if counts.open else "good", running, more)


async def needs(client: Client, counts: Counts) -> JobNeeds:
    """Return the jobs that need attention: those that wait for their key, and recent complete or partial failures."""
    waiting = (await client.page(limit=ROWS, state="open")).jobs if counts.need_wraps else ()
    count = min(EXAMINED_MAX, _went_wrong(counts))
    wrong = (await client.page(limit=count, state=WENT_WRONG)).jobs if count else ()
    without_key = list(filter(job_labels.waits_for_key, waiting))
    failed = [job for job in wrong if not job_labels.is_overtaken(job)]
    count = min(EXAMINED_MAX, counts.total.completed)
    completed = (await client.page(limit=count, state="completed")).jobs if count else ()
    partly_failed = [job for job in completed if job.runs_failed]
    cares = [job_labels.care(client, job) for job in (*without_key, *failed[:CARE_MAX], *partly_failed[:CARE_MAX])]
    return JobNeeds(cares, len(without_key), len(wrong) - len(failed), len(partly_failed))


async def cancel(request: PageRequest) -> Page:
    """Cancel the selected jobs. All ids are looked up first, so that nothing is cancelled if one is unknown."""
    chosen = [await request.client.status(job) for job in dict.fromkeys(request.texts("job"))]
    if not chosen:
        raise InvalidField("no job is selected", field="job", fix="select the jobs to cancel")
    views = await asyncio.gather(*(request.client.cancel(view.job) for view in chosen))
    cancelled = sum(view.state == "cancelled" for view in views)
    others = ", ".join(sorted({view.doing for view in views if view.state != "cancelled"}))
    return done(f"{plural(cancelled, 'job')} cancelled", others and f"The others: {others}.")
