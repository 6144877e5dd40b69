"""What it costs to watch a node: lists with many stored jobs, quiet streams, and status reads beside other work.

Of the 100,000 jobs, the newest 200 really run. The rest are copies of one of them, with other ids and times, which are
written into the store of the stopped node. Each node restarts before its lists, so that it reads the jobs from disk.
"""

from __future__ import annotations

import asyncio
import contextlib
import http.client
import json
import multiprocessing
import os
import resource
import socket
import statistics
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from multiprocessing.sharedctypes import Synchronized
from pathlib import Path

import msgspec
from _machine import facts
from _network import ECHO, Network, drained_s, network, processor_s, quorum_drafts, trust_drafts

import quorate
from quorate.adapters.storage.sqlite import SqliteStore
from quorate.client.draft import Draft
from quorate.jobs.requester.state import JobState
from quorate.node.access.authentication import WITHOUT_TENANT
from quorate.node.deployment import control, localnet
from quorate.node.home import DOOR
from quorate.node.roles.requester.job_history import final_listing
from quorate.node.roles.requester.monitoring import QUIET_S
from quorate.node.rows import pack, unpack
from quorate.ports import Row

PROVIDERS, WATCHERS, READS, BATCH = 3, 1_000, 1_000, 100
ROUNDS, SETTLING_S = 3, 3
STORED = {200: 200, 3_000: 3_000, 100_000: 200}
"""How many jobs each node lists from, and how many of them have really run."""
PAUSE_S = 0.002
Figures = dict[str, float]


def connected(home: Path) -> http.client.HTTPConnection:
    connection = http.client.HTTPConnection("localhost")
    connection.sock = socket.socket(socket.AF_UNIX)
    connection.sock.connect(str(home / DOOR))
    return connection


def reads_ms(home: Path, path: str, count: int) -> list[float]:
    took = []
    with contextlib.closing(connected(home)) as connection:
        for _ in range(count):
            time.sleep(PAUSE_S)
            began = time.perf_counter()
            connection.request("GET", path)
            answer = connection.getresponse()
            body = answer.read()
            took.append(1000 * (time.perf_counter() - began))
            assert answer.status == 200, body
    return took


async def copy_jobs(home: Path, count: int) -> None:
    store = SqliteStore(home / "node" / "store.db")
    state = unpack(next(iter(store.scan("ended_job")))[1], JobState)
    for start in range(0, count, 1_000):
        times = range(state.submitted_ms - start, state.submitted_ms - start - 1_000, -1)
        copies = [msgspec.structs.replace(state, job_id=os.urandom(32), submitted_ms=at - 10**6) for at in times]
        await store.save([*map(final_listing, copies), *(Row("ended_job", one.job_id, pack(one)) for one in copies)])
    await store.close()


def filled(home: Path, run: int, copied: int) -> int:
    """Returns the id of the restarted node's process."""
    with quorate.connect(home) as client:
        for _ in range(0, run, 200):
            drained_s(client, trust_drafts(200))
    control.down(home)
    asyncio.run(copy_jobs(home, copied))
    return next(one.pid for one in localnet.up(home, nodes=1).processes if one.name == "node")


def lists() -> Figures:
    """The three nodes are asked in turn, so that a change in the machine's speed meets them alike."""
    with contextlib.ExitStack() as running:
        homes = {jobs: running.enter_context(network(1)).home for jobs in STORED}
        pids = {jobs: filled(home, STORED[jobs], jobs - STORED[jobs]) for jobs, home in homes.items()}
        took: dict[int, list[float]] = {jobs: [] for jobs in STORED}
        began = {jobs: processor_s(pid) for jobs, pid in pids.items()}
        for _ in range(40):
            for jobs, home in homes.items():
                took[jobs] += reads_ms(home, "/v1/jobs?limit=20", 10)
        used = {jobs: processor_s(pid) - began[jobs] for jobs, pid in pids.items()}
        figures = {f"list_{jobs}_ms": statistics.median(times) for jobs, times in took.items()}
        figures["search_of_100000_ms"] = statistics.median(reads_ms(homes[100_000], "/v1/jobs?text=nowhere", 3))
    for jobs in (3_000, 100_000):
        figures[f"list_ratio_{jobs}"] = figures[f"list_{jobs}_ms"] / figures["list_200_ms"]
        figures[f"list_processor_{jobs}_by_200"] = used[jobs] / used[200]
    return figures | {"list_ratio_goal_max": 1.5}


