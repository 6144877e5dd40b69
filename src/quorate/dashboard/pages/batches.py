"""The pages of batches. They are read from the directory of the user's keys, and the node knows nothing of them."""

from __future__ import annotations

import asyncio
import contextlib
import shlex
from collections.abc import Collection, Mapping, Sequence
from typing import Any, NamedTuple, get_args
from urllib.parse import urlencode

from quorate.client.batches import batch_process
from quorate.client.batches.records import (
    UNDER_WAY,
    Batch,
    BatchKind,
    BatchOrder,
    BatchProgress,
    RunState,
    find_batch,
    list_batches,
)
from quorate.client.chains.segment_views import list_segments
from quorate.client.chains.store import Chain
from quorate.client.formatting.units import plural
from quorate.client.wall_clock import now_ms
from quorate.dashboard.page import Care, Headline, Page, PageRequest, done, sentence
from quorate.errors import InvalidField, WorldError
from quorate.model.units import DAY_MS, KIB

RUNS_SHOWN = 50
FAILURES_SHOWN = 5
SEGMENTS_SHOWN = 20
PRINTED_BYTES_SHOWN = 16 * KIB
CARE_MS = 7 * DAY_MS
"""A batch that is over without all its results asks for attention until this long after it was sent."""
OVER_SHOWN = 5
"""Beside the batches that are under way, the list of jobs shows this many that are over."""


class BatchRow(NamedTuple):
    """A batch in a list. `command` is empty if the request may not read the program's arguments."""

    progress: BatchProgress
    headline: Headline
    command: str


class BatchList(NamedTuple):
    """The `rows` to show, and all batches that are `stored`. `cares` name those that need the user's attention."""

    rows: list[BatchRow]
    stored: list[Batch]
    cares: list[Care]


def read_list(over_max: int | None = OVER_SHOWN) -> BatchList:
    """Read the batches that are under way, and the latest `over_max` of the others. This blocks on the disk."""
    found = BatchList([], [], [])

    def report(error: WorldError) -> None:  # a damaged batch must not hide the user's jobs or other batches
        found.cares.append(Care("bad", "Batches", sentence(error.message), "/jobs"))

    over = 0
    for batch in list_batches(on_damaged=report):
        try:
            is_over = batch.read_activity().state not in UNDER_WAY
            over += is_over
            if not is_over or over_max is None or over <= over_max:
                found.rows.append(_read_row(batch))
            found.stored.append(batch)
        except WorldError as error:
            report(error)
    found.rows.sort(key=lambda row: (row.progress.is_over, -row.progress.submitted_ms))
    for progress, headline, _ in found.rows:
        is_recent = not progress.is_over or progress.submitted_ms > now_ms() - CARE_MS
        if is_recent and headline.tone in ("warn", "bad"):
            found.cares.append(Care(headline.tone, progress.name, f"{headline.sentence}.", _link(progress.batch)))
    return found


def _read_row(batch: Batch) -> BatchRow:
    batch_process.resume(batch)  # Otherwise a batch would be shown as running for ever after a reboot.
    progress = batch.read_progress()
    return BatchRow(progress, _describe(progress), _format_command(batch.read_order()))


def find_owners(stored: Sequence[Batch], jobs: Collection[str]) -> dict[str, Batch]:
    """Return the batch of each of these jobs that belongs to one. This blocks on the disk."""
    owners: dict[str, Batch] = {}
    for batch in stored:
        if unknown := [job for job in jobs if job not in owners]:
            with contextlib.suppress(WorldError):  # the jobs of a damaged batch are listed on their own
                owners |= dict.fromkeys(batch.select_jobs(unknown), batch)
    return owners


def _link(batch: str, state: str = "", start: int = 0) -> str:
    query = urlencode({name: value for name, value in (("state", state), ("start", start)) if value})
    return f"/batches/{batch}?{query}" if query else f"/batches/{batch}"


def _format_command(order: BatchOrder) -> str:
    if order.kind is BatchKind.CALLS:
        return "detached map"
    separator = ["--"] if any(word.startswith("-") for word in order.words) else []
    sources = {"--each": order.pattern, "--seeds": order.seeds, "--each-row": order.table}
    each = [word for option, value in sources.items() if value for word in (option, value)]
    return shlex.join([*each, *separator, *order.words])


def _format_options(options: Mapping[str, Any]) -> str:
    """Return the options as they are typed. The values of environment variables are left out, as they may be keys."""
    words = []
    for name, given in options.items():
        flag = name.strip("_").replace("_", "-")
        for value in given if isinstance(given, list) else [given]:
            if isinstance(value, bool):
                words.append(f"--{flag}" if value else f"--no-{flag}")
            elif name == "env":
                words.append(f"--env {value.partition('=')[0]}=…")
            else:
                words.append(f"--{flag} {shlex.quote(str(value))}")
    return " ".join(words)


