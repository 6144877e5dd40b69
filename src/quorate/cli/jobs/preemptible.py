"""The extra steps of `quorate run` for a job that a provider may preempt (stop early), or that needs a reservation."""

from __future__ import annotations

import sys
from collections.abc import Awaitable, Callable
from datetime import UTC, datetime
from itertools import count
from typing import TYPE_CHECKING

from quorate.cli.jobs.live_log import LiveLog
from quorate.cli.jobs.progress import ProgressDisplay, transient_display
from quorate.cli.jobs.quote import fitted_soon
from quorate.cli.options.global_options import OutputOptions
from quorate.cli.terminal import foreground, render
from quorate.client.client import Client
from quorate.client.submission.preemption import last_leg
from quorate.market.amount_formatting import in_credits

if TYPE_CHECKING:
    from quorate.client.draft import Draft
    from quorate.client.results.result import Result
    from quorate.model.market.preemption import ReservationView
    from quorate.model.responses.views import JobView

    Finished = Callable[[Client, str, OutputOptions, ProgressDisplay, LiveLog], Awaitable[JobView]]


async def followed_legs(
    client: Client, job: str, draft: Draft, key: str, output: OutputOptions, finished: Finished
) -> JobView:
    """Follow a preemptible job across providers. Return the view of its last leg (its run at one provider).

    If the job has an idempotency `key`, each leg gets one too, so repeating the command pays for no leg twice.
    """
    keys = (key and f"{job} leg {number}" for number in count(2))

    async def wait(leg: str) -> Result:
        shown = transient_display(sys.stderr)
        await finished(client, leg, output, shown, LiveLog(("stderr",), shown.note))
        return await client.wait(leg)

    async def start(following: Draft) -> str:
        leg = await client.submit((await fitted_soon(client, following)).draft, next(keys))
        foreground.follow(leg)
        return leg

    def stopped(leg: str, paid_micro: int | None) -> None:
        if not output.json:
            saved = f"after {in_credits(paid_micro or 0)}; it resumes from what it saved"
            what = "before it had saved, so it is free and starts again" if paid_micro is None else saved
            render.note_field("stopped", f"job {render.short(leg)}, {what}")

    return await client.status(await last_leg(draft, job, wait, start, stopped))


async def on_reserved(client: Client, draft: Draft, key: str, output: OutputOptions) -> Draft:
    """Reserve machines if the draft needs them, print the reservation, and return the draft to submit."""

    def told(view: ReservationView, is_new: bool) -> None:
        foreground.on_interruption("interrupted; the reservation stays: quorate reservation list")
        for name, text in () if output.json else reserved_lines(view, is_new):
            render.note_field(name, text)

    return await client.reservations.for_job(draft, key, told)


def reserved_lines(view: ReservationView, is_new: bool) -> list[tuple[str, str]]:
    name = render.short(view.reservation)
    lines = [("reserved", f"{describe_reservation(view)}; quorate reservation end {name} ends it early")]
    paid = f"opened with {render.money(view.total_micro)}; it pays every minute, used or not, ten minutes ahead"
    return [*lines, ("channel", paid)] if is_new else lines


def describe_reservation(view: ReservationView) -> str:
    start, end = (datetime.fromtimestamp(at / 1000, UTC).astimezone() for at in (view.from_ms, view.until_ms))
    provider = view.provider_name or render.short(view.provider)
    return f"{render.plural(view.machines, 'machine')} at {provider}, {start.day} {start:%b %H:%M} to {end:%H:%M}"
