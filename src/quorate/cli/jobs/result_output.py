"""Delivers a result to the user: prints the program's output, saves its files, and reports its error if it failed."""

from __future__ import annotations

import asyncio
import contextlib
import os
import sys
from base64 import b64encode
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

from msgspec.structs import replace

from quorate import errors
from quorate.api.error_codes import exit_code
from quorate.cli import products
from quorate.cli.jobs import run_summary
from quorate.cli.jobs.bytecode_output import shown_call
from quorate.cli.options.global_options import OutputOptions
from quorate.cli.terminal import render
from quorate.client.formatting.run_endings import (
    describe_price,
    find_run_error,
    out_of_stack,
    stopped,
    with_price,
)
from quorate.client.models.results import ModelResult
from quorate.client.models.split_results import SplitResult
from quorate.client.records.run_record_check import RunRecord
from quorate.client.results.large_files import FileContent, LargeContent, NodeSource, list_contents
from quorate.client.results.remarks import describe_job_remarks, list_cures
from quorate.client.results.result_files import SavedFile, describe_unreplaced, save_files
from quorate.client.results.run_entries import list_entries, move_entries
from quorate.client.results.unchecked_saving import SavedUnchecked, keep_timed_out, keep_unchecked
from quorate.client.user_text.user_warnings import build_refutation_field
from quorate.model.contracts.contract_call import CALL_OUTCOME
from quorate.model.job_parts.media_types import NPY, WAV
from quorate.model.runs.trap import RunStatus
from quorate.privacy.tiers import tier_called
from quorate.verify.methods import method_named

if TYPE_CHECKING:
    from quorate.cli.jobs.live_log import LiveLog
    from quorate.client.client import Client
    from quorate.client.results.array_elements import Element
    from quorate.client.results.result import Result
    from quorate.model.contracts.stark import StarkStatement
    from quorate.model.responses.views import JobView


class Destination(NamedTuple):
    """Where the program's files go. A `folder` of None means the default location.

    With `exit_code`, the command exits with the program's exit code. Without `saves_files`, no files are saved.
    `review` is called before a result is delivered, and rejects it by raising RunAgain or a UserError. `save` overrides
    how the files are saved.
    `is_local` means that the program ran on this machine, so that no provider has chosen its files.
    """

    folder: Path | None = None
    exit_code: bool = False
    saves_files: bool = True
    review: Callable[[RunRecord, Sequence[Element]], None] = lambda record, parts: record.require_complete(None)
    save: Callable[[RunRecord, Sequence[Element]], list[SavedFile]] | None = None
    is_local: bool = False

    @property
    def how_to_save_again(self) -> str:
        """The words before `--out` in advice on saving the files elsewhere. Nothing stores a local run's result."""
        return "a new run with" if self.is_local else "quorate result"

    def save_files(self, record: RunRecord, parts: tuple[Element, ...], job: str = "") -> list[SavedFile]:
        if self.save:
            return self.save(record, parts)
        rules = record.choose_save_rules(is_local=self.is_local)
        if len(parts) == 1:  # with another directory for the results, the inputs stay as they are
            entries = list_entries(parts[0], with_deleted=(self.folder or Path()).resolve() == Path.cwd())
        else:
            moved = (move_entries(list_entries(part), str(part.place)) for part in parts)
            entries = {path: entry for of_part in moved for path, entry in of_part.items()}
        # Without an id, `quorate result` gives the newest job, which may be another.
        again = f"{self.how_to_save_again} {job[:12]}".strip()
        fix = f"free some space, or save the files elsewhere: {again} --out NEW_DIRECTORY"
        with errors.ReplaceFix(errors.InvalidField, errors.DiskFull, fields=("out",), fix=fix):
            saved = save_files(entries, self.folder, record.right_to_replace, record.is_expected, rules=rules)
        lost = [SavedFile(name, Path(name), "lost") for name in record.list_unaccepted_losses()]
        return [*(file._replace(is_copy=record.is_executed_notebook(file.path)) for file in saved), *lost]

    def find_save_error(self, saved: Sequence[SavedFile], job: str = "") -> errors.QuorateError | None:
        """Return the error for results that did not get their names."""
        again = self.how_to_save_again
        way = f"start {again}" if self.is_local else f"type {again} {job[:12]}".strip()
        return describe_unreplaced(saved, f"{way} --out NEW_DIRECTORY")


