"""`quorate logs`: prints a program's standard error or live log. A *ticket* records a run with --on or --slurm."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated, Any

from cyclopts import Parameter

from quorate import errors
from quorate.api.error_codes import exit_code
from quorate.cli.hosts.tickets import find_ticket
from quorate.cli.jobs.job_ids import (
    JobArgument,
    OfPrivacy,
    batch_named,
    job_named,
    warn_of_copy,
    with_sender,
)
from quorate.cli.jobs.live_log import UNCHECKED, LiveLog, sanitize_output
from quorate.cli.jobs.progress import ending
from quorate.cli.options.global_options import PLAIN, OutputOptions
from quorate.cli.options.help_pages import JOB_END_ERRORS, LOOKUP_ERRORS, SYSTEM_ERRORS, epilogue
from quorate.cli.terminal import broken_pipe, foreground, render
from quorate.client.results.unchecked import has_unchecked_log
from quorate.client.user_text.user_warnings import build_refutation_field, warn_if_refuted

if TYPE_CHECKING:
    from quorate.client.client import Client
    from quorate.client.transport.live_log import Live
    from quorate.model.responses.views import JobView
    from quorate.model.runs.live_log import StreamName

LOGS_PAGE = epilogue(
    "quorate logs -f\nquorate logs 3fa41b2c",
    *LOOKUP_ERRORS,
    errors.NotFinished,
    errors.MissingKey,
    errors.WrongKey,
    errors.ResultGone,
    *JOB_END_ERRORS,
    *SYSTEM_ERRORS,
)


def logs(
    job: JobArgument = None,
    *,
    follow: Annotated[bool, Parameter(alias="-f")] = False,
    privacy: OfPrivacy = None,
    output: OutputOptions = PLAIN,
) -> int:
    """Print what the program wrote to standard error; for an array job, one run after another.

    With the id of a chain, print the output and the log of its segments so far.

    Parameters
    ----------
    follow
        Print standard output and standard error as they arrive, until the job ends. The exit code reports how it ended.
    """
    if ticket := find_ticket(job, privacy):
        from quorate.cli.hosts import following

        return following.show_logs(ticket, follow=follow, is_json=output.json)
    batch = batch_named(job) if job and not privacy else None
    if batch and batch.read_order().checkpoint_exit_code:
        from quorate.cli.jobs.chain_logs import show_logs

        return show_logs(batch, follow=follow, is_json=output.json)
    agreed = ""
    if batch:
        from quorate.cli.jobs.batch_commands import find_agreed_copy  # slow import

        agreed = find_agreed_copy(batch)
    job = agreed or job

    async def work(client: Client) -> int:
        view = await job_named(client, job, privacy)
        if not agreed:
            warn_of_copy(view)
        if follow:
            return await _follow(client, view, output)
        if not view.has_result and (seen := await client.live(view.job)).log:
            return _print_log_so_far(view, seen, output)
        logs = await client.element_logs(view.job)
        warn_if_refuted(view)
        if has_unchecked_log(view) and not output.json:
            render.note_field("log", UNCHECKED)
        if output.json:
            marks = {"unchecked": True} if has_unchecked_log(view) else {}
            render.say_json({"job": view.job, **_logs(logs), **marks, **build_refutation_field(view.refuted_by)})
        elif not any(logs):
            render.note("the program wrote nothing to standard error")
        for place, data in enumerate(() if output.json else logs):
            if data and len(logs) > 1:
                render.say(f"element {place}:")
            render.say_bytes(data if len(logs) == 1 or not data else data.removesuffix(b"\n") + b"\n")
        return 0

    return with_sender(job, work)


def _logs(logs: tuple[bytes, ...]) -> dict[str, Any]:
    texts = [data.decode(errors="replace") for data in logs]
    return {"logs": texts} if len(texts) > 1 else {"log": texts[0]}


def _print_log_so_far(view: JobView, seen: Live, output: OutputOptions) -> int:
    if output.json:
        render.say_json(_as_data(view, seen))
        return 0
    log = LiveLog(("stdout", "stderr"), render.say)
    log.show(seen)
    log.finish()
    return 0


async def _follow(client: Client, view: JobView, output: OutputOptions) -> int:
    foreground.follow(view.job)
    log = LiveLog(("stdout", "stderr"), render.say)
    if not view.has_result:
        showing = _show_live(client, view, log, output)
        await (showing if view.ended else broken_pipe.while_read(showing))
        view = await client.status(view.job)
    error = ending(view)
    if view.has_result:
        error = await _print_agreed(client, view, log, output)
    else:
        log.finish()
    if error is not None and not output.json:
        raise error
    return 0 if error is None else exit_code(error)


async def _show_live(client: Client, view: JobView, log: LiveLog, output: OutputOptions) -> None:
    async for seen in client.follow(view.job):
        if not output.json:
            log.show(seen)
        elif seen.log:
            render.say_json_line(_as_data(view, seen))


async def _print_agreed(client: Client, view: JobView, log: LiveLog, output: OutputOptions) -> errors.JobError | None:
    """Print the agreed output and log, except what was shown live. Return the program's error if it failed."""
    from quorate.cli.jobs.result_output import stdout_of
    from quorate.client.formatting.run_endings import find_run_error

    parts = (await client.result(view.job)).read_runs()
    agreed: dict[StreamName, bytes] = {"stdout": stdout_of(parts), "stderr": await client.logs(view.job)}
    if unchecked := parts[0].unchecked:
        agreed["stdout"] = unchecked.output
    origin = client.origin_of(view.job)
    error = (
        find_run_error(view, client.genesis.caps.limits, parts, agreed["stderr"], origin)
        if view.program_failed
        else None
    )
    if output.json:
        texts = {name: data.decode(errors="replace") for name, data in agreed.items()}
        refutation = build_refutation_field(view.refuted_by)
        render.say_json_line({"job": view.job, "agreed": not unchecked, **texts, **refutation})
        return error
    for name, data in agreed.items():
        if rest := (log.rest_unchecked if unchecked else log.rest)(name, data):
            render.say(sanitize_output(rest))
    if not view.program_failed:
        render.note_field("done", f"in {render.duration(view.elapsed_ms)}; {view.vote_line}")
    return error


def _as_data(view: JobView, seen: Live) -> dict[str, Any]:
    texts = [
        {"stream": text.stream, "skipped": text.skipped, "text": text.data.decode(errors="replace")}
        for text in seen.log
    ]
    return {"job": view.job, "agreed": False, "progress": seen.progress, "live": texts}
