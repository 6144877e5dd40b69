"""`quorate team`: share a job within your tenant, comment on it, and run a changed copy."""

from __future__ import annotations

import asyncio
import shlex
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING

from cyclopts import App
from msgspec import structs

from quorate import errors
from quorate.api.error_codes import error_named
from quorate.cli.jobs.job_ids import client_of_job
from quorate.cli.options.global_options import PLAIN, OutputOptions
from quorate.cli.options.help_pages import SYSTEM_ERRORS, epilogue
from quorate.cli.terminal import foreground, render
from quorate.client.formatting.run_endings import program_error
from quorate.client.formatting.units import money, plural, printable, short
from quorate.client.teams.team_formatting import SHARED, UNPROVEN, UNREADABLE, describe_post, person
from quorate.model.program import NATIVE
from quorate.model.users.grant import GRANT_DAYS, did_of

if TYPE_CHECKING:
    from quorate.client.client import Client

SHARE = "quorate team share JOB --to did:quorate:ID"
COPY = "quorate team copy JOB --file sales.csv=june.csv --arguments='--top 5'"
REFUSALS = (
    errors.InvalidField,
    errors.UnknownJob,
    errors.MissingKey,
    errors.NotAllowed,
    errors.PolicyRefused,
    *SYSTEM_ERRORS,
)

app = App(
    name="team",
    help="Share a job within your tenant, comment on it, and run a modified copy.",
    help_epilogue=epilogue(f"{SHARE}\n{COPY}", *REFUSALS),
)


@app.command(help_epilogue=epilogue(SHARE, *REFUSALS))
def share(job: str, /, *, to: str, days: int = GRANT_DAYS, output: OutputOptions = PLAIN) -> int:
    """Let a member of your tenant read all of a job, comment on it and copy it.

    Parameters
    ----------
    job
        The job id, or its first characters.
    to
        The person's id, which `quorate key show` prints for them.
    days
        How many days the access lasts, at most 365.
    """
    _refuse_anonymous(job)
    grant = foreground.with_client(lambda client: client.team.share(job, to, days=days))
    message = f"{person(grant.to)} can read {SHARED}, for {plural(days, 'day')}"
    return output.answer(grant, f"{message}\nTo end it sooner: quorate grant remove {short(grant.id)}")


@app.command(help_epilogue=epilogue('quorate team comment JOB "June is missing"', *REFUSALS))
def comment(job: str, text: str, /, *, output: OutputOptions = PLAIN) -> int:
    """Add a signed comment to a job. If the job is sealed (encrypted), so is the comment.

    Parameters
    ----------
    job
        The job id, or its first characters.
    text
        The comment, at most 2,000 characters.
    """
    _refuse_anonymous(job)
    foreground.with_client(lambda client: client.team.comment(job, text))
    return output.answer({"text": text}, "the comment is signed and added")


@app.command(help_epilogue=epilogue("quorate team show JOB", *REFUSALS))
def show(job: str, /, *, output: OutputOptions = PLAIN) -> int:
    """Show who a job is shared with, its comments and its copies, and check their signatures.

    Parameters
    ----------
    job
        The job id, or its first characters.
    """

    async def work(client: Client) -> int:
        thread = await client.team.thread(job)
        own = did_of(client.parties.requester)
        if thread.unproven:
            render.note_field("warning", UNPROVEN.format(plural(thread.unproven, "post")))
        lines = []
        for post in thread.posts:
            when = datetime.fromtimestamp(post.time_ms / 1000, UTC).astimezone()
            lines.append(f"{when:%Y-%m-%d %H:%M}  {describe_post(post, own)}")
            text = UNREADABLE if post.text is None else post.text
            lines += [f"    {printable(line)}" for line in text.splitlines()]
        return output.answer(thread, "\n".join(lines) or "no shares, comments or copies")

    _refuse_anonymous(job)
    return foreground.with_client(work)


@app.command(help_epilogue=epilogue("quorate team files JOB --out draft", *REFUSALS))
def files(job: str, /, *, out: Path, output: OutputOptions = PLAIN) -> int:
    """Save the script and the files that a job was submitted with.

    Parameters
    ----------
    job
        The job id, or its first characters.
    out
        The directory to create for them.
    """
    from quorate.client.teams.job_copies import write_files

    _refuse_anonymous(job)
    original = foreground.with_client(lambda client: client.team.original(job))
    try:
        out.mkdir(0o700, parents=True)
        write_files(original.files, out)
    except OSError as error:
        raise errors.InvalidField(
            f"cannot write to {out}: {error.strerror}", field="out", fix="pass --out a new directory"
        ) from None
    run_input = original.run_input
    for is_present, what in (
        (any(run_input.inputs) if run_input else original.input, "standard input"),
        (run_input and run_input.workspace.environment, "variables"),
        (original.core.data, "data sets"),
        (original.settings.empty, "empty directories"),
        (original.settings.file_times_ns, "modification times"),
        (original.run_settings and original.run_settings.steps[1:], "further steps"),
        (original.lock and original.lock.packages, "pinned package versions"),
    ):
        if is_present:
            render.note_field("warning", f"the job also has {what}, which this directory does not include")
    facts = {"script": original.script, "files": list(original.files), "arguments": original.arguments}
    arguments = printable(shlex.join(original.arguments)) or "none"
    return output.answer(facts, f"{plural(len(original.files), 'file')} in {out}; arguments: {arguments}")


