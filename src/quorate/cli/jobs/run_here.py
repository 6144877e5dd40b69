"""`quorate run --here`: runs a job on this machine.

If the user's node runs jobs, the job is submitted to it as usual. Otherwise, or if there is no network, the command
runs the program itself, with the same jail and the same output, but stores no job.
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import time
from collections.abc import Awaitable, Callable
from concurrent.futures import Future
from functools import partial
from typing import Any, NamedTuple, TypeVar

from quorate.cli.jobs import run_summary
from quorate.cli.jobs.bytecode_output import shown_call
from quorate.cli.jobs.result_output import (
    Destination,
    ended,
    ends_as_data,
    remarks_as_data,
    saved_as_data,
    shown_model,
    stdout_of,
)
from quorate.cli.jobs.streamed_output import OutputStreamer
from quorate.cli.options.global_options import OutputOptions
from quorate.cli.terminal import foreground, render
from quorate.client.client import Client
from quorate.client.draft import Draft
from quorate.client.drafting.unsent_files import RunAgain
from quorate.client.local.local_run import RanHere, arun_here, can_move_to_native
from quorate.client.local.machine_limits import with_machine_limits
from quorate.client.local.places import Place, Watch
from quorate.client.local.run_errors import error_of
from quorate.client.records.run_record_check import RunRecord
from quorate.client.results.array_elements import Element
from quorate.client.results.remarks import list_cures
from quorate.client.results.result_files import SavedFile
from quorate.client.results.unchecked_saving import keep_unchecked
from quorate.errors import DiskFull, InvalidField, JobFailed, ReplaceFix, UnsentFiles, UserError, WorldError
from quorate.execute.engine import Glimpse
from quorate.execute.kinds import is_revised, kind_of
from quorate.execute.trees.result_trees import read_result_tree
from quorate.home.config import home_folder, load_config
from quorate.model.contracts.contract_call import CALL_OUTCOME
from quorate.model.program import NATIVE
from quorate.model.runs.trap import RunStatus

_Done = TypeVar("_Done")


class LocalRun(NamedTuple):
    """A run on this machine that has ended."""

    draft: Draft
    ran: RanHere
    elapsed_ms: int


def is_for_node(draft: Draft) -> bool:
    """Return whether the node on this machine is up and can run the draft. Local files are never copied to it."""
    if draft.local_files:
        return False

    async def ask(client: Client) -> bool:
        return client.placer.may_ask and bool(await client.quote(draft))

    try:
        config = load_config(home_folder() / "node" / "config.json")
        return (config.runs_jobs or "provider" in config.roles) and foreground.with_client(ask)
    except (UserError, WorldError):
        return False


def announce(draft: Draft, output: OutputOptions) -> None:
    if not output.json:
        run_summary.announce_packages(draft)
    run_summary.print_held_notes()


def run_with_live_output(
    work: Callable[[Watch], Awaitable[_Done]], passing: OutputStreamer, output: OutputOptions
) -> _Done:
    """Run `work`, and print the program output that it reports to its callback (except with --json)."""
    live = None if output.json else passing

    async def watch(seen: Glimpse) -> None:
        if live:
            await asyncio.to_thread(live.show, seen)  # a slow reader must not block the pool's timeouts

    try:
        return foreground.run(lambda: work(watch))
    except BaseException:
        if live:
            live.release()
            live.finish()
        raise
    finally:
        if live:
            live.stop()


def passing_on(draft: Draft) -> OutputStreamer:
    is_plain = draft.model is None and draft.output_media != CALL_OUTCOME and not draft.votes_on_files
    return OutputStreamer(with_output=is_plain)


@foreground.interrupt_on_termination()
def run_without_node(
    draft: Draft, ready: Draft, where: Destination, output: OutputOptions, live: OutputStreamer, place: Place
) -> int:
    """Run the program, print and save its result, and return the exit code. `ready` is `draft` with a runtime chosen.

    If a script reaches a limit of WebAssembly, raise RunAgain to repeat it natively, unless the user has chosen that
    limit or that runtime.
    """
    ready = with_machine_limits(ready, where.folder)
    began = time.monotonic()
    announce(ready, output)
    work = partial(arun_here, ready, None, place=place, destination=where.folder)
    if (kind_of(ready.program).is_module or is_revised(ready.variants[0].program)) and not output.json:
        work = partial(work, note=partial(render.note_field, "note"))  # a module or image may be slow to prepare
    with contextlib.closing(run_with_live_output(work, live, output)) as ran:
        run = LocalRun(ready, ran, elapsed_ms=int(1000 * (time.monotonic() - began)))
        if (limit := _find_runtime_limit(run)) and draft.request and can_move_to_native(draft):
            message = "the output printed so far came from the run in WebAssembly, and the native run's is different"
            live.mismatch = JobFailed(message, field="job", fix="run it again with --runtime native")
            reason = f"that run needed more {limit} than WebAssembly has; it runs again natively"
            raise RunAgain(dataclasses.replace(draft.request, runtime=NATIVE), reason=reason)
        if live.mismatch and not live.fits(stdout_of(ran.elements)):
            raise live.mismatch
        where.review(RunRecord(ready.origin, ran.elements), ran.elements)
        return deliver_local_run(run, where, output, live)


def _find_runtime_limit(run: LocalRun) -> str:
    """Return the resource that a WebAssembly run exhausted, or "" if there is none or the user set that limit. Only a
    script that may also run natively has `lanes`, and `left_open` names the limits that the user did not set."""
    draft = run.draft
    if not draft.lanes or not draft.origin or draft.origin.is_native:
        return ""
    statuses = {part.status for part in run.ran.elements}
    # An allocation beyond the 32 bits of WebAssembly fails inside the script, before the limit is reached.
    failed_logs = (log for part, log in zip(run.ran.elements, run.ran.logs, strict=True) if not part.ok)
    lacks_memory = RunStatus.MEMORY_LIMIT in statuses or any(map(_ends_with_memory_error, failed_logs))
    if lacks_memory and "memory_bytes" in draft.left_open:
        return "memory"
    is_output_open = "output_bytes" in draft.left_open and draft.elements == 1
    return "space for its results" if RunStatus.OUTPUT_LIMIT in statuses and is_output_open else ""


def _ends_with_memory_error(log: bytes) -> bool:
    return log.rstrip().rpartition(b"\n")[2].partition(b":")[0].endswith(b"MemoryError")


def _save(parts: tuple[Element, ...], where: Destination, record: RunRecord) -> list[SavedFile]:
    # No job is stored, so `quorate result` cannot save the files later.
    on_full_disk = "free some disk space or pass --out a directory on another disk, and run it again"
    elsewhere = "run it again with --out DIR"
    with ReplaceFix(DiskFull, fix=on_full_disk), ReplaceFix(InvalidField, fix=elsewhere, fields=("out",)):
        return where.save_files(record, parts)


def _publish_early(publish: Callable[[], dict[str, Any]]) -> Callable[[], dict[str, Any]]:
    """Call `publish` now, and return a function that returns its result or raises its exception.

    A failure or Ctrl-C is delayed in this way so that the results are delivered first.
    """
    outcome: Future[dict[str, Any]] = Future()
    try:
        outcome.set_result(publish())
    except (Exception, KeyboardInterrupt) as error:
        outcome.set_exception(error)
    return outcome.result


def deliver_local_run(
    run: LocalRun,
    where: Destination,
    output: OutputOptions,
    live: OutputStreamer,
    make_bundle: Callable[[], dict[str, Any]] | None = None,
    *,
    overwrites: bool = False,
) -> int:
    """Print and save the result of a run that had all its files, and return the exit code of the command.

    `make_bundle` is called if the run has succeeded, and returns extra fields for --json. That happens first if the
    result `overwrites` a file that the bundle needs.
    """
    draft, (parts, logs, fuel), elapsed_ms = run
    where = where._replace(is_local=True)
    log = b"".join(logs)
    error = error_of(draft, parts, log, where.folder)
    text = log.decode(errors="replace")
    record = RunRecord(draft.origin, parts)
    if lack := record.find_logged_lack(log, is_stored=False):
        raise lack
    record.explain_by_logged_lack(error, log)
    is_continued = live.fits(stdout_of(parts))
    if not is_continued:
        message = (
            "the output printed so far came from a run that was missing files, variables or programs, and with those "
            "the output is different"
        )
        fix = "run it again, with --file, --dir or --env for what the note above names"
        if error is None:
            raise UnsentFiles(message, fix="run the same command again, which remembers them" if where.save else fix)
        render.note_field("note", message)  # only a note, because the run's own error matters more
    facts = remarks_as_data(record.notes(), logs) | (draft.origin.runtime_as_data() if draft.origin else {})
    if draft.model is not None:
        parts, facts = shown_model(parts[0], draft.model.labels, where)
    if draft.output_media == CALL_OUTCOME:
        parts, facts, trap = shown_call(parts[0], with_notes=not output.json)
        error = trap or error
    notes = record.notes()  # before saving, or saved files would be reported as missing inputs
    publish: Callable[[], dict[str, Any]] = make_bundle if make_bundle and not error else dict
    may_overwrite = overwrites or (draft.local_files and (where.folder is not None or where.save is None))
    if make_bundle and not error and (may_overwrite or read_result_tree(parts[0].record).deleted):
        # Publish before saving: a result may overwrite or delete an input, and the bundle needs its original content.
        publish = _publish_early(publish)
    saved = _save(parts, where, record) if where.saves_files else []
    if parts[0].unchecked:
        rest = keep_unchecked(parts[0].unchecked, where.folder, "unchecked-", "")
        facts |= {"unchecked": rest.as_data()}
        notes += filter(None, (rest.describe(), *rest.list_notes()))
    if output.json:
        facts |= publish()
        spent = {"elapsed_ms": elapsed_ms, "paid_micro": 0, "fuel": fuel, "log": text, "files": saved_as_data(saved)}
        render.say_json({"state": "failed" if error else "completed", **ends_as_data(parts), **facts, **spent})
        return ended(error or where.find_save_error(saved), parts, where, output)
    live.finish(stdout_of(parts) if is_continued else b"", log)
    for line in notes if record.list_unaccepted_losses() else (*notes, *list_cures(log)):
        render.note_field("note", line)
    listed = run_summary.files_parts(saved, where.how_to_save_again)
    if error is not None:
        if saved:
            render.note_field("saved", "; ".join(listed))
        if advice := record.suggest_folder(text) or record.name_absent_file(text):
            render.note_field("note", advice)
        else:
            run_summary.repeat_date_note()
        return ended(error, parts, where, output)
    render.note_field("done", "; ".join((run_summary.done_here(elapsed_ms), *listed)))
    publish()
    return ended(where.find_save_error(saved), parts, where, output)
