"""`quorate receipt` for a batch whose runs are no chains."""

from __future__ import annotations

import contextlib
from pathlib import Path

from quorate import errors
from quorate.cli.jobs.batch_commands import read_progress
from quorate.cli.options.global_options import OutputOptions
from quorate.cli.terminal import render
from quorate.cli.terminal.output_files import write_whole
from quorate.client.batches.records import Batch
from quorate.client.blocking import connect
from quorate.files.private import world_error
from quorate.receipt.verify import to_json

RECEIPTS = Path("receipts")


def write_job_receipts(batch: Batch, out: Path | None, output: OutputOptions) -> int:
    """Write the receipt of each run's job into the directory `out`, under the id of that job."""
    if out and (str(out) == "-" or out.suffix == ".json"):
        raise errors.InvalidField("each job has its own receipt", field="out", fix="pass --out a directory")
    out = out or RECEIPTS
    read_progress(batch)
    runs = [(run.file, run.job) for run in batch.list_runs(("done", "failed")) if run.job]
    if batch.read_order().confirm:  # the further copies of release 0.8.0
        runs += [("", job) for job in sorted(batch.read_payments().keys() - {job for _, job in runs})]
    try:
        out.mkdir(parents=True, exist_ok=True)
    except OSError as error:
        raise world_error(error, out, "creating") from None
    paths: dict[str, Path] = {}
    with connect() as compute:
        for job in dict.fromkeys(job for _, job in runs):
            with contextlib.suppress(errors.NeverSettled):  # it had no providers
                write_whole(path := out / f"{job[:16]}.json", to_json(compute.receipt(job)), secret=False)
                paths[job] = path
    if not paths:
        fix = f"see quorate status {batch.id}"
        raise errors.NotFinished("no run has ended yet, so there is no receipt", field="job", fix=fix)
    if output.json:
        written = [{"receipt": str(paths[job]), "file": file, "job": job} for file, job in runs if job in paths]
        render.say_json({"batch": batch.id, "receipts": written})
        return 0
    render.say(f"wrote {out}/, {render.plural(len(paths), 'receipt')}; with --json, this lists the runs of each")
    return 0
