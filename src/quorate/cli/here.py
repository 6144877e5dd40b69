"""`quorate run --here` runs the program on this machine, and hands out its result as `run` does."""

from __future__ import annotations

import time
from collections.abc import Sequence
from typing import Any, NamedTuple

from quorate.cli import foreground, render, summary
from quorate.cli.drafting import draft_of
from quorate.cli.everywhere import OutputOptions
from quorate.cli.files_out import write_whole
from quorate.cli.handing_out import Destination, bad_end, ends_as_data, files_of, saved_as_data, shown_model, stdout_of
from quorate.cli.options import FOR_BUYING, JobOptions
from quorate.client.here import arun_here
from quorate.client.result_files import save_files
from quorate.doors.problems import exit_code
from quorate.errors import ContradictoryOptions
from quorate.model.network import LIMITS_MAX

FOR_NETWORKS = (
    *("public", "replication", "proof", "threshold", "one_in", "allow", "budget", "region", "operators"),
    *("cpu_cores", "storage_mib", "bandwidth_kib", "gpu_units", "match_seconds", "transfer_seconds", "verify_seconds"),
    *("no_ray", "name", "anonymous", "metadata"),
    *FOR_BUYING,
)


class _Terms(NamedTuple):
    memory_bytes_max: int
    fuel_max: int
    run_ms_max: int
    output_bytes_max: int
    output_media: str
    job: str = ""


def refuse_network_options(options: JobOptions, key: str, *others: str) -> None:
    given = [name for name in (*FOR_NETWORKS, *others) if getattr(options, name) != getattr(JobOptions, name)]
    if given or key:
        field = given[0].rstrip("_").replace("_", "-") if given else "key"
        raise ContradictoryOptions("given with --here, which asks no providers", field=field, fix="give one of them")


def run_here(words: Sequence[str], options: JobOptions, key: str, where: Destination, output: OutputOptions) -> int:
    refuse_network_options(options, key, "privacy")
    draft, began = draft_of(options, words), time.monotonic()
    parts, logs, fuel = foreground.run(lambda: arun_here(draft))
    elapsed_ms, log, limits = int(1000 * (time.monotonic() - began)), b"".join(logs), draft.limits
    terms = _Terms(limits.memory_bytes, limits.fuel, limits.run_ms, limits.output_bytes, draft.output_media)
    error, text = bad_end(terms, LIMITS_MAX, parts, log), log.decode(errors="replace")
    facts: dict[str, Any] = {}
    if draft.model is not None:
        parts, facts = shown_model(parts[0], draft.model.labels, where)
    saved = save_files(files_of(parts), where.folder)
    if where.stdout is not None:
        write_whole(where.stdout, stdout_of(parts), secret=True)
    if output.json:
        spent = {"elapsed_ms": elapsed_ms, "fuel": fuel, "log": text, "files": saved_as_data(saved)}
        render.say_json({"state": "failed" if error else "completed", **ends_as_data(parts, None), **facts, **spent})
        return 0 if error is None else exit_code(error)
    if text:
        render.note(text.removesuffix("\n"))
    if where.stdout is None:
        render.say_bytes(stdout_of(parts), before_notes=True)
    if error is not None:
        if saved:
            render.note_field("saved", "; ".join(summary.files_parts(saved)))
        raise error
    spent_here = f"in {render.duration(elapsed_ms)} on this machine" + (f"; {fuel:,} fuel" if fuel else "")
    render.note_field("done", "; ".join((spent_here, *summary.files_parts(saved))))
    return 0
