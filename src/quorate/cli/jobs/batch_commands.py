"""`status`, `result`, `cancel` and `list` for a batch. All but `cancel` start its feeder again if that has died."""

from __future__ import annotations

import re
import sys
import time
from collections.abc import Callable, Iterable, Sequence
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, get_args

import msgspec

from quorate import errors
from quorate.api.error_codes import exit_code
from quorate.cli.terminal import foreground, render
from quorate.client.batches import batch_process
from quorate.client.batches.records import (
    ESTIMATE_RUNS_MIN,
    UNDER_WAY,
    Batch,
    BatchKind,
    BatchProgress,
    BatchRun,
    RunState,
    find_batch,
    list_batches,
)
from quorate.client.user_text.user_warnings import print_warning
from quorate.client.wall_clock import now_ms
from quorate.files.file_formatting import some
from quorate.home.paths import RESTORED_BATCH
from quorate.market.amount_formatting import in_credits
from quorate.model.units import DAY_MS

if TYPE_CHECKING:
    from quorate.client.chains.segment_views import SegmentView

WATCH_S = 0.5
LOG_LINE_S = 10
"""Away from a terminal, `status --watch` prints at most one line in this time."""
FAILURES_SHOWN = 3
OVER_LISTED_MAX = 5
"""Beside the batches that are under way, `list` shows this many that are over."""


def read_progress(batch: Batch) -> BatchProgress:
    if batch_process.resume(batch):
        render.note_field("resumed", f"batch {batch.id}, whose background process had ended")
    return batch.read_progress()


def describe_progress(progress: BatchProgress) -> str:
    """Return a line such as `612 done, 2 failed, 52 running, 1,334 waiting; ends at about 21:40`."""
    counts = {"failed": progress.failed, "running": progress.running, "waiting": progress.waiting}
    if progress.is_over:
        counts = {"failed": progress.failed, "not done": progress.running + progress.waiting}
    line = ", ".join([f"{progress.done:,} done", *(f"{count:,} {name}" for name, count in counts.items() if count)])
    if progress.chain and progress.chain.segment:
        line = progress.chain.describe() + ("" if progress.is_over else " so far")
        if progress.state == "ended":
            line += f"; {'failed' if progress.failed else 'finished'}"
    elif progress.chain:
        line += f"; {progress.chain.describe()}"
    if progress.state in ("stopped", "cancelled"):
        return f"{line}; {progress.state}"
    if progress.waits_for:
        return f"{line}; waiting for {render.printable(progress.waits_for)}"
    if progress.ends_ms is None:
        return line
    form = "%H:%M" if progress.ends_ms < now_ms() + DAY_MS // 2 else "%H:%M on %d %B"
    return f"{line}; ends at about {datetime.fromtimestamp(progress.ends_ms / 1000).astimezone():{form}}"


def find_error(batch: Batch, progress: BatchProgress) -> errors.QuorateError | None:
    """Return the reason why a batch that is over lacks results, or None if it has all."""
    if progress.chain and progress.chain.segment and progress.state == "cancelled":
        return errors.JobCancelled("the chain was cancelled", field="job", fix="the same command continues it")
    if progress.state == "cancelled":
        fix = f"{'call spawn_map' if progress.function else 'submit it'} again to run what is missing"
        return errors.JobCancelled("the batch was cancelled", field="job", fix=fix)
    if progress.error:
        return progress.error.rebuild()
    failed = batch.list_runs(("failed",))
    error = failed[0].read_error() if failed else None
    if error and batch.read_order().kind not in (BatchKind.CHAIN, BatchKind.JOB):
        error.message = f"for {failed[0].file}, {error.message}"
        if len(failed) > 1:
            error.message = f"{some([run.file for run in failed])} have failed; {error.message}"
            error.extend_fix(f"quorate list {batch.id} --state failed shows each")
    return error


def describe_recovery(progress: BatchProgress) -> str:
    assert progress.chain is not None
    return f"quorate result {progress.batch} saves the state after segment {progress.chain.done:,}"


def finish(batch: Batch, progress: BatchProgress, *, is_json: bool) -> int:
    """Return the exit code for a batch that is over, or raise its error."""
    error = find_error(batch, progress)
    if error and progress.chain and progress.chain.segment > 1:
        error.extend_fix(describe_recovery(progress))
    if error and not is_json:
        raise error
    return exit_code(error) if error else 0


