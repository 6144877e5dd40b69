"""Submits a draft to the network, waits for the job, and delivers its result."""

from __future__ import annotations

import contextlib
import sys
from collections.abc import Iterator
from typing import TYPE_CHECKING

from quorate import errors
from quorate.cli import products
from quorate.cli.hooks import Work
from quorate.cli.jobs.live_log import LiveLog
from quorate.cli.jobs.progress import ProgressDisplay, ending, follow, transient_display
from quorate.cli.jobs.quote import fitted_soon, unused_channel
from quorate.cli.jobs.result_output import Destination, save_timed_out, write_result
from quorate.cli.jobs.run_summary import announce, print_held_notes
from quorate.cli.options.global_options import OutputOptions
from quorate.cli.options.job_options import JobOptions
from quorate.cli.terminal import foreground, render
from quorate.cli.terminal.foreground import with_client
from quorate.cli.terminal.transfer_display import TransferDisplay
from quorate.client.formatting.run_endings import explain_lowered_fuel
from quorate.client.local.missing_file_reruns import PRICE_WAIT_S, RunAllowance
from quorate.client.results.unchecked import has_unchecked_log
from quorate.market.amount_formatting import in_credits

if TYPE_CHECKING:
    from quorate.client.client import Client
    from quorate.client.draft import Draft
    from quorate.model.responses.views import JobView

SETTLING_S = 2.0
"""How long to wait for the job's settlement, so that the last line can show the price."""


@contextlib.contextmanager
def reporting_cost(reruns: RunAllowance, *, is_free: bool) -> Iterator[None]:
    try:
        yield
    finally:
        if not is_free and (line := reruns.cost_line()):
            render.note_field("paid", line)


def run_as_job(
    draft: Draft, options: JobOptions, where: Destination, key: str, output: OutputOptions, reruns: RunAllowance
) -> int:
    """Submit the draft, deliver its result, and return the exit code. Raises RunAgain."""
    from quorate.client.drafting.unsent_files import RunAgain

    async def handed(client: Client, view: JobView, log: LiveLog | None = None) -> int:
        try:
            if view.outcome == "output_limit" and not key:
                view = await _with_price(client, view)
                await _move_to_native(client, draft, view, reruns)
            return await write_result(client, view, where, output, ran=True, live=log)
        except RunAgain:
            view = await _with_price(client, view)
            raise
        finally:
            reruns.paid_micro.append(view.paid_micro if view.settled else None)

    async def work(client: Client) -> int:
        job, sent = await submitted(client, draft, key, output)
        if sent.buy and sent.buy.way == "stoppable":
            from quorate.cli.jobs.preemptible import followed_legs

            return await handed(client, await followed_legs(client, job, sent, key, output, finished))
        shown = transient_display(sys.stderr)
        log = LiveLog(("stdout", "stderr") if sys.stdout.isatty() else ("stderr",), shown.note)
        try:
            view = await finished(client, job, output, shown, log)
        except errors.RunTimeout as error:
            await save_timed_out(client, job, where, error)
            raise
        try:
            return await handed(client, view, log)
        except errors.JobFailed as error:
            if sent.hold == "shrunk" and view.outcome == "out_of_fuel":
                explain_lowered_fuel(error, "--budget")
            raise

    return with_chosen_sender(work, draft, options, output, key)


async def _move_to_native(client: Client, draft: Draft, view: JobView, reruns: RunAllowance) -> None:
    """Raise RunAgain if the native runtime has room for the results, and the budget allows another run."""
    from quorate.cli.jobs.native_reruns import find_native_request
    from quorate.client.drafting.unsent_files import RunAgain

    is_allowed = reruns.allows_run_after(view.paid_micro if view.settled else None)
    if is_allowed and (request := await find_native_request(client, draft, view)):
        cause = "that run was missing space for its results in WebAssembly"
        raise RunAgain(request, reason=f"{cause}, so its result does not count; it runs again natively")


async def _with_price(client: Client, view: JobView) -> JobView:
    with contextlib.suppress(errors.WorldError):
        return view if view.settled else await client.wait_settled(view.job, PRICE_WAIT_S)
    return view


def with_chosen_sender(work: Work, draft: Draft, options: JobOptions, output: OutputOptions, key: str | None) -> int:
    if senders := products.job_senders(options):
        return senders[0].with_identity(work, draft, options, output, key)
    return with_client(work)


async def submitted(client: Client, draft: Draft, key: str, output: OutputOptions) -> tuple[str, Draft]:
    """Fit the draft to the network, announce it and submit it. Return the job id and the fitted draft."""
    if draft.buy and draft.buy.way == "reserved":
        from quorate.cli.jobs.preemptible import on_reserved

        draft = await on_reserved(client, (await fitted_soon(client, draft)).draft, key, output)
    known = bool(key) and await client.knows(key, draft)  # an existing job needs no available providers
    if known:
        draft = await client.lanes.chosen(draft, key)
    else:
        draft, quoted = fitted = await fitted_soon(client, draft)
        if not output.json:
            announce(draft, quoted)
            if draft.hold == "shrunk":
                free = f"only {in_credits((await client.account()).balance_micro)} are available"
                render.note_field(
                    "credits",
                    f"{free}, so the job reserves less and may have less time to run; --budget sets the amount",
                )
            if why := await unused_channel(client, fitted):
                render.note_field("channel", why)
    print_held_notes()
    foreground.on_interruption("interrupted while submitting; quorate list shows whether the job was accepted")
    with TransferDisplay(json=output.json) as display:
        client.report_uploads(display)
        job = await client.submit(draft, key)
    foreground.follow(job)
    if known and not output.json:
        render.note_field("again", f"this --key already belongs to job {render.short(job)}; no second job is started")
    return job, draft


async def finished(client: Client, job: str, output: OutputOptions, shown: ProgressDisplay, live: LiveLog) -> JobView:
    """Wait until the job has a result, print the program's log, and return the job's view.

    Only a terminal gets the log live; pipes and files get only the agreed log. If the job ends without a result, raise
    its error.
    """
    view = await follow(client, job, shown, log=live if sys.stderr.isatty() and not output.json else None)
    rest = live.rest_unchecked if has_unchecked_log(view) else live.rest
    if view.has_result and not output.json and (log := rest("stderr", await client.logs(job))):
        render.note(log.decode(errors="replace").removesuffix("\n"))
    # if an amount is already due, its settlement waits for a ledger window
    if view.has_result or (view.price_max_micro and not view.due_micro):
        with contextlib.suppress(errors.WorldError):
            view = view if view.settled else await client.wait_settled(job, SETTLING_S)
    if error := ending(view):
        raise error
    return view
