"""A requester that buys one cheap job after the other while its network changes.

It imports only Quorate, so that a user without this repository can run it: `python job_loop.py HOME`, in a directory
with `reverse.wasm`. It appends each job's id to the file `jobs` until the file `stop` exists. Then it saves all
receipts in `receipts`, and prints the state and the price of each job that its node knows.
"""

from __future__ import annotations

import json
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path

from quorate import Job, Quorate, connect
from quorate.errors import LedgerHalted
from quorate.receipt.verify import to_json

WAIT_S = 300
PAUSE_S = 1.0


def run_job(client: Quorate, module: Path) -> str:
    """Run `module`, which reverses its input, on three providers, and return the job's id once it is settled."""
    draft = Job.builder().wasm(module).private_input(b"stressed").with_ownership_proof().replication(3).build()
    job = client.submit(draft)
    assert client.wait(job, WAIT_S).decrypt() == b"desserts"
    client.wait_settled(job)
    return job


def buy_jobs(home: Path, module: Path, is_over: Callable[[], bool]) -> Iterator[str]:
    """Yield each job's id. A job that a halted ledger rejects was never accepted, and is submitted again."""
    with connect(home) as client:
        while not is_over():
            try:
                yield run_job(client, module)
            except LedgerHalted as halt:
                print(halt, file=sys.stderr)
            time.sleep(PAUSE_S)


def main(home: Path) -> None:
    for job in buy_jobs(home, Path("reverse.wasm"), Path("stop").exists):
        with Path("jobs").open("a") as jobs:
            print(job, file=jobs)
    with connect(home) as client:
        views = client.list(limit=1000)
        for view in views:
            Path("receipts", f"{view.job}.json").write_bytes(to_json(client.receipt(view.job)))
    print(json.dumps([(view.job, view.state, view.paid_micro) for view in views]))


if __name__ == "__main__":
    main(Path(sys.argv[1]))
