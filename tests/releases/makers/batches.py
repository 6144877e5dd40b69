"""A part of the maker `local`: batches, a detached map and a chain, each left as by a restart of the user's machine.

They have a home of their own, because any `quorate list` in that home continues them.
"""

from __future__ import annotations

import subprocess
import sys
import time
from typing import Any

from tests.releases.frozen.batches import COUNT, HOME, SEGMENTS
from tests.releases.makers.workplace import WORK, ask, attempt, judge, output_path, quorate, write_files

from quorate.client.batches.batch_process import CANCEL_FILE, stop_feeder
from quorate.client.batches.records import ENVIRONMENT_FILE, find_batch
from quorate.client.results.remarks import Remark

MAP = f"""import json, sys

import quorate


@quorate.job(runtime="python-small")
def cube(number):
    return number**3


if __name__ == "__main__":
    print(json.dumps(cube.from_id(sys.argv[1]).results()) if sys.argv[1:] else cube.spawn_map(range({COUNT})).id)
"""
CHAIN = """import os, sys

step = int(open("step.txt").read()) + 1 if os.path.exists("step.txt") else 1
open("step.txt", "w").write(str(step))
print(step)
sys.exit(85 if step < int(sys.argv[1]) else 0)
"""
ECHO = """(module
  (import "wasi_snapshot_preview1" "args_sizes_get" (func $sizes (param i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "args_get" (func $args (param i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
  (memory (export "memory") 1)
  (func (export "_start")
    (drop (call $sizes (i32.const 8) (i32.const 4)))
    (drop (call $args (i32.const 100) (i32.const 1000)))
    (i32.store (i32.const 0) (i32.const 1000))
    (drop (call $write (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 8)))))
"""
WORDS = {f"words/{number}.txt": f"word {number}" for number in range(COUNT)}
ROWS = "number,word\n" + "".join(f"{number},row {number}\n" for number in range(COUNT))


def interrupt(name: str) -> dict[str, str]:
    """End the feeder of a batch after its first result, and return the job of each run that has one."""
    batch = find_batch(name, WORK / HOME)
    assert batch is not None
    deadline = time.monotonic() + 600
    while not ((progress := batch.read_progress()).chain or progress).done:
        assert not progress.is_over, progress
        assert time.monotonic() < deadline, progress
        time.sleep(0.05)
    with stop_feeder(batch):
        unfinished = batch.list_runs(("waiting", "running"))
        assert unfinished, "the batch has ended before it could be interrupted"
        for job in {run.job for run in unfinished if run.job}:
            attempt(HOME, f"status {job} --watch")
        if not progress.chain:
            # So later code must draft a job, even if the feeder has submitted all runs.
            batch.record_key([unfinished[-1].place], "", 0)
    (batch.folder / CANCEL_FILE).unlink()
    (batch.folder / ENVIRONMENT_FILE).unlink()  # it names paths of this machine
    return {run.file: run.job for run in batch.list_runs() if run.job}


def leave_unfinished_batches() -> dict[str, Any]:
    """Return the ids of the batches and their jobs so far. Also keep the receipt of a finished chain."""
    write_files({"cubes.py": MAP, "steps.py": CHAIN, "echo.wat": ECHO, "rows.csv": ROWS, **WORDS})
    quorate("local", "tenant add lab")
    quorate(HOME, f"tenant join {ask('local', 'tenant invite lab --role submitter')['invitation']}")
    submit_chain = "submit --checkpoint-exit-code 85 --runtime python-small steps.py"
    ids = {"finished": quorate(HOME, f"{submit_chain} 2")}
    quorate(HOME, f"status {ids['finished']} --watch")
    quorate(HOME, f"receipt {ids['finished']} --out {output_path('verified/chain.json')}")
    judge("chain.json", "--network-id", ask("local", "node status")["network"])
    starts = {
        "chain": lambda: quorate(HOME, f"{submit_chain} {SEGMENTS}"),
        "each": lambda: quorate(HOME, "submit --each 'words/*.txt' --out echoed echo.wat {}"),
        "rows": lambda: quorate(HOME, "submit --each-row rows.csv --out tabled echo.wat {number} {word}"),
        "confirmed": lambda: quorate(HOME, f"submit --seeds 1-{COUNT} --proof confirm --out seeded echo.wat seed{{}}"),
        "map": lambda: subprocess.check_output([sys.executable, "cubes.py"], text=True).strip(),
    }
    jobs = {}
    for kind, start in starts.items():
        ids[kind] = start()
        jobs[kind] = interrupt(ids[kind])
    return {"ids": ids, "jobs": jobs, "remark": leave_remark(ids["each"])}


def leave_remark(name: str) -> str:
    """Store a remark on a finished run, as a feeder does if the run has lost a link, and return its text."""
    batch = find_batch(name, WORK / HOME)
    assert batch is not None
    remark = Remark("left_out", "left out of the result: latest.txt")
    batch.record_remarks(batch.list_runs(("done",))[0].place, [remark])
    return remark.text