def destination(out: Path | None) -> Destination:
    """Validate --out and return the destination that it names. Call this before anything is paid for."""
    if out is None:
        return Destination()
    nearest = next(path for path in (out, *out.parents) if os.path.lexists(path))
    if not nearest.is_dir() or not os.access(nearest, os.W_OK | os.X_OK):
        fix = "pass --out another directory; > FILE saves the standard output"
        raise errors.InvalidField(f"{nearest} is not a directory that you may write to", field="out", fix=fix)
    return Destination(folder=out)


def require_no_terminal(media_type: str) -> None:
    """Raise InvalidField if standard output is a terminal and cannot show output of this media type."""
    if (suffix := {WAV: ".wav", NPY: ".npy"}.get(media_type)) and sys.stdout.isatty():
        raise errors.InvalidField(
            f"the result is a {suffix} file, which a terminal cannot show", field="output", fix=f"add > FILE{suffix}"
        )


async def save_timed_out(client: Client, job: str, where: Destination, error: errors.RunTimeout) -> None:
    """Save what the job had written at its time limit, and say so in its `error`."""
    if where.saves_files:
        keep_timed_out(error, await client.unfinished(job), where.folder, "", job)


async def _fetch_result(client: Client, view: JobView, where: Destination) -> Result:
    try:
        return await client.result(view.job)
    except errors.JobError as error:
        if isinstance(error, errors.RunTimeout):
            await save_timed_out(client, view.job, where, error)
        if view.detail.endswith(RunStatus.NATIVE_STACK_OVERFLOW):
            raise with_price(out_of_stack(), view) from None
        if view.ended and not view.has_result:
            with_price(error, view)
        raise


def _refuse_out_for_shares(where: Destination) -> None:
    if where.folder:
        message = "a job on secret shares creates no files, so --out has nothing to save"
        raise errors.ContradictoryOptions(message, field="out", fix="omit --out, and add > FILE to save the result")


async def _fetch_logs(client: Client, view: JobView, found: Result) -> Sequence[bytes]:
    """Return the logs of the job's runs if they may explain a failure or have remarks, or else none."""
    if found.unchecked:
        return [found.unchecked.log]
    if view.program_failed:
        return await client.element_logs(view.job)
    if not isinstance(found, ModelResult | SplitResult):
        with contextlib.suppress(errors.PeerError, errors.UnknownBlob):  # the result is usable without its log
            return await client.element_logs(view.job)
    return []


def remarks_as_data(notes: Sequence[str], logs: Sequence[bytes]) -> dict[str, Any]:
    """Return the JSON fields for a job's `notes` and for the remarks in its logs."""
    remarks, stray = describe_job_remarks(logs)
    facts = {"notes": [*notes, *(line for line in remarks if line != stray)], "not_returned": stray}
    return {name: value for name, value in facts.items() if value}


