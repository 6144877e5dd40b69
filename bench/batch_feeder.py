"""Whether the memory and the processor time of a batch's feeder grow faster than the number of its runs.

The feeder runs its own code in a process of its own: it reads and drafts the files, stores each step, and saves the
results. Only its client is a stand-in, whose jobs end at once, so sealing and the node's work are not measured. The
files are in memory, because a disk would need many minutes for the syncs.
"""

from __future__ import annotations

import contextlib
import json
import os
import sys
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import patch

from _measure import Figure, report, require_equal, run, sized

from quorate.cli.jobs import batch_feeder
from quorate.cli.jobs.each_run import draft_each
from quorate.cli.options.job_options import JobOptions
from quorate.client.batches.records import Batch, BatchOrder, BatchRun, open_batch
from quorate.client.draft import Draft
from quorate.client.drafting.defaults import QUORUM, Fitted
from quorate.client.each.file_drafts import find_files
from quorate.client.each.run_work import ARRAY_FUEL
from quorate.client.results.array_elements import Element
from quorate.model.network import NEW_NETWORK_LIMITS

MANY = sized(100_000, 200)
FEW = MANY // 10
OPERATORS = tuple(f"provider-{number}" for number in range(14))
PRICE_MICRO = 400
RUNS_PER_JOB = 8
COMMAND = """(module (import "wasi_snapshot_preview1" "proc_exit" (func (param i32)))
  (memory (export "memory") 1) (func (export "_start")))"""
METHOD = (
    f"The real feeder, with {RUNS_PER_JOB} runs in a job, and a stand-in for its client and node whose jobs end at "
    "once. Files are in memory. The memory is the peak, less what the process had at its start."
)


class InstantClient:
    """The methods of `Quorate` that a feeder calls."""

    genesis = SimpleNamespace(caps=SimpleNamespace(limits=NEW_NETWORK_LIMITS))

    def __init__(self) -> None:
        ready = {"state": "ready", "slots": 4}
        self._pool = [SimpleNamespace(operator=name, **ready) for name in OPERATORS]
        self._runs: dict[str, int] = {}

    def providers(self) -> SimpleNamespace:
        return SimpleNamespace(providers=self._pool)

    def fit(self, draft: Draft) -> Fitted:
        prices = {"most_micro": PRICE_MICRO, "attempts_micro": 0, "bond_fees_micro": 0}
        return Fitted(draft, SimpleNamespace(error="", offers=self._pool, **prices))

    def submit(self, draft: Draft, key: str) -> str:
        job = 2 * key[-32:]
        self._runs[job] = draft.elements
        return job

    def status(self, job: str, timeout_s: float | None = None) -> SimpleNamespace:
        return SimpleNamespace(job=job, settled=True, agreed=3, output_media="", paid_micro=PRICE_MICRO)

    wait_settled = status

    def poll(self, jobs: Sequence[str], wait_s: float) -> list[SimpleNamespace]:
        return list(map(self.status, jobs))

    def wait(self, job: str, timeout_s: float, *, final: bool) -> SimpleNamespace:
        elements = [Element(place, "success", 0, job.encode()) for place in range(self._runs.pop(job))]
        fuel = len(elements) * ARRAY_FUEL // RUNS_PER_JOB
        outcome = SimpleNamespace(accepted=SimpleNamespace(fuel_bucket=fuel))
        return SimpleNamespace(read_runs=lambda: elements, outcome=outcome, paid_micro=PRICE_MICRO)

    def element_logs(self, job: str) -> list[bytes]:
        return RUNS_PER_JOB * [b""]


def store_batch(runs: int) -> Batch:
    """Write the files into the current directory, and store their batch as `submit` would."""
    Path("idle.wat").write_text(COMMAND)
    Path("in").mkdir()
    for number in range(runs):
        Path(f"in/{number:06}.txt").write_text(str(number))
    results = Path("elements")
    drafts = draft_each(find_files("in/*", results), ["idle.wat"], JobOptions(), results, here=False)
    order = BatchOrder(
        name="idle.wat",
        directory=os.getcwd(),
        words=("idle.wat",),
        options={},
        pattern="in/*",
        out=None,
        results=str(results.absolute()),
        proof=QUORUM,
        operators=OPERATORS,
        operators_min=0,
        has_budget=False,
        most_micro=runs * PRICE_MICRO,
    )
    batch = open_batch("0" * 8, Path("home"))
    batch.begin(order, [BatchRun(place, file.name, drafts.names[place]) for place, file in enumerate(drafts.runs)])
    return batch


def read_peak_bytes() -> int:
    return 1024 * int(Path("/proc/self/status").read_text().split("VmHWM:")[1].split()[0])


def feed(folder: Path) -> None:
    """Be the feeder of the batch in `folder`, and print the processor time and the memory that this has taken."""
    before_s = time.process_time()
    before_bytes = read_peak_bytes()
    with patch("quorate.client.blocking.connect", lambda *home: contextlib.nullcontext(InstantClient())):
        batch_feeder._work(Batch(folder))
    print(json.dumps([time.process_time() - before_s, read_peak_bytes() - before_bytes]))


def measure(runs: int) -> tuple[float, float]:
    """Return the milliseconds and the kilobytes for each run."""
    with tempfile.TemporaryDirectory(dir="/dev/shm") as folder, contextlib.chdir(folder):
        batch = store_batch(runs)
        places = {"QUORATE_HOME": str(batch.home), "XDG_CACHE_HOME": f"{folder}/cache"}
        used_s, used_bytes = json.loads(run(sys.executable, __file__, "--feed", batch.folder, **places)[0])
        progress = batch.read_progress()
        require_equal((progress.error, progress.done, len(os.listdir("elements"))), (None, runs, runs))
    return 1000 * used_s / runs, used_bytes / 1000 / runs


def main() -> None:
    if "--feed" in sys.argv:
        feed(Path(sys.argv[-1]))
        return
    few_ms, few_kb = measure(FEW)
    many_ms, many_kb = measure(MANY)
    each = f"for each of {MANY:,} runs"
    peer = f"{FEW:,} runs"
    processor = Figure(f"The feeder's CPU time {each}", "ms", many_ms, peer, few_ms, at_most=1.1)
    report(METHOD, [processor, Figure(f"The feeder's memory {each}", "kB", many_kb, peer, few_kb, at_most=1.1)])


if __name__ == "__main__":
    main()
