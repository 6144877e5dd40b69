"""`quorate logs` for a batch of chains: prints what their segments have printed so far."""

from __future__ import annotations

import contextlib
import time
from collections import Counter
from collections.abc import Iterator
from typing import Any

from quorate import errors
from quorate.cli.jobs import batch_commands
from quorate.cli.jobs.live_log import UNCHECKED, sanitize_output
from quorate.cli.terminal import foreground, render
from quorate.client.batches.records import Batch, BatchKind
from quorate.client.blocking import connect
from quorate.client.chains.store import Chain


def show_logs(batch: Batch, *, follow: bool, is_json: bool) -> int:
    """Print the output and the log of each segment that has ended. With `follow`, go on until the batch is over."""
    foreground.on_interruption(f"interrupted; the chain goes on, and quorate cancel {batch.id} stops it")
    order = batch.read_order()
    is_single = order.kind is BatchKind.CHAIN
    if order.options.get("vote_on") and not is_json:
        render.note_field("log", UNCHECKED)
    shown: Counter[str] = Counter()
    collected = []
    while True:
        progress = batch_commands.read_progress(batch)
        is_last_look = progress.is_over or not follow
        for segment in _read_new_segments(batch, shown, with_failed=is_last_look):
            if is_json and not follow:
                collected.append(segment)
            elif is_json:
                render.say_json_line(segment)
            else:
                _print_segment(segment, is_single=is_single)
        if is_last_look:
            break
        time.sleep(batch_commands.WATCH_S)
    if follow:
        return batch_commands.finish(batch, progress, is_json=is_json)
    if is_json:
        render.say_json({"batch": batch.id, "segments": collected})
    elif not progress.is_over:
        job = batch.list_runs(limit=1)[0].job if is_single else ""
        live = f"; quorate logs -f {render.short(job)} follows that segment" if job else ""
        render.note_field("running", batch_commands.describe_progress(progress) + live)
    return 0


def _read_new_segments(batch: Batch, shown: Counter[str], *, with_failed: bool) -> Iterator[dict[str, Any]]:
    """Yield the segments after the `shown` ones of each run, and count them there."""
    for run in batch.list_runs():
        chain = Chain(batch, run.digest)
        streams = [(printed.stdout, printed.log) for printed in chain.list_outputs(after=shown[run.digest])]
        if with_failed and run.state == "failed" and run.job and run.job not in chain.list_jobs():
            streams += _fetch_failed_segment(run.job)
        for stdout, log in streams:
            shown[run.digest] += 1
            texts = {"stdout": stdout.decode(errors="replace"), "stderr": log.decode(errors="replace")}
            yield {"run": run.file, "segment": shown[run.digest], **texts}


def _fetch_failed_segment(job: str) -> list[tuple[bytes, bytes]]:
    """Return the output and the log of a segment that the chain has not stored, or nothing if the node has none."""
    with contextlib.suppress(errors.QuorateError), connect() as compute:
        (element,) = compute.result(job).read_runs()
        return [(element.unchecked.output if element.unchecked else element.written, compute.logs(job))]
    return []


def _print_segment(segment: dict[str, Any], *, is_single: bool) -> None:
    run = "" if is_single else f"{render.printable(segment['run'])}, "
    render.say(f"{run}segment {segment['segment']:,}:")
    for text in filter(None, (segment["stdout"], segment["stderr"])):
        render.say(sanitize_output(text.encode()))
