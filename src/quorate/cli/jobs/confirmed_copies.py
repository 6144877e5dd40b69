"""Lists the copies of a confirmed batch, and writes their receipts."""

from __future__ import annotations

from pathlib import Path
from typing import NamedTuple

from quorate import errors
from quorate.cli.options.global_options import OutputOptions
from quorate.cli.terminal import render
from quorate.cli.terminal.output_files import write_whole
from quorate.client.batches.copy_store import CopyStore, find_owner
from quorate.client.batches.records import Batch, BatchKind, list_batches
from quorate.client.blocking import connect
from quorate.files.private import world_error
from quorate.verify.confirmation.rules import Confirmations

RECEIPTS = Path("receipts")
NO_VOTE = "each receipt shows one operator's run; none shows a vote, because your own machine made the draws"


class CopyView(NamedTuple):
    """One operator's job. `agrees` is None while the run is not confirmed, and `segment` is 0 outside a chain."""

    operator: str
    job: str
    agrees: bool | None
    has_output: bool
    segment: int


def list_copies(batch: Batch) -> dict[int, list[CopyView]]:
    """Return the copies that have a claim, by the index of their run."""
    store = CopyStore(batch)
    if (standing := store.read_standing()) is None:
        return {}
    state = Confirmations(standing, store.read_runs())
    is_map = batch.read_order().kind is BatchKind.CALLS
    places = {f"call{run.place}" if is_map else run.digest: run.place for run in batch.list_runs()}
    copies: dict[int, list[CopyView]] = {}
    for name, run in state.runs.items():
        run_name, _, segment = name.partition(" ")
        right = state.find_result(name)
        for claim in run.claims if run_name in places else ():
            agrees = claim.outcome == right[0].outcome if right else None
            view = CopyView(claim.operator, claim.job, agrees, claim.has_output, int(segment or 0))
            copies.setdefault(places[run_name], []).append(view)
    return copies


def describe_copy(job: str) -> str:
    """Return a warning for a job that is one copy of a confirmed run, or "" for any other."""
    batch = find_owner([batch for batch in list_batches() if batch.read_order().confirm], job)
    if batch is None:
        return ""
    is_wrong = any(copy.job == job and copy.agrees is False for own in list_copies(batch).values() for copy in own)
    what = "a copy that was outvoted, so do not use it" if is_wrong else "one operator's copy, and unchecked by itself"
    return f"this job is {what}; quorate result {batch.id} has the confirmed result"


def write_copy_receipts(batch: Batch, out: Path | None, output: OutputOptions) -> int:
    """Write the receipt of each copy into the directory `out`, under the id of its job."""
    from quorate.receipt.verify import to_json  # slow import

    if out and (str(out) == "-" or out.suffix == ".json"):
        raise errors.InvalidField("each copy has its own receipt", field="out", fix="pass --out a directory")
    out = out or RECEIPTS
    runs = batch.list_runs()
    copies = [(runs[place].file, copy) for place, own in sorted(list_copies(batch).items()) for copy in own]
    if not copies:
        fix = f"see quorate status {batch.id}"
        raise errors.NotFinished("no copy has ended yet, so there is no receipt", field="job", fix=fix)
    try:
        out.mkdir(parents=True, exist_ok=True)
    except OSError as error:
        raise world_error(error, out, "creating") from None
    written = []
    with connect() as compute:
        for run, copy in copies:
            path = out / f"{copy.job[:16]}.json"
            write_whole(path, to_json(compute.receipt(copy.job)), secret=False)
            written.append({"receipt": str(path), "file": run} | copy._asdict())
    if output.json:
        render.say_json({"batch": batch.id, "receipts": written})
        return 0
    render.say(f"wrote {out}/, {render.plural(len(written), 'receipt')}; with --json, this lists the run of each")
    render.note(NO_VOTE)
    return 0
