"""Defines and registers the job commands. `quorate status` and `quorate compute status` are the same command. Here a
*ticket* is the local record of a run that was started with --on or --slurm."""

from __future__ import annotations

import contextlib
import sys
from dataclasses import dataclass
from typing import TYPE_CHECKING, Annotated

import msgspec
from cyclopts import App, Parameter
from msgspec.structs import asdict

from quorate import errors
from quorate.api.error_codes import exit_code
from quorate.cli.hosts.tickets import find_ticket
from quorate.cli.job_commands import JOB_COMMANDS
from quorate.cli.jobs.explain_output import print_explanation
from quorate.cli.jobs.job_ids import (
    JobArgument,
    JobFilter,
    OfPrivacy,
    batch_named,
    is_joint,
    is_simulated,
    job_named,
    member_names,
    name_job,
    named,
    newest_jobs,
    with_sender,
)
from quorate.cli.jobs.live_log import LiveLog, work_line
from quorate.cli.jobs.logs import LOGS_PAGE, logs
from quorate.cli.jobs.progress import ending, follow, progress_display
from quorate.cli.jobs.results import RECEIPT_PAGE, RESULT_PAGE, receipt, result
from quorate.cli.jobs.run import QUOTE_PAGE, RUN_PAGE, SUBMIT_PAGE, quote, run, submit
from quorate.cli.jobs.run_summary import operators_line
from quorate.cli.options.global_options import PLAIN, OutputOptions
from quorate.cli.options.help_pages import JOB_END_ERRORS, LOOKUP_ERRORS, REQUEST_ERRORS, SYSTEM_ERRORS, epilogue
from quorate.cli.options.option_cache import PreparedApp
from quorate.cli.terminal import broken_pipe, foreground, render
from quorate.cli.terminal.foreground import with_client
from quorate.client.formatting.run_endings import advise_on_wait, failed
from quorate.client.wall_clock import now_ms
from quorate.market.amount_formatting import in_credits

if TYPE_CHECKING:
    from quorate.client.client import Client
    from quorate.client.transport.live_log import Live
    from quorate.model.responses.views import JobView


app = PreparedApp(
    name="compute",
    help="Submit jobs, follow them, and fetch their results.",
    help_epilogue=epilogue(
        "quorate compute submit --wasm ./my_program.wasm --input ./input.json \\\n    --private --replication 4\n"
        "quorate compute status 3fa41b2c --watch\nquorate compute result 3fa41b2c --decrypt",
        *REQUEST_ERRORS,
        *SYSTEM_ERRORS,
    ),
)


@app.command(
    help_epilogue=epilogue(
        "quorate status\nquorate status 3fa41b2c --watch",
        *LOOKUP_ERRORS,
        *JOB_END_ERRORS,
        *SYSTEM_ERRORS,
        done="the state was printed (with --watch: the job has a result)",
    )
)
def status(
    job: JobArgument = None, *, watch: bool = False, privacy: OfPrivacy = None, output: OutputOptions = PLAIN
) -> int:
    """Show the state of a job and how long it has taken.

    Parameters
    ----------
    watch
        Show progress until the job ends. The exit code reports how it ended.
        For --on and --slurm, also save the results.
    """
    if ticket := find_ticket(job, privacy):
        from quorate.cli.hosts import following

        return following.show_status(ticket, watch=watch, is_json=output.json)
    if not privacy and (batch := batch_named(job)):
        from quorate.cli.jobs import batch_commands

        return batch_commands.show_status(batch, watch=watch, is_json=output.json)

    async def work(client: Client) -> int:
        view = await job_named(client, job, privacy)
        foreground.follow(view.job)
        if watch:
            shown = progress_display(sys.stdout, json=output.json)
            showing = follow(client, view.job, shown, log=LiveLog((), shown.note) if sys.stdout.isatty() else None)
            view = await (showing if view.ended else broken_pipe.while_read(showing))
            error = await _find_error(client, view)
            if error is not None and not output.json:
                raise error
            return 0 if error is None else exit_code(error)
        seen = await _fetch_progress(client, view)
        if output.json:
            work = {"progress": seen.progress, "members": [one._asdict() for one in seen.members]} if seen else {}
            render.say_json(msgspec.to_builtins(view) | work)
        else:
            _print_view(view, client, seen, await member_names(client, view.refuted), await _find_error(client, view))
        foreground.on_interruption(foreground.NOTHING_DONE)
        return 0

    return with_sender(job, work)


