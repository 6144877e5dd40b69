"""The sequencer after many jobs: processor time of its start, and its disk after a month.

Each start is a real process with its imports, measured until it listens. Four stores are started: an empty one, the one
that the jobs left, the one after a kill at the worst moment, and one without snapshots, which replays every block as
older versions did. The worst moment: a snapshot is nearly due, a block with 1,000 settlements is saved, and the
snapshot after it is lost.
"""

from __future__ import annotations

import argparse
import asyncio
import gc
import json
import shutil
import socket
import tempfile
import time
from pathlib import Path

import msgspec
from _lone_ledger import PROVIDERS, LoneSequencer, Parties, lone_sequencer
from _machine import facts
from _network import processor_s

from quorate.adapters.storage.sqlite import SqliteStore
from quorate.ledger.snapshot import packed, signed_head
from quorate.model.units import DAY_MS, MIB
from quorate.node.config import NodeConfig, load_genesis
from quorate.node.deployment.new_network import create
from quorate.node.deployment.processes import Process, last_line, spawn
from quorate.node.roles.ledger.block_store import LedgerRecords
from quorate.node.roles.ledger.history_settings import USUAL_PACE

ROOT = Path(__file__).resolve().parent.parent
LARGE_BLOCK_JOBS = 1_000
MONTH_MS = 31 * DAY_MS
UNCHECKED = USUAL_PACE._replace(look_ms=DAY_MS)
HURRIED = USUAL_PACE._replace(look_ms=100, rest=0)
GOALS = {"start_cpu_s_goal_max": 2, "disk_ratio_goal_max": 2}


def start_cpu_s(home: Path) -> float:
    """Starts the sequencer's process, and kills it when it has listened for a moment."""
    with socket.create_server(("127.0.0.1", 0)) as probe:
        port = probe.getsockname()[1]
    config = NodeConfig(roles=("sequencer",), name="sequencer", home=str(home), listen=f"127.0.0.1:{port}", connect=())
    (config.folder / "config.json").write_bytes(msgspec.json.encode(config))
    _, child = spawn(home, Process("sequencer", "sequencer", port))
    try:
        listens = False
        while not listens:
            with socket.socket() as caller:
                listens = caller.connect_ex(("127.0.0.1", port)) == 0
            time.sleep(0.5)
            if child.poll() is not None:
                raise SystemExit(f"the sequencer ended: {last_line(config.folder)}")
        return processor_s(child.pid)
    finally:
        child.kill()
        child.wait()


def disk_mib(home: Path) -> float:
    return sum(path.stat().st_size for path in (home / "sequencer").glob("store.db*")) / MIB


async def lose_snapshots(home: Path, after: int) -> None:
    records = LedgerRecords(SqliteStore(home / "sequencer" / "store.db"), load_genesis(home))
    await records.store.save([row for height in records.heights(after) for row in records.removal(height)])
    await records.store.close()


async def grow(ledger: LoneSequencer, parties: Parties, jobs: int, at_once: int) -> None:
    while parties.settled < jobs:
        await parties.settle_jobs(ledger, await parties.open_jobs(ledger, min(at_once, jobs - parties.settled)))


def snapshot_cpu_ms(ledger: LoneSequencer) -> float:
    began = time.thread_time()
    signed_head(ledger.state, packed(ledger.state, ledger.journal.edge()), ledger.state.digest, ledger.node.identity)
    return 1000 * (time.thread_time() - began)


async def worst_moment(home: Path, parties: Parties) -> dict[str, float]:
    async with lone_sequencer(home, UNCHECKED) as ledger:
        deals = await parties.open_jobs(ledger, LARGE_BLOCK_JOBS)
        crowded_ms = snapshot_cpu_ms(ledger)
        while ledger.snapshots.work < ledger.snapshots.work_max - 10:
            await grow(ledger, parties, parties.settled + 1, 1)
        await parties.settle_jobs(ledger, deals)
    await lose_snapshots(home, after=ledger.state.height - 1)
    return {"snapshot_with_1000_open_jobs_cpu_ms": crowded_ms, "worst_start_cpu_s": start_cpu_s(home)}


async def a_month_later(home: Path, jobs: int) -> dict[str, float]:
    """The sequencer checks and removes its history, without its usual rests."""
    async with lone_sequencer(home, HURRIED, MONTH_MS) as ledger:
        began, failed = time.process_time(), asyncio.ensure_future(ledger.node.failed())
        while ledger.records.marks.swept_ms < ledger.state.time_ms + 2 * DAY_MS:
            await asyncio.wait([failed], timeout=0.2)
            if failed.done():
                raise failed.result()
        failed.cancel()
        each_ms = 1000 * (time.process_time() - began) / jobs
        return {"check_and_removal_cpu_ms_per_job": each_ms, "disk_after_a_month_mib": disk_mib(home)}


async def measure(home: Path, jobs: int, at_once: int, replicas: int) -> dict[str, float]:
    create(home, ["sequencer", "node", *PROVIDERS])
    parties, figures = Parties(home, replicas), {"jobs": jobs, "empty_start_cpu_s": start_cpu_s(home)}
    async with lone_sequencer(home, UNCHECKED) as ledger:
        began = time.process_time()
        await parties.post_offers(ledger)
        await grow(ledger, parties, jobs // 10, at_once)
        figures["disk_at_a_tenth_mib"] = disk_mib(home)
        await grow(ledger, parties, jobs, at_once)
        figures |= {"making_cpu_s": time.process_time() - began, "disk_at_the_end_mib": disk_mib(home)}
        figures |= {"snapshots": len([*ledger.records.heights()]), "snapshot_cpu_ms": snapshot_cpu_ms(ledger)}
    figures["start_cpu_s"] = start_cpu_s(home)
    copy = shutil.copytree(home, home.with_name("copy"))
    await lose_snapshots(copy, after=0)
    figures["full_replay_cpu_s"] = start_cpu_s(copy)
    figures["start_to_full_replay"] = figures["start_cpu_s"] / figures["full_replay_cpu_s"]
    shutil.rmtree(copy)
    figures |= await worst_moment(home, parties)
    figures |= await a_month_later(home, parties.settled)
    figures["disk_ratio"] = figures["disk_after_a_month_mib"] / figures["disk_at_a_tenth_mib"]
    return figures | {"pruned_start_cpu_s": start_cpu_s(home)}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--jobs", type=int, default=100_000)
    parser.add_argument("--at-once", type=int, default=50, help="jobs in one block")
    parser.add_argument("--replicas", type=int, default=1, choices=(1, 3, 4))
    given = parser.parse_args()
    gc.set_threshold(50_000, 20, 20)  # as in the process of a node
    (ROOT / "build").mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory(dir=ROOT / "build") as folder:
        machine = facts(Path(folder))
        found = asyncio.run(measure(Path(folder) / "home", given.jobs, given.at_once, given.replicas))
    figures = {name: round(value, 3) for name, value in found.items()} | GOALS
    print(json.dumps({"figures": figures, "machine": machine, "peers": {}}))


if __name__ == "__main__":
    main()