async def write_result(
    client: Client,
    view: JobView,
    where: Destination,
    output: OutputOptions,
    *,
    ran: bool = False,
    live: LiveLog | None = None,
) -> int:
    """Fetch the result of a job, save its files, print its output, and return the exit code.

    If the program failed, its error follows its output. `ran` is true if this command ran the job. `live` may already
    have printed a part of the output.
    """
    found = await _fetch_result(client, view, where)
    if print_value := products.result_printer(found):
        _refuse_out_for_shares(where)
        print_value(found, output)
        return 0
    if found.status == RunStatus.STOPPED:
        raise with_price(stopped(view.job), view)
    if found.earlier:
        view = replace(view, paid_micro=found.paid_micro)
    parts = found.read_runs()
    record = RunRecord(origin := client.origin_of(view.job), parts)
    where.review(record, parts)
    logs = await _fetch_logs(client, view, found)
    if lack := record.find_logged_lack(b"".join(logs)):
        raise lack
    error = find_run_error(view, client.genesis.caps.limits, parts, b"".join(logs), origin)
    record.explain_by_logged_lack(error, b"".join(logs))
    facts = _trust_as_data(found, view) | remarks_as_data(record.notes(), logs)
    facts |= origin.runtime_as_data() if origin else {}
    if found.simulated and not (ran or output.json):
        render.note(tier_called(view.privacy).words.warning)
    if isinstance(found, ModelResult):
        parts, shown = shown_model(parts[0], found.labels, where)
        facts |= shown
    if view.output_media == CALL_OUTCOME:
        parts, shown, trap = shown_call(parts[0], with_notes=not output.json)
        facts = facts | shown
        error = with_price(trap, view) if trap else error
    if found.proved:
        facts |= _shown_proof(found.proved, output)
    plaintext = stdout_of(parts)
    # Save the files before printing, because a reader such as `head` may close the pipe and end this command.
    notes = record.notes()  # take them before saving, or saved files would look like missing inputs
    save = partial(where.save_files, record, parts, view.job)
    saved = await save_with_progress(files_of(parts), save, json=output.json)
    rest = keep_unchecked(found.unchecked, where.folder, "unchecked-", found.job) if found.unchecked else None
    if rest:
        facts["unchecked"] = rest.as_data()
        notes += rest.list_notes()
    if ran:  # this command has printed the log
        notes += [] if record.list_unaccepted_losses() else list_cures(b"".join(logs))
    else:
        notes += describe_job_remarks(logs)[0]
    if output.json:
        facts |= {"files": saved_as_data(saved)} | client.sender_facts()
        render.say_json(_result_as_data(found, view, parts) | facts)
        return ended(error or where.find_save_error(saved, view.job), parts, where, output)
    if not rest:
        require_no_terminal(view.output_media if plaintext else "")
        render.say_bytes(
            live.rest("stdout", plaintext) if live else plaintext,
            before_notes=ran or bool(saved or error or found.check_line or notes),
        )
    _print_notes(notes, lacks_files=where.folder is not None and not saved and error is None)
    _print_summary(found, view, saved, rest, ran=ran, has_failed=error is not None)
    _note_call(client, view, parts)
    return ended(error or where.find_save_error(saved, view.job), parts, where, output)


def _print_notes(notes: Sequence[str], *, lacks_files: bool) -> None:
    if lacks_files:
        render.note_field("note", "the program created no file for --out; > FILE saves its standard output")
    for line in notes:
        render.note_field("note", line)


def _print_summary(
    found: Result, view: JobView, saved: list[SavedFile], rest: SavedUnchecked | None, *, ran: bool, has_failed: bool
) -> None:
    unchecked = rest.describe() if rest else ""
    _note_privacy(found)
    if ran and not has_failed:
        render.note_field("done", run_summary.end_line(view, saved, found.check_line, unchecked))
    elif saved or unchecked:
        render.note_field("saved", "; ".join(filter(None, (*run_summary.files_parts(saved), unchecked))))
    if found.check_line and not ran and not has_failed:
        render.note_field("result", found.check_line)


def _note_call(client: Client, view: JobView, parts: Sequence[Element]) -> None:
    if (name := client.name_of(view.job)).endswith("()"):  # the name of a function's job
        from quorate.cli.jobs.call_notes import note_call_result

        note_call_result(name.removesuffix("()"), view.job, parts)


def _note_privacy(found: Result) -> None:
    if isinstance(found, SplitResult) and found.terms.epsilon_milli:
        from quorate.client.split.wording import privacy_line

        render.note_field("privacy", privacy_line(found.terms, found.left_milli))


def ended(
    error: errors.QuorateError | None, parts: tuple[Element, ...], where: Destination, output: OutputOptions
) -> int:
    """Return the exit code of a command that has delivered a result, or raise `error`.

    `error` is raised unless --json is set or the program's own exit code is passed on. For an array, that is the code
    of the first run that failed.
    """
    if error is None:
        return 0
    own = next((part.exit_code & 0xFF for part in parts if not part.ok), 0) if where.exit_code else 0
    if output.json:
        return own or exit_code(error)
    if not own:
        raise error
    if price := describe_price(error):
        render.note_field("paid", price)
    line = errors.QuorateError(error.message, limit=error.limit, fix=error.advice.for_command_line())
    render.note(render.printable(f"quorate: error: {line}"))
    return own