async def _find_error(client: Client, view: JobView) -> errors.QuorateError | None:
    """Return the job's error, if any. The error refers to the log only if this client could read a log."""
    log = b""
    if view.program_failed:
        with contextlib.suppress(errors.QuorateError):  # Showing the state of a job must not need its key.
            log = await client.logs(view.job)
    return ending(view) or failed(view, client.genesis.caps.limits, log)


async def _fetch_progress(client: Client, view: JobView) -> Live | None:
    """Return the members' live progress, or None if the job has ended or its key is missing (status needs no key)."""
    try:
        return None if view.ended else await client.live(view.job)
    except errors.MissingKey:
        return None


def _print_view(
    view: JobView, client: Client, seen: Live | None, names: dict[str, str], error: errors.QuorateError | None
) -> None:
    render.say(f"job: {view.job}")
    if name := name_job(client, view):
        render.say(f"name: {render.printable(name)}")
    render.say(f"state: {view.line}")
    if advice := advise_on_wait(view):
        render.say(f"fix: {advice}")
    if is_joint(view):
        render.say(f"shares: {operators_line(client.operators_of(view.job), 'hold them')}")
    if seen and seen.members and not view.wait_line:  # heartbeats report a wait for a slot as "preparing"
        render.say(f"work: {work_line(seen)}")
    if error:
        render.say(f"error: {error.message}" + (f"; fix: {error.fix}" if error.fix else ""))
    if view.elements > 1:
        render.say(f"elements: {view.elements}")
    render.say(f"elapsed: {render.elapsed(view.elapsed_ms)}")
    if view.round > 1:
        render.say(f"round: {view.round} of {view.rounds_max}")
    if view.clock not in ("", "none"):
        render.say(f"phase: {view.clock}")
    if view.agreed > 1:
        render.say(f"vote: {view.vote_line}")
    if view.jury_line:
        render.say(f"jury: {named(view.jury_line, names)}")
    if view.settled and view.price_max_micro:
        render.say(f"paid: {in_credits(view.paid_micro)}")
    elif view.due_micro:
        render.say(f"price: about {in_credits(view.due_micro)}")
    elif view.price_max_micro:
        render.say(f"price: at most {in_credits(view.price_max_micro)}")


@Parameter(name="*")
@dataclass(frozen=True, kw_only=True)
class ListOptions(JobFilter):
    """The options that filter the list of jobs, and continue it."""

    cursor: str = ""
    """Continue an earlier listing, from the cursor that it printed."""


EVERY_JOB = ListOptions()
NO_FILTER = JobFilter()


def list_jobs(
    batch: str | None = None,
    *,
    limit: int = 100,
    only: ListOptions = EVERY_JOB,
    privacy: OfPrivacy = None,
    output: OutputOptions = PLAIN,
) -> int:
    """List your batches and jobs, newest first.

    Parameters
    ----------
    batch
        List the runs of this batch instead. Their states are waiting, running, done and failed.
    limit
        The maximum number of jobs to show.
    """
    from quorate.cli.jobs import batch_commands

    if batch is not None:
        if only.text or only.hours is not None or privacy:
            message = "the runs of a batch cannot be filtered by --text, --hours or --privacy"
            raise errors.ContradictoryOptions(message, field="batch", fix="filter them with --state")
        return batch_commands.list_runs(batch, only.state or "", limit, only.cursor, is_json=output.json)
    since_ms = only.find_since_ms()

    async def work(client: Client) -> int:
        page = await newest_jobs(
            client, limit, privacy, only.cursor, state=only.state or "", text=only.text or "", since_ms=since_ms
        )
        named = [(view, name_job(client, view)) for view in page.jobs]
        batches = batch_commands.list_recent() if only == EVERY_JOB and not privacy else []
        if output.json:
            jobs = [asdict(view) | {"name": name} for view, name in named]
            render.say_json({"jobs": jobs, "next": page.next, "batches": batches})
            return 0
        if batches:
            batch_commands.print_batches(batches)
        if named:
            titles = ("job", "name", "age", "state", "elapsed", "credits")
            render.say_table(titles, [_format_row(view, name) for view, name in named])
        else:
            render.note(
                "you have no jobs yet; quorate run --help shows how to run one"
                if only == EVERY_JOB
                else "no job matches these filters"
            )
        if page.next:
            render.note_field("older", f"repeat the command with --cursor {page.next}")
        return 0

    return with_client(work)