def _describe(progress: BatchProgress) -> Headline:
    so_far = f"{progress.done:,} of {plural(progress.runs, 'run')} done"
    if progress.failed:
        so_far += f", {progress.failed:,} failed"
    again = "Submit it again in the same way to run only what is missing."
    more = "Each result is saved as soon as its run ends."
    if progress.chain:
        so_far = progress.chain.describe() if progress.chain.segment else f"{so_far}; {progress.chain.describe()}"
        again = "Submit it again in the same way to continue from its state."
        more = "Each segment starts as soon as the one before it has ended."
    if progress.function:
        again = "Call retry() on its handle to run the failed and missing calls."
    if progress.state == "stopped":
        return Headline(
            "bad", f"Stopped: {so_far}", sentence(str(progress.error.rebuild())) if progress.error else again
        )
    if progress.state == "cancelled":
        return Headline("plain", f"Cancelled: {so_far}", again)
    if progress.is_over and progress.failed and progress.chain and progress.chain.segment:
        return Headline("bad", f"Failed: {so_far}", again)
    if progress.is_over and progress.failed:
        return Headline("warn", f"Ended: {so_far}", again)
    if progress.is_over:
        return Headline("good", f"Ended: {so_far}", f"quorate result {progress.batch} shows its results.")
    if progress.waits_for:
        more = sentence(f"it starts no job now, and waits for {progress.waits_for}")
        return Headline("warn", f"Waiting: {so_far}", more)
    return Headline("warn" if progress.failed else "busy", f"Running: {so_far}", more)


async def show_all(request: PageRequest) -> Page:
    found = await asyncio.to_thread(read_list, None)
    headline = Headline(
        "plain",
        f"Batches on this machine: {len(found.rows):,}",
        "quorate submit starts one with --each, --seeds or --each-row.",
    )
    return Page("batches", headline, {"batches": found}, found.cares, again_s=10)


async def show(request: PageRequest) -> Page:
    return await asyncio.to_thread(_read_page, request)


async def cancel(request: PageRequest) -> Page:
    progress = await asyncio.to_thread(batch_process.cancel_batch, _find_batch(request))
    what = "chain" if progress.chain and progress.chain.segment else "batch"
    if progress.state != "cancelled":
        return done(f"The {what} had already ended")
    return done(f"The {what} is cancelled", "Its results so far are kept. Submit it again to run what is missing.")


def _read_chain(batch: Batch) -> dict[str, Any]:
    """Return the latest segments of a single chain, and the end of what they have printed."""
    chain = Chain(batch, batch.list_runs()[0].digest)
    outputs = chain.list_outputs(after=chain.count_segments() - SEGMENTS_SHOWN)
    printed = b"".join(output.stdout + output.log for output in outputs)[-PRINTED_BYTES_SHOWN:]
    return {"segments": list_segments(batch, SEGMENTS_SHOWN), "printed": printed.decode(errors="replace")}


def _find_batch(request: PageRequest) -> Batch:
    batch = find_batch(request.text("batch"))
    if batch is None:
        fix = "start the dashboard on the machine, and as the user, that submitted the batch"
        raise InvalidField("you have no batch with this id on this machine", field="batch", fix=fix)
    return batch


def _read_page(request: PageRequest) -> Page:
    batch = _find_batch(request)
    state: Any = request.text("state")
    if state and state not in get_args(RunState):
        message = f"the runs of a batch have no state {state[:40]!r}"
        raise InvalidField(message, field="state", limit=", ".join(get_args(RunState)), fix="choose one of them")
    start = request.number("start") or 0
    progress, headline, command = _read_row(batch)
    order = batch.read_order()
    runs = batch.list_runs([state] if state else [], RUNS_SHOWN + 1, start)
    following = runs.pop().place if len(runs) > RUNS_SHOWN else None
    facts = {
        "batch": progress,
        "command": command,
        "options": _format_options({**order.options, "out": order.out} if order.out else order.options),
        "order": order,
        "failures": batch.list_runs(["failed"], FAILURES_SHOWN) if progress.failed else [],
        "runs": runs,
        **(_read_chain(batch) if order.kind is BatchKind.CHAIN else {"segments": [], "printed": ""}),
        "state": state,
        "states": {"": "any"} | {name: name for name in get_args(RunState)},
        "all_failures": _link(batch.id, "failed") + "#batch-runs",
        "first": _link(batch.id, state) + "#batch-runs" if start else "",
        "following": _link(batch.id, state, following) + "#batch-runs" if following else "",
    }
    return Page("batch", headline, facts, subject=progress.name, again_s=10 if progress.is_over else 3)
