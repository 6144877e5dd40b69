"""What it costs to watch a node: lists with many stored jobs, quiet streams, and status reads beside other work.

The first 3,000 jobs really run. The rest of the 100,000 are copies of one of them, with other ids and times, which are
written into the store of the stopped node. The node restarts before each list, so that it reads the jobs from disk.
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
from collections.abc import Callable
from multiprocessing.sharedctypes import Synchronized
from pathlib import Path

import msgspec
from _machine import facts
from _network import ECHO, Network, drained_s, network, processor_s, quorum_drafts, trust_drafts

import quorate
from quorate.adapters.storage.sqlite import SqliteStore
from quorate.client.draft import Draft
from quorate.jobs.requester.state import JobState
from quorate.node.access.gate import WITHOUT_TENANT
from quorate.node.home import DOOR
from quorate.node.roles.requester.history import final_listing
from quorate.node.roles.requester.watching import QUIET_S
from quorate.node.rows import pack, unpack
from quorate.node.site import control, localnet
from quorate.ports import Row

PROVIDERS, WATCHERS, READS, BATCH = 3, 1_000, 1_500, 100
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


def lists(home: Path) -> Figures:
    figures, stored = Figures(), 0
    for run, copied in ((200, 0), (2_800, 0), (0, 97_000)):
        with quorate.connect(home) as client:
            for _ in range(0, run, 200):
                drained_s(client, trust_drafts(200))
        control.down(home)
        asyncio.run(copy_jobs(home, copied))
        localnet.up(home, nodes=1)
        stored += run + copied
        figures[f"list_{stored}_ms"] = statistics.median(reads_ms(home, "/v1/jobs?limit=20", 200))
    figures["search_of_100000_ms"] = statistics.median(reads_ms(home, "/v1/jobs?text=nowhere", 3))
    ratios = {f"list_ratio_{jobs}": figures[f"list_{jobs}_ms"] / figures["list_200_ms"] for jobs in (3_000, stored)}
    return figures | ratios | {"list_ratio_goal_max": 1.5}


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


def status_reads(home: Path, job: str) -> Figures:
    """Another process sends the next job, or the next batch, as soon as the last one is settled. One reader waits for
    each answer, so a stall of the node counts as one slow read, however long it lasts."""

    def p99_ms() -> float:
        return statistics.quantiles(reads_ms(home, f"/v1/jobs/{job}", READS), n=100)[-1]

    figures, context = {"p99_idle_ms": p99_ms(), "p99_ratio_goal_max": 5}, multiprocessing.get_context("spawn")
    for name, make, at_once in (
        ("public", trust_drafts, 1),
        ("private", quorum_drafts, 1),
        ("batch", trust_drafts, BATCH),
    ):
        sent = context.Value("q", lock=False)
        sender = context.Process(target=send, args=(home, make, at_once, sent), daemon=True)
        sender.start()
        while sender.is_alive() and not sent.value:
            time.sleep(0.05)
        began, before, took_ms = time.monotonic(), sent.value, p99_ms()
        assert sender.is_alive()
        figures[f"{name}_jobs_per_s"] = (sent.value - before) / (time.monotonic() - began)
        figures |= {f"p99_{name}_ms": took_ms, f"p99_ratio_{name}": took_ms / figures["p99_idle_ms"]}
        sender.kill()
        sender.join()
    return figures


def beside_a_waiting_job(running: Network) -> Figures:
    with quorate.connect(running.home) as client:
        builder = quorate.Job.builder().wasm(ECHO).proof("trust").regions("nowhere").timeouts(match_ms=300_000)
        job = client.submit(builder.build())
    return watchers(running, job) | status_reads(running.home, job)


def main() -> None:
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    with network(PROVIDERS) as running:
        machine, figures = facts(running.home), beside_a_waiting_job(running)
    with network(1) as running:
        figures |= lists(running.home)
    rounded = {name: round(value, 2) for name, value in figures.items()}
    print(json.dumps({"figures": rounded, "machine": machine, "peers": {}}))


if __name__ == "__main__":
    main()