def _format_row(view: JobView, name: str) -> tuple[object, ...]:
    age = render.age(now_ms() - view.submitted_ms)
    paid = in_credits(view.paid_micro, unit=False)
    if view.is_lost:
        return (
            render.short(view.job),
            render.printable(name) or "-",
            age,
            "lost when this node was restored",
            "-",
            paid,
        )
    name = (render.printable(name) or f"program {view.program[:8]}") + (" (public)" if view.is_public else "")
    name += f" ({view.privacy})" if is_joint(view) else ""
    name += " (SIMULATED enclave)" if is_simulated(view) else ""
    name += " (REFUTED)" if view.refuted_by else ""
    is_explained = view.has_result or view.state == "cancelled" or not view.detail
    state = view.line if is_explained else f"{view.line} ({view.detail})"
    return (render.short(view.job), name, age, state, render.elapsed(view.elapsed_ms), paid)


@app.command(
    help_epilogue=epilogue(
        "quorate cancel 3fa41b2c\nquorate cancel 3fa41b2c 77d0e19a\nquorate cancel --text fit.py --hours 2",
        *LOOKUP_ERRORS,
        errors.ContradictoryOptions,
        *SYSTEM_ERRORS,
        done="no process of the job is running",
    )
)
def cancel(
    job: JobArgument = None,
    *more: Annotated[str, Parameter(help="The ids of further jobs or batches.")],
    only: JobFilter = NO_FILTER,
    privacy: OfPrivacy = None,
    output: OutputOptions = PLAIN,
) -> int:
    """Cancel a job, and wait until all of its processes have stopped."""
    from quorate.cli.jobs import cancellation

    if not more and only == NO_FILTER:
        return cancellation.cancel_one(job, privacy, is_json=output.json)
    return cancellation.cancel_several([] if job is None else [job, *more], only, privacy, is_json=output.json)


@app.command(help_epilogue=epilogue("quorate explain 3fa41b2c", *LOOKUP_ERRORS, *SYSTEM_ERRORS))
def explain(job: JobArgument = None, *, privacy: OfPrivacy = None, output: OutputOptions = PLAIN) -> int:
    """Explain how a job ran, and what you still have to trust.

    The report lists the providers that were excluded and why, the providers that were asked and how far each got, and
    the assumptions on which the result rests.
    """
    from quorate.receipt.trust_assumptions import correct_engine

    async def work(client: Client) -> int:
        view = await job_named(client, job, privacy)
        found = await client.explain(view.job)
        # the receipt's trust assumptions
        trust = correct_engine(await client.receipt(view.job)) if view.has_result else ()
        if output.json:
            render.say_json(asdict(found) | {"trust": trust})
        else:
            print_explanation(found, view, trust)
        return 0

    return with_sender(job, work)


_LIST_PAGE = epilogue(
    "quorate list --limit 20\nquorate list 4f1c09aa --state failed",
    errors.InvalidField,
    errors.UnknownJob,
    *SYSTEM_ERRORS,
)
_listing = App(name="list", help_epilogue=_LIST_PAGE)
_listing.default(list_jobs)
app.command(_listing)
app.command(run, help_epilogue=RUN_PAGE)
app.command(submit, help_epilogue=SUBMIT_PAGE)
app.command(quote, help_epilogue=QUOTE_PAGE)
app.command(result, help_epilogue=RESULT_PAGE)
app.command(logs, help_epilogue=LOGS_PAGE)
app.command(receipt, help_epilogue=RECEIPT_PAGE)
for _name, _help in JOB_COMMANDS.items():
    app[_name].help = _help


def __getattr__(name: str) -> App:
    """Resolve `command_NAME` to the job command NAME, so that `cli/command_tree.py` can register it at top level."""
    if not name.startswith("command_"):
        raise AttributeError(name)
    return app[name.removeprefix("command_")]
