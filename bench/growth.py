"""Start and disk of a provider and of a requester's node after many jobs, beside an older commit.

A tenth of the jobs is real: no-ops that give back their input, in batches of 500, on a network of processes. Then the
network stops and its folders are measured. The other nine tenths are copies: each row that the real jobs left is saved
nine more times under other keys. A copy is never compressed together with its original. The ledger gets no copies.

The real processes then start on these folders. At last each of the two nodes runs with a clock that leaps 31 days
ahead, until it has swept. The older commit removes nothing, so it gets no month.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import json
import os
import sqlite3
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path
from unittest.mock import patch

from _machine import facts
from _network import ROOT, descendants, processor_s
from older_commit import OLDER, interpreter, unpacked

from quorate.adapters.clock import SystemClock
from quorate.model.units import DAY_MS, Millis
from quorate.node import wiring
from quorate.node.config import load_config
from quorate.node.retention.expiry_index import CalendarPage
from quorate.node.rows import pack, unpack

TIMES = 10
MONTH_MS = 31 * DAY_MS
FOLDERS = {"node": "node", "provider": "provider-1"}
INPUT_BYTES_MAX = 30_000
"""Larger blobs are files, which this script does not copy."""

Figures = dict[str, float]


@contextlib.contextmanager
def running(python: str, providers: int) -> Iterator[dict[str, int]]:
    """The network under QUORATE_HOME, and the ids of its processes by name."""
    localnet = [python, "-m", "quorate", "localnet"]
    try:
        said = subprocess.check_output([*localnet, "up", "--nodes", str(providers), "--json"])
        yield {process["name"]: process["pid"] for process in json.loads(said)["processes"]}
    finally:
        subprocess.run([*localnet, "down"], check=False, stdout=subprocess.DEVNULL)


def disk_bytes(folder: Path) -> int:
    return sum(512 * path.lstat().st_blocks for path in folder.rglob("*"))


def other(key: bytes, copy: int) -> bytes:
    return bytes([key[0] ^ 16 * copy]) + key[1:]


def copied(kind: str, key: bytes, value: bytes, copy: int) -> tuple[str, bytes, bytes]:
    """A row under another key. A page of the calendar names the copies, and follows the pages of earlier copies."""
    if kind != "calendar":
        return kind, other(key, copy), value
    page = unpack(value, CalendarPage)
    own, shared = ([(of, other(name, copy)) for of, name in things] for things in (page.own, page.shared))
    return kind, key[:6] + bytes([copy]) + key[7:], pack(CalendarPage(own, shared))


def multiply(folder: Path) -> None:
    with contextlib.closing(sqlite3.connect(folder / "store.db")) as store:
        store.executescript("PRAGMA journal_mode=OFF; PRAGMA cache_size=-100000")
        rows = store.execute("SELECT * FROM rows WHERE kind NOT LIKE '%offer' ORDER BY rowid").fetchall()
        for copy in range(1, TIMES):
            store.executemany("INSERT INTO rows VALUES (?, ?, ?)", (copied(*row, copy) for row in rows))
            store.commit()


class LeapingClock(SystemClock):
    ahead_ms = 0

    def now_ms(self) -> Millis:
        return Millis(super().now_ms() + self.ahead_ms)

    def monotonic_ms(self) -> Millis:
        return Millis(super().monotonic_ms() + self.ahead_ms)


async def _a_month(folder: Path) -> float:
    clock = LeapingClock()
    with patch.object(wiring, "SystemClock", lambda: clock):
        node = wiring.build(load_config(folder / "config.json"))
    await node.start()
    await asyncio.sleep(0.5)
    began_s, clock.ahead_ms = time.process_time(), MONTH_MS
    failed = asyncio.ensure_future(node.failed())
    await asyncio.sleep(1)
    while node.sweeper.is_sweeping and not failed.done():
        await asyncio.sleep(0.1)
    await node.close()
    if failed.done():
        raise failed.result()
    return time.process_time() - began_s


def a_month(folder: Path) -> float:
    """Lets a month pass for one node. Returns the processor time of its sweep."""
    return asyncio.run(_a_month(folder))


def grown(python: str, home: Path, asked: argparse.Namespace) -> Figures:
    """Makes the jobs with one commit, and measures the disk after the real ones and the start after all."""
    os.environ["QUORATE_HOME"] = str(home)
    real, providers, figures = asked.jobs // TIMES, 3 if asked.level == "private" else 1, Figures()
    with running(python, providers):
        program = ROOT / "bench" / "peers" / "many_jobs.py"
        subprocess.run([python, program, str(real), str(asked.input_bytes), asked.level], check=True)
        time.sleep(1)  # providers hear of the last settlements
    for role, name in FOLDERS.items():
        figures[f"{role}_fresh_bytes_per_job"] = disk_bytes(home / name) // real
        multiply(home / name)
    with running(python, providers) as pids:
        for role, name in FOLDERS.items():
            figures[f"{role}_start_cpu_s"] = round(sum(map(processor_s, (pids[name], *descendants(pids[name])))), 2)
    return figures


def aged(home: Path, jobs: int, fresh: Figures) -> Figures:
    with ProcessPoolExecutor(len(FOLDERS)) as pool:
        spent = list(pool.map(a_month, (home / name for name in FOLDERS.values())))
    figures = Figures()
    for (role, name), spent_s in zip(FOLDERS.items(), spent, strict=True):
        left = disk_bytes(home / name) // jobs
        figures |= {
            f"{role}_month_bytes_per_job": left,
            f"{role}_disk_ratio": round(TIMES * left / fresh[f"{role}_fresh_bytes_per_job"], 2),
            f"{role}_disk_ratio_goal_max": 2,
            f"{role}_start_cpu_s_goal_max": 2,
            f"{role}_sweep_cpu_ms_per_job": round(1000 * spent_s / jobs, 3),
        }
    return figures


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--jobs", type=int, default=100_000)
    parser.add_argument("--input-bytes", type=int, default=8)
    parser.add_argument("--level", choices=("public", "private"), default="public", help="one provider, or three")
    parser.add_argument("--commit", default=OLDER, help="empty: no older commit")
    asked = parser.parse_args()
    if asked.input_bytes > INPUT_BYTES_MAX:
        parser.error(f"--input-bytes: at most {INPUT_BYTES_MAX}")
    (ROOT / "build").mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory(dir=ROOT / "build", prefix="g", ignore_cleanup_errors=True) as folder:
        place = Path(folder)
        machine = facts(place)
        figures = {"jobs": asked.jobs} | grown(sys.executable, place / "n", asked)
        figures |= aged(place / "n", asked.jobs, figures)
        if asked.commit:
            python = interpreter(unpacked(asked.commit, place / "older"), place / "venv")
            figures |= {f"older_{name}": value for name, value in grown(python, place / "b", asked).items()}
    print(json.dumps({"figures": figures, "machine": machine, "peers": {"quorate": asked.commit}}))


if __name__ == "__main__":
    main()