def show_status(batch: Batch, *, watch: bool, is_json: bool) -> int:
    """Print the batch's state. With `watch`, follow it to its end, and report that in the exit code."""
    if watch:
        progress = watch_batch(batch, is_json=is_json)
        if not is_json:
            print_notes(batch, progress.notes)
        warn_of_refuted_segment(batch)
        return finish(batch, progress, is_json=is_json)
    progress = add_other_results(batch, read_progress(batch))
    refutation = warn_of_refuted_segment(batch)
    if is_json:
        render.say_json(msgspec.structs.asdict(progress) | refutation)
        return 0
    is_single = batch.read_order().kind is BatchKind.CHAIN
    render.say(f"{'chain' if is_single else 'batch'}: {batch.id}")
    render.say(f"name: {render.printable(progress.name)}")
    render.say(f"{'state' if is_single else 'runs'}: {describe_progress(progress)}")
    if is_single and (job := batch.list_runs()[0].job):
        render.say(f"job: {job}")
    if (progress.error or (is_single and progress.failed)) and (error := find_error(batch, progress)):
        render.say(f"error: {render.printable(str(error))}")
    if not is_single:
        for run in batch.list_runs(("failed",), FAILURES_SHOWN):
            render.say(f"failed: {_describe_failure(run)}")
        if progress.failed > FAILURES_SHOWN:
            render.say(f"more: quorate list {batch.id} --state failed")
    render.say(f"paid: {_describe_payments(progress)}")
    if not is_single and progress.directory:
        render.say(f"results: {render.printable(progress.directory)}")
    if progress.function:
        render.say(f"values: {_describe_reading(progress)}")
    print_notes(batch, progress.notes)
    return 0


def _describe_failure(run: BatchRun) -> str:
    error = run.read_error()
    return render.printable(f"for {run.file}, {error.message}" if error else run.file)


def warn_of_refuted_segment(batch: Batch) -> dict[str, str]:
    """Warn if the user's node reports that a jury has refuted a segment of a single chain. Return that for --json."""
    if batch.read_order().kind is not BatchKind.CHAIN:
        return {}
    from quorate.cli.jobs.refutation import find_first_refutation  # slow imports, which other batches do not need
    from quorate.client.chains.store import Chain

    refutation = find_first_refutation(Chain(batch, batch.list_runs()[0].digest).list_jobs())
    if refutation:
        jury = render.printable(render.short(refutation["refuted_by"]))
        print_warning(f"a jury refuted a segment of this chain, so do not use its result; the jury is job {jury}")
    return refutation


def print_notes(batch: Batch, lines: Iterable[str]) -> None:
    """Print those notes that this command has not printed yet."""
    for line in lines:
        if line not in batch.printed_notes:
            batch.printed_notes.add(line)
            render.note_field("note", render.printable(line))


def print_segment_notes(batch: Batch) -> None:
    """Print the new notes of a chain at once. One that has lost its state may never end, so they cannot wait."""
    print_notes(batch, batch.read_segment_notes().values())


def add_other_results(batch: Batch, progress: BatchProgress) -> BatchProgress:
    """Return the progress with a note on what the directory of the results holds from earlier commands."""
    order = batch.read_order()
    # A restored batch does not know the results that it saved after the backup, and they spare a second payment.
    if not order.kind.saves_elements or (batch.folder / RESTORED_BATCH).exists():
        return progress
    from quorate.client.each.file_drafts import list_result_folders  # slow imports, which `list` does not need
    from quorate.client.each.file_results import list_other_results

    runs = batch.list_runs()
    folders = list_result_folders(batch)
    own = (folder for run, folder in zip(runs, folders, strict=True) if _has_result(run) or not progress.is_over)
    return msgspec.structs.replace(progress, notes=(*progress.notes, *list_other_results(Path(order.results), own)))


def _has_result(run: BatchRun) -> bool:
    """Return whether the run has replaced its file's earlier results, which a program that fails does too."""
    return run.state == "done" or isinstance(run.read_error(), errors.JobFailed)


def _describe_unsettled(progress: BatchProgress) -> str:
    """Return what to add to the price of a batch that has stopped while some of its jobs went on."""
    if not progress.unsettled_jobs:
        return ""
    jobs = render.plural(progress.unsettled_jobs, "job")
    return f"; this omits {jobs} that may still be running, and that quorate cancel {progress.batch} ends"


def _describe_payments(progress: BatchProgress) -> str:
    """Return the cost so far. The highest price assumes that each run uses all of its limits, so add an estimate."""
    line = f"{in_credits(progress.paid_micro)}, of at most {in_credits(progress.most_micro, rough=True)}"
    ended = progress.done + progress.failed
    if progress.paid_micro and ESTIMATE_RUNS_MIN <= ended < progress.runs:
        line += f"; all runs would cost about {in_credits(progress.paid_micro * progress.runs // ended, rough=True)}"
    return line + _describe_unsettled(progress)


