"""Durable, signed no-op jobs a second at one provider, beside the tasks of Ray and the workflows of DBOS."""

from __future__ import annotations

import os
import statistics
from functools import partial
from pathlib import Path

from _measure import (
    Figure,
    alternating,
    report,
    seconds_of,
    sized,
    versioned,
    workplace,
)
from _network import network
from _noop import ECHO, INPUT_BYTES, drained_s
from _peers import installed, run_peer
from _ray import local_ray

import quorate

ROUNDS = sized(3)
JOBS = sized(1_000, 10)
DBOS_JOBS = sized(200, 5)
ARRAYS = sized(10)
ELEMENTS = sized(500, 10)


def jobs_per_s(client: quorate.Quorate) -> float:
    jobs = (quorate.Job.builder().wasm(ECHO).public_input(os.urandom(INPUT_BYTES)) for _ in range(JOBS))
    return JOBS / drained_s(client, [job.proof("trust").build() for job in jobs])


def elements_per_s(client: quorate.Quorate) -> float:
    arrays = ([os.urandom(INPUT_BYTES) for _ in range(ELEMENTS)] for _ in range(ARRAYS))
    drafts = [quorate.Job.builder().wasm(ECHO).array(inputs).proof("trust").build() for inputs in arrays]
    return ARRAYS * ELEMENTS / drained_s(client, drafts)


def ray_tasks_per_s() -> float:
    with local_ray() as ray:
        noop = ray.remote(lambda: 7)
        (seconds,) = alternating(ROUNDS, partial(seconds_of, lambda: ray.get([noop.remote() for _ in range(JOBS)])))
    return JOBS / seconds


def fdatasync_ms(path: Path) -> float:
    """The median time to append 4 KiB to a file and sync it."""
    took = []
    with path.open("ab", buffering=0) as file:
        for _ in range(100):
            file.write(bytes(4096))
            took.append(1000 * seconds_of(lambda: os.fdatasync(file)))
    return statistics.median(took)


def main() -> None:
    # One system runs at a time, because an idle one uses the processor too.
    with workplace() as folder:
        sync_ms = fdatasync_ms(folder / "synced")
        dbos = run_peer(installed(), "dbos_sqlite", DBOS_JOBS, ROUNDS)
        with network(1, copies=True) as net, quorate.connect(net.home) as client:
            jobs, elements = alternating(ROUNDS, partial(jobs_per_s, client), partial(elements_per_s, client))
        tasks = ray_tasks_per_s()
    method = (
        f"Public jobs at one provider: each is signed, escrowed, run in a jail and settled, and saved at every step. "
        f"The peers call an empty Python function. Medians of {ROUNDS} batches; a sync of the disk took "
        f"{sync_ms:.2f} ms. Ledger and jobs are copied to the provider."
    )
    ray = f"{versioned('Ray')}, not durable"
    figures = [
        Figure("Durable, signed no-op jobs", "jobs/s", jobs, ray, tasks, at_least=0.6),
        Figure(
            "The same", "jobs/s", jobs, f"DBOS {dbos['version']} on SQLite, durable", dbos["jobs_per_s"], at_least=2
        ),
        Figure(f"As arrays, where {ELEMENTS} runs share one settlement", "runs/s", elements, ray, tasks),
    ]
    report(method, figures)


if __name__ == "__main__":
    main()
