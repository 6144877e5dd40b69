"""`quorate cancel`: cancels jobs and batches, which are named by their ids or chosen by the filters of `list`."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import TYPE_CHECKING

from quorate import errors
from quorate.cli.hosts.tickets import PREFIX, find_ticket
from quorate.cli.jobs.job_ids import JobFilter, batch_named, job_named, newest_jobs, with_sender
from quorate.cli.terminal import render
from quorate.cli.terminal.foreground import with_client
from quorate.client.batches.batch_process import cancel_batch
from quorate.client.batches.records import UNDER_WAY, BatchProgress, find_batch, list_batches
from quorate.market.amount_formatting import in_credits

if TYPE_CHECKING:
    from quorate.client.client import Client
    from quorate.model.responses.views import JobView

AT_ONCE = 32
PAGE_JOBS = 1_000
STILL_STOPPING = "the processes of the job are still being stopped"


def cancel_one(job: str | None, privacy: str | None, *, is_json: bool) -> int:
    """Cancel one job, batch or run on a host. Without an id, cancel the user's newest job."""
    if ticket := find_ticket(job, privacy):
        from quorate.cli.hosts import following

        return following.cancel(ticket, is_json=is_json)
    if not privacy and (batch := batch_named(job)):
        progress = cancel_batch(batch)
        if is_json:
            render.say_json(progress)
        else:
            _print_batch(progress)
        return 0

    async def work(client: Client) -> int:
        view = await client.cancel((await job_named(client, job, privacy)).job)
        if is_json:
            render.say_json(view)
        elif view.state == "cancelled":
            render.say(f"cancelled {render.short(view.job)}: none of its processes is running")
            if view.paid_micro:
                render.say(f"it cost {in_credits(view.paid_micro)}")
            elif view.due_micro:
                render.say(f"it costs about {in_credits(view.due_micro)}, for what its providers have used")
        elif view.ended:
            render.say(f"{render.short(view.job)} had already ended: {view.line}")
        else:
            raise errors.WorldError(STILL_STOPPING, field="job", fix="run quorate cancel again")
        return 0

    return with_sender(job, work)


def cancel_several(names: Sequence[str], only: JobFilter, privacy: str | None, *, is_json: bool) -> int:
    """Cancel the named jobs and batches, or else the user's own unfinished jobs that match the filter.

    All names are looked up first, so that a mistyped one cancels nothing.
    """
    # An unset shell variable gives an empty value, which would match jobs that the user did not mean.
    given = {"text": only.text, "state": only.state}
    if empty := next((field for field, value in given.items() if value is not None and not value.strip()), None):
        raise errors.InvalidField("the value is empty, so nothing was cancelled", field=empty, fix="pass a value")
    if names and only != JobFilter():
        message = "cancel takes either ids or filters"
        raise errors.ContradictoryOptions(message, field="job", fix="omit the ids, or --state, --text and --hours")
    if hosted := next((name for name in names if name.startswith(PREFIX)), None):
        message = "a run with --on or --slurm cannot be cancelled together with others"
        raise errors.ContradictoryOptions(message, field="job", fix=f"run quorate cancel {hosted[:40]} by itself")
    batches = {name: batch for name in names if not privacy and (batch := find_batch(name))}

    async def find_jobs(client: Client) -> list[str]:
        if not names:
            return await _find_matching(client, only, privacy)
        return [(await job_named(client, name, privacy)).job for name in names if name not in batches]

    jobs = list(dict.fromkeys(with_client(find_jobs)))
    stopped = [cancel_batch(batch) for batch in batches.values()]
    views = with_client(lambda client: _cancel_all(client, jobs))
    if is_json:
        render.say_json({"jobs": views, "batches": stopped})
    else:
        _print_several(views, stopped, is_filtered=not names)
    if not all(view.ended for view in views):
        raise errors.WorldError(STILL_STOPPING, field="job", fix="run the same command again")
    return 0


async def _find_matching(client: Client, only: JobFilter, privacy: str | None) -> list[str]:
    """Return the user's own unfinished jobs. The node also lists those of colleagues and tenants."""
    own = client.parties.requester.hex()
    wanted = {"state": only.state or "open", "text": only.text or "", "since_ms": only.find_since_ms()}
    jobs: list[str] = []
    cursor = ""
    while True:
        page = await newest_jobs(client, PAGE_JOBS, privacy, cursor, **wanted)
        jobs += [view.job for view in page.jobs if view.requester == own and not view.ended]
        if not (cursor := page.next):
            return jobs


async def _cancel_all(client: Client, jobs: Sequence[str]) -> list[JobView]:
    views: list[JobView] = []
    for start in range(0, len(jobs), AT_ONCE):
        views += await asyncio.gather(*map(client.cancel, jobs[start : start + AT_ONCE]))
    return views


def _print_batch(progress: BatchProgress) -> None:
    what = "cancelled batch {}" if progress.state == "cancelled" else "batch {} had already ended"
    counts = f"{progress.done:,} of {render.plural(progress.runs, 'run')} are done"
    if progress.chain and progress.chain.segment:
        what = what.replace("batch", "chain")
        counts = progress.chain.describe()
    render.say(f"{what.format(progress.batch)}: {counts}, and it cost {in_credits(progress.paid_micro)}")


def _print_several(views: Sequence[JobView], batches: Sequence[BatchProgress], *, is_filtered: bool) -> None:
    for progress in batches:
        _print_batch(progress)
    cancelled = [view for view in views if view.state == "cancelled"]
    if views or is_filtered:
        parts = [f"cancelled {render.plural(len(cancelled), 'job')}"]
        if cost_micro := sum(view.paid_micro or view.due_micro for view in cancelled):
            parts.append(f"they cost about {in_credits(cost_micro)}")
        if earlier := sum(view.ended for view in views) - len(cancelled):
            parts.append(f"{earlier:,} had already ended")
        render.say("; ".join(parts))
    for batch in list_batches() if is_filtered else ():
        if batch.read_activity().state in UNDER_WAY:
            render.note_field("note", f"batch {batch.id} starts further jobs; quorate cancel {batch.id} stops it")