def _describe_reading(progress: BatchProgress) -> str:
    """Return the Python expression that reads the values of a detached map."""
    return f'{progress.function}.from_id("{progress.batch}").results()'


def watch_batch(batch: Batch, *, is_json: bool = False, as_notes: bool = False) -> BatchProgress:
    """Print the batch's progress until it is over. `as_notes` leaves standard output to the program."""
    stream = sys.stderr if as_notes else sys.stdout
    say = render.note if as_notes else render.say
    foreground.on_interruption(f"interrupted; the batch goes on, and quorate cancel {batch.id} stops it")
    is_moving = not is_json and render.wants_motion(stream)
    shown = ""
    shown_s = -float("inf")
    while True:
        progress = read_progress(batch)
        if progress.is_over:
            progress = add_other_results(batch, progress)
        if progress.chain and not is_json:
            if is_moving:
                print("\r\x1b[K", end="", file=stream, flush=True)
            print_segment_notes(batch)
        line = describe_progress(progress)
        if is_moving:
            print(f"\r\x1b[?7l{line}\x1b[K\x1b[?7h", end="\n" if progress.is_over else "", file=stream, flush=True)
        elif progress.is_over or (line != shown and time.monotonic() >= shown_s + LOG_LINE_S):
            if is_json:
                render.say_json_line(progress)
            else:
                say(line)
            shown = line
            shown_s = time.monotonic()
        if progress.is_over:
            return progress
        time.sleep(WATCH_S)


def show_result(batch: Batch, *, is_json: bool) -> int:
    """Say where the feeder has saved the results, and report failed runs as `run --each` does."""
    progress = read_progress(batch)
    if not progress.is_over:
        message = f"the batch has not ended: {describe_progress(progress)}"
        fix = f"wait for it with quorate status {batch.id} --watch; finished runs are already in {progress.directory}"
        if progress.function:
            fix = f"wait for it with quorate status {batch.id} --watch, or in Python: {_describe_reading(progress)}"
        print_notes(batch, progress.notes)
        raise errors.NotFinished(message, field="job", fix=fix)
    progress = add_other_results(batch, progress)
    index = None
    if batch.read_order().kind.saves_elements:
        index = update_index(batch)
    if is_json:
        payments = batch.read_payments()
        runs = [_describe_run(run, payments.get(run.job)) for run in batch.list_runs()]
        for place, line in batch.read_remarks():
            runs[place].setdefault("remarks", []).append(line)
        render.say_json(msgspec.structs.asdict(progress) | {"elements": runs, "index": index and str(index)})
        return finish(batch, progress, is_json=True)
    print_notes(batch, progress.notes)
    paid = in_credits(progress.paid_micro, rough=True) + _describe_unsettled(progress)
    if progress.function:
        render.note_field("done", f"{progress.done:,} of {render.plural(progress.runs, 'call')}; {paid}")
        render.say(_describe_reading(progress))
    else:
        saved = f"{progress.done:,} of {render.plural(progress.runs, 'run')} in {_shorten(progress.directory)}/"
        render.note_field("saved", saved + (f"; {_shorten(index)} lists them all" if index else ""))
        render.note_field("paid", paid)
        render.say(render.printable(progress.directory))
    return finish(batch, progress, is_json=False)


def update_index(batch: Batch) -> Path | None:
    """Write the index of a batch that is over, and return its path."""
    from quorate.client.each.results_index import write_batch_index  # slow imports, which `list` does not need

    return try_writing_index(partial(write_batch_index, batch))


def try_writing_index(write: Callable[[], Path | None]) -> Path | None:
    """Return the path of the index. A failure is only noted, because the results themselves are saved."""
    try:
        return write()
    except errors.WorldError as error:
        render.note_field("note", render.printable(f"the index of the runs was not written: {error.message}"))
        return None


def _shorten(path: str | Path) -> str:
    """Return the path relative to the current directory if it is inside it."""
    whole = Path(path)
    return render.printable(str(whole.relative_to(Path.cwd()) if whole.is_relative_to(Path.cwd()) else whole))


def _describe_run(run: BatchRun, paid_micro: int | None) -> dict[str, Any]:
    error = run.read_error()
    facts = {"file": run.file, "state": run.state, "job": run.job or None, "redraws": run.redraws}
    return facts | {"job_paid_micro": paid_micro, "error": str(error) if error else None}