def _trust_as_data(found: Result, view: JobView) -> dict[str, Any]:
    """Return JSON fields: if this client checked the result, who refuted it, simulated parts, and a model's split."""
    facts: dict[str, Any] = {}
    if isinstance(found, ModelResult) or method_named(view.proof).is_checked_by_owner:
        facts |= {"checked": found.is_checked, "doubted": found.is_doubted}
    if isinstance(found, ModelResult) and view.agreed > 1:
        facts |= {"agreed": view.agreed, "vote": view.vote_line}
    facts |= build_refutation_field(found.refuted_by)
    if found.simulated:
        facts["simulated"] = found.simulated
    if isinstance(found, SplitResult):
        facts |= {"split": found.terms, "epsilon_left_milli": found.left_milli}
    return facts


def _shown_proof(statement: StarkStatement, output: OutputOptions) -> dict[str, Any]:
    from quorate.verify.stark.statements import (  # slow import, which loads the contract VM
        BETA,
        format_statement,
    )

    if not output.json:
        render.note_field("proved", f"{format_statement(statement)}; {BETA}")
    return {"checked": True, "proved": format_statement(statement), "maturity": statement.maturity}


def shown_model(run: Element, labels: Sequence[str], where: Destination) -> tuple[tuple[Element, ...], dict[str, Any]]:
    """Return a model's outputs as a run with text and files, and as data for JSON. With --out, all become files."""
    from quorate.client.models.formatting import shown_outputs

    shown = shown_outputs(run, labels, save_all=where.folder is not None)
    return (shown.element,), {"outputs": shown.facts}


def stdout_of(parts: tuple[Element, ...]) -> bytes:
    """Return the standard output of a job. For an array, join the runs' outputs and add any missing final newlines."""
    if len(parts) == 1:
        return parts[0].written
    return b"".join(part.written.removesuffix(b"\n") + b"\n" for part in parts)


def files_of(parts: tuple[Element, ...]) -> dict[str, FileContent]:
    """Return the files of a result by path. Each run of an array gets a directory named after its number."""
    if len(parts) == 1:
        return list_contents(parts[0].files)
    return {f"{part.place}/{path}": content for part in parts for path, content in list_contents(part.files).items()}


def _result_as_data(found: Result, view: JobView, parts: tuple[Element, ...]) -> dict[str, Any]:
    job = {"job": found.job, "state": view.state, "status": found.status, "media_type": view.output_media}
    spent = {"elapsed_ms": view.elapsed_ms, "paid_micro": found.paid_micro if view.settled else None}
    return {**job, **ends_as_data(parts), **spent}


def ends_as_data(parts: tuple[Element, ...]) -> dict[str, Any]:
    ends = [{"status": part.status, "exit_code": part.exit_code, **_output(part)} for part in parts]
    return {"elements": ends} if len(parts) > 1 else ends[0]


def saved_as_data(saved: list[SavedFile]) -> list[dict[str, str]]:
    entries = [{"path": file.path, "place": str(file.place), "how": file.how} for file in saved]
    for entry, file in zip(entries, saved, strict=True):
        if file.difference:
            entry["difference"] = file.difference
    return entries


def _output(part: Element) -> dict[str, str | None]:
    if part.unchecked:  # the output is not agreed, and is not empty either
        return {"output": None, "output_base64": None}
    try:
        text = part.written.decode()
    except UnicodeDecodeError:
        text = None
    return {"output": text, "output_base64": b64encode(part.written).decode()}


async def save_with_progress(
    files: Mapping[str, FileContent], save: Callable[[], list[SavedFile]], *, json: bool
) -> list[SavedFile]:
    """Call `save`, which writes `files`. A download runs in a thread, so that Ctrl-C can interrupt it."""
    source = next((content.source for content in files.values() if isinstance(content, LargeContent)), None)
    if not isinstance(source, NodeSource):
        return save()
    from quorate.cli.terminal import foreground
    from quorate.cli.terminal.transfer_display import TransferDisplay

    foreground.on_interruption("interrupted; your node keeps the result, and `quorate result` continues the download")
    with TransferDisplay(json=json) as display:
        source.progress = partial(display, "receiving")
        try:
            return await asyncio.to_thread(save)
        except asyncio.CancelledError:
            source.stop.set()
            raise