@app.command(help_epilogue=epilogue(COPY, *REFUSALS))
def copy(
    job: str,
    /,
    *,
    file: tuple[str, ...] = (),
    arguments: str | None = None,
    input: Path | None = None,  # noqa: A002  the name of the option
    budget: int | None = None,
    public: bool = False,
    skip_missing: bool = False,
    output: OutputOptions = PLAIN,
) -> int:
    """Run a modified copy of a job at your own cost, and wait for it.

    The id of the copy is the last word printed.

    Parameters
    ----------
    job
        The job id, or its first characters.
    file
        A file as PATH or NAME=PATH. It replaces the job's file or script of that name, or is added. Repeatable.
    arguments
        All of the program's arguments, written as in a shell (default: those of the job).
    input
        A file for standard input (default: the job's input).
    budget
        The maximum cost of the copy, in micro-credits (default: as for `quorate run`).
    public
        Confirm that anyone may read what you put into the copy of a public job.
    skip_missing
        Accept the result even if the script looked for files that the copy does not have.
    """
    from quorate.client.job_forms import shell_words
    from quorate.client.teams.job_copies import CopyChanges, copy_of
    from quorate.files.saved_text import read_bytes
    from quorate.model.job import INPUT_BYTES_MAX
    from quorate.scripts.job_files import gather_files

    _refuse_anonymous(job)
    changes = CopyChanges(
        arguments=None if arguments is None else shell_words(arguments),
        files={entry.path: entry.content for entry in gather_files(file, ())},
        input=read_bytes(input, "input", INPUT_BYTES_MAX) if input else None,
        budget_micro=budget,
    )

    async def work(client: Client) -> int:
        original = await client.team.original(job)
        is_public = original.is_public
        if public and not is_public:
            raise errors.PolicyRefused(
                "a copy of a sealed job cannot be made public", field="public", fix="omit --public"
            )
        if is_public and not public and (file or input or arguments):
            text = "the job is public, so anyone could read what you put into a copy"
            raise errors.PolicyRefused(text, field="job", fix="add --public, or use quorate team files and quorate run")
        draft = await asyncio.to_thread(copy_of, original, changes, lambda line: render.note_field("note", line))
        if draft.origin and skip_missing:
            draft = replace(draft, origin=structs.replace(draft.origin, skips_missing=True))
        if (quoted := await client.quote(draft)).error:
            refusal = error_named(quoted.error, quoted.detail)
            refusal.fix = "increase --budget, or choose other terms: run quorate team files, and then quorate run"
            raise refusal
        for line in quoted.who_sees:
            render.note_field("privacy", line)
        vote = f"{quoted.needed} of {quoted.replicas} must agree" if quoted.replicas > 1 else "no vote"
        among = f"; only among {', '.join(draft.demands.operators)}" if draft.demands.operators else ""
        render.note_field("proof", printable(f"{draft.proof.method}, like the original: {vote}{among}"))
        copy_id = await client.team.submit_copy(original.job, draft)
        foreground.on_interruption(f"the copy keeps running, as job {short(copy_id)}")
        return await _wait_and_report(client, original.job, copy_id, output)

    return foreground.with_client(work)


async def _wait_and_report(client: Client, original: str, job: str, output: OutputOptions) -> int:
    from quorate.client.records.run_record_check import RunRecord

    result = await client.wait(job)
    if not result.ok:
        view = await client.status(job)
        log = await client.logs(job)
        error = program_error(view, client.genesis.caps.limits, view.outcome, log=log, is_native=view.kind == NATIVE)
        # The default advice names options that only `run` has.
        error.fix = f"see quorate logs {short(job)}" if log else ""
        raise error
    origin = client.origin_of(job)
    record = RunRecord(origin, result.read_runs())
    accept = f"quorate result {short(job)} {record.name_acceptance().for_command_line()}"
    if lack := record.lack_error("copy it again with --file for each file", f"accept the result: {accept}"):
        raise lack
    lacked = RunRecord(origin and structs.replace(origin, skips_missing=False), result.read_runs()).lacked()
    if not output.json:
        render.note_field("cost", money(result.paid_micro))
        render.note_field("next", f"quorate result {short(job)}")
    return output.answer({"job": job, "original": original, "paid_micro": result.paid_micro, "lacked": lacked}, job)


def _refuse_anonymous(job: str) -> None:
    if client_of_job(job):
        message = "this job was paid anonymously with a ticket or a note, and this command would link it to you"
        raise errors.PolicyRefused(message, field="job", fix="send the job's files yourself")