def watchers(running: Network, job: str) -> Figures:
    """Each stream sends one sign of life while it is measured. It has a token, which costs the node more than a stream
    of the socket's owner."""
    pid = running.pids["node"]
    with quorate.connect(running.home) as client:
        headers = {"Authorization": f"Bearer {client.access.new_token('watcher', ['jobs:read']).token}"}

    def percent(seconds: float) -> float:
        before = processor_s(pid)
        time.sleep(seconds)
        return 100 * (processor_s(pid) - before) / seconds

    idle, before_kib = percent(5), control.memory_kib(pid)
    with contextlib.ExitStack() as streams:
        for _ in range(WATCHERS):
            time.sleep(1 / WITHOUT_TENANT.rate)
            connection = streams.enter_context(contextlib.closing(connected(running.home)))
            connection.request("GET", f"/v1/jobs/{job}/events", headers=headers)
            assert connection.getresponse().status == 200
        watched, after_kib = percent(QUIET_S + 0.2), control.memory_kib(pid)
        with quorate.connect(running.home) as client:
            assert f"quorate_streams {WATCHERS}\n" in client.metrics()
    return {
        "idle_cpu_percent": idle,
        "watchers_cpu_percent": watched - idle,
        "watchers_cpu_percent_goal_max": 2,
        "watchers_mib": (after_kib - before_kib) / 1024,
        "watchers_mib_goal_max": 60,
    }


def send(home: Path, make: Callable[[int], list[Draft]], at_once: int, sent: Synchronized[int]) -> None:
    with quorate.connect(home) as client:
        while True:
            drained_s(client, make(at_once))
            sent.value += at_once


@contextlib.contextmanager
def sending(home: Path, make: Callable[[int], list[Draft]], at_once: int) -> Iterator[Synchronized[int]]:
    context = multiprocessing.get_context("spawn")
    sent = context.Value("q", lock=False)
    sender = context.Process(target=send, args=(home, make, at_once, sent), daemon=True)
    sender.start()
    while sender.is_alive() and not sent.value:
        time.sleep(0.05)
    yield sent
    assert sender.is_alive()
    sender.kill()
    sender.join()


def status_reads(home: Path, job: str) -> Figures:
    """Another process sends the next job, or the next batch, as soon as the last one is settled. One reader waits for
    each answer, so a stall of the node counts as one slow read, however long it lasts."""
    loads = {"public": (trust_drafts, 1), "private": (quorum_drafts, 1), "batch": (trust_drafts, BATCH)}
    path, took, rates = f"/v1/jobs/{job}", defaultdict[str, list[float]](list), defaultdict[str, list[float]](list)
    for _ in range(ROUNDS):  # in turn, so that a change in the machine's speed meets all alike
        time.sleep(SETTLING_S)
        took["idle"] += reads_ms(home, path, READS)
        for name, (make, at_once) in loads.items():
            with sending(home, make, at_once) as sent:
                began, before = time.monotonic(), sent.value
                took[name] += reads_ms(home, path, READS)
                rates[name].append((sent.value - before) / (time.monotonic() - began))
    figures = {f"p99_{name}_ms": statistics.quantiles(times, n=100)[-1] for name, times in took.items()}
    for name in loads:
        figures[f"{name}_jobs_per_s"] = statistics.mean(rates[name])
        figures[f"p99_ratio_{name}"] = figures[f"p99_{name}_ms"] / figures["p99_idle_ms"]
    return figures | {"p99_ratio_goal_max": 5}


def beside_a_waiting_job(running: Network) -> Figures:
    with quorate.connect(running.home) as client:
        builder = quorate.Job.builder().wasm(ECHO).proof("trust").regions("nowhere").timeouts(match_ms=300_000)
        job = client.submit(builder.build())
    return watchers(running, job) | status_reads(running.home, job)


def main() -> None:
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    with network(PROVIDERS) as running:
        machine, figures = facts(running.home), beside_a_waiting_job(running)
    figures |= lists()
    rounded = {name: round(value, 2) for name, value in figures.items()}
    print(json.dumps({"figures": rounded, "machine": machine, "peers": {}}))


if __name__ == "__main__":
    main()