def list_runs(name: str, states: str, limit: int, cursor: str, *, is_json: bool) -> int:
    """Print the batch's runs. `states` is a list with commas, and `cursor` is the index at which to begin."""
    if not (batch := find_batch(name)):
        raise errors.UnknownJob(f"you have no batch {name[:40]!r}", field="batch", fix="see quorate list")
    wanted: list[Any] = states.split(",") if states else []
    if not set(wanted) <= set(get_args(RunState)):
        known = ", ".join(get_args(RunState))
        message = f"the runs of a batch have no state {states[:40]!r}"
        raise errors.InvalidField(message, field="state", limit=known, fix="pass one of these")
    if limit < 1 or not re.fullmatch("[0-9]{0,9}", cursor):
        fix = "pass a --limit of at least 1, and a --cursor that this command has printed"
        raise errors.InvalidField("that is no page of the batch's runs", field="cursor" if cursor else "limit", fix=fix)
    read_progress(batch)
    runs = batch.list_runs(wanted, min(limit, sys.maxsize - 1) + 1, int(cursor or 0))
    following = str(runs.pop().place) if len(runs) > limit else ""
    payments = batch.read_payments()
    kind = batch.read_order().kind
    if is_json:
        facts: dict[str, Any] = {"runs": [_describe_run(run, payments.get(run.job)) for run in runs], "next": following}
        render.say_json(facts | ({"segments": _list_segments(batch, limit)} if kind is BatchKind.CHAIN else {}))
        return 0
    if kind is BatchKind.CHAIN and not (wanted or cursor):
        segments = [_format_segment(segment) for segment in _list_segments(batch, limit)]
        render.say_table(("segment", "state", "job", "elapsed", "credits"), segments)
    elif runs and batch.read_order().checkpoint_exit_code:
        from quorate.client.chains.store import Chain  # slow imports, which other batches do not need

        rows = [(*_format_run(run), Chain(batch, run.digest).count_segments()) for run in runs]
        render.say_table(("file" if kind is BatchKind.FILES else "run", "state", "job", "segments"), rows)
    elif runs:
        title = "run" if kind in (BatchKind.SEEDS, BatchKind.ROWS) else "file"
        render.say_table((title, "state", "job"), [_format_run(run) for run in runs])
    else:
        render.note("no run of this batch matches these filters")
    if following:
        render.note_field("more", f"repeat the command with --cursor {following}")
    return 0


def _list_segments(batch: Batch, limit: int) -> list[SegmentView]:
    from quorate.client.chains.segment_views import list_segments  # slow imports, which other batches do not need

    return list_segments(batch, limit)


def _format_segment(segment: SegmentView) -> tuple[str, ...]:
    state = f"failed ({render.printable(segment.error)})" if segment.error else segment.state
    elapsed = "-" if segment.elapsed_ms is None else render.elapsed(segment.elapsed_ms)
    paid = "-" if segment.paid_micro is None else in_credits(segment.paid_micro, unit=False)
    return f"{segment.number:,}", state, render.short(segment.job) if segment.job else "-", elapsed, paid


def _format_run(run: BatchRun) -> tuple[str, ...]:
    error = run.read_error()
    state = run.state + (f" ({render.printable(error.message)})" if error else "")
    return render.printable(run.file), state, render.short(run.job) if run.job else "-"


def list_recent() -> list[BatchProgress]:
    """Return the batches that are under way, and the latest ones that are over."""
    found = []
    over = 0
    for batch in list_batches(on_damaged=_note_damage):
        is_over = batch.read_activity().state not in UNDER_WAY
        over += is_over
        if over <= OVER_LISTED_MAX or not is_over:
            try:
                found.append(read_progress(batch))
            except errors.WorldError as error:
                _note_damage(error)
    return found


def _note_damage(error: errors.WorldError) -> None:
    render.note_field("skipped", f"{error.message}; {error.fix}")


def print_batches(batches: Sequence[BatchProgress]) -> None:
    rows = [
        (
            progress.batch,
            render.printable(progress.name),
            render.age(now_ms() - progress.submitted_ms),
            describe_progress(progress),
            in_credits(progress.paid_micro, unit=False) + (" so far" if progress.unsettled_jobs else ""),
        )
        for progress in batches
    ]
    render.say_table(("batch", "name", "age", "runs", "credits"), rows)


def find_agreed_copy(batch: Batch) -> str:
    """Return the job with the result of a single run that release 0.8.0 has begun with copies, or "" for any other
    batch. Raises the run's error if it has no result."""
    if batch.read_order().kind.name != "JOB":
        return ""
    progress = read_progress(batch)
    (run,) = batch.list_runs()
    if run.job and run.state in ("done", "failed"):
        return run.job
    if progress.is_over and (error := find_error(batch, progress)):
        raise error
    fix = f"wait for it with quorate status {batch.id} --watch"
    raise errors.NotFinished("the result is not confirmed yet", field="job", fix=fix)
