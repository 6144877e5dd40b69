"""A thousand jobs leave no more in a provider's memory than its bounded caches take."""

from __future__ import annotations

import os
from pathlib import Path
from typing import NamedTuple

import pytest
from tests.support.networks import patched_process
from tests.support.networks.network import Network, children
from tests.support.programs import guests

from quorate import Job, Quorate

NODES = 1
JOBS = 1_000
AT_ONCE = 100
"""The allocator keeps the memory of the longest queue, and a queue of all jobs is longer on a busy machine."""
FEW_STAMPS = (
    "quorate.messaging.batch_signatures:VERIFIED_MAX=128",
    "quorate.messaging.batch_signatures:OWN_MAX=64",
    "quorate.crypto.batch:REMEMBERED_STAMPS_MAX=64",
)
"""A provider keeps up to 10 MiB of stamps, one for each signed batch. How many batches the jobs make depends on the
load of the machine, so caches of the usual size would fill sometimes before the measurement and sometimes during it."""
PROVIDER_KIB_MAX = 6 * 1024
"""The other caches fill up in the first thousands of jobs; ten bytes a job would not show, ten kilobytes a job do."""
WORKERS_KIB_MAX = 1024


class Size(NamedTuple):
    provider_kib: int
    largest_worker_kib: int
    open_files: int
    threads: int
    processes: int


def memory_kib(pid: int) -> int:
    """What the process has allocated. Its share of mapped libraries would grow whenever other tests end theirs."""
    return int(Path(f"/proc/{pid}/status").read_text().partition("RssAnon:")[2].split()[0])


def size(network: Network, name: str) -> Size:
    pid = network.process(name).pid
    workers = children(pid)
    return Size(
        memory_kib(pid),
        max(memory_kib(worker) for worker in workers),
        len(os.listdir(f"/proc/{pid}/fd")),
        len(os.listdir(f"/proc/{pid}/task")),
        len(workers),
    )


def run(client: Quorate, count: int) -> None:
    draft = Job.builder().wasm(guests.ANSWER).public_input(b"").proof("trust").build()
    for _ in range(count // AT_ONCE):
        views = client.wait_all(client.submit_many([draft] * AT_ONCE))
        assert {view.state for view in views} == {"completed"}


@pytest.mark.slow
def test_a_thousand_jobs_leave_no_growth(network: Network, client: Quorate) -> None:
    network.kill("provider-1")
    network.respawn("provider-1", (patched_process.ENTRY, *FEW_STAMPS))
    network.await_standing()
    run(client, JOBS)
    slots = client.providers().providers[0].slots
    shared_before = set(Path("/dev/shm").iterdir())
    before = size(network, "provider-1")
    run(client, JOBS)
    after = size(network, "provider-1")
    assert after.provider_kib - before.provider_kib < PROVIDER_KIB_MAX
    assert after.largest_worker_kib - before.largest_worker_kib < WORKERS_KIB_MAX
    assert after.open_files <= before.open_files + 2
    assert after.threads <= before.threads + 2
    assert after.processes <= slots, "the pool starts and ends workers as the load asks"
    assert not {path for path in Path("/dev/shm").iterdir() if "quorate" in path.name} - shared_before
    assert len(network.book().settlements) == 2 * JOBS, "each of them billed, once"
