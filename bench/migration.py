"""Processor time and memory of `quorate node migrate` for a home with many jobs, beside `cp -a` of the same home.

Release 0.2.0 makes a hundredth of the jobs: private no-ops at three providers. The others are copies of their rows and
of their files under `client`, with other keys. The sequencer gets such copies too, so that its store has the full size;
this home is never started. The ledger of release 0.1.0 is replayed by its migration, so all its jobs must be real.
"""

from __future__ import annotations

import argparse
import contextlib
import json
import os
import shutil
import sqlite3
import subprocess
import sys
import tempfile
from pathlib import Path

from _machine import facts
from _network import ROOT
from growth import Figures, disk_bytes, running
from older_commit import interpreter, unpacked

FIRST, SECOND = "c45a923", "1ac817fe"
TIMES = 100
GOAL_CPU_S_MAX, GOAL_MIB_MAX = 60, 300
MEASURED = """import json, os, sys
_, status, used = os.wait4(os.posix_spawnp(sys.argv[1], sys.argv[1:], os.environ), 0)
print(json.dumps([status, used.ru_utime + used.ru_stime, used.ru_maxrss / 1024]))"""
"""A small parent, because a child's peak of memory begins at that of its parent."""


def made(commit: str, place: Path, jobs: int) -> Path:
    python, home = interpreter(unpacked(commit, place / "source"), place / "venv"), place / "h"
    os.environ["QUORATE_HOME"] = str(home)
    with running(python, 3):
        subprocess.run([python, ROOT / "bench" / "peers" / "many_jobs.py", str(jobs), "8", "private"], check=True)
    return home


def multiply(home: Path) -> None:
    for path in home.glob("*/store.db"):
        with contextlib.closing(sqlite3.connect(path)) as store:
            store.execute("PRAGMA journal_mode=OFF")
            rows = store.execute("SELECT * FROM rows").fetchall()
            for copy in range(1, TIMES):
                copies = ((kind, bytes([copy]) + key, value) for kind, key, value in rows)
                store.executemany("INSERT OR IGNORE INTO rows VALUES (?, ?, ?)", copies)
                store.commit()
    for path in list(home.glob("client/*/*")):
        for copy in range(1, TIMES):
            shutil.copy(path, path.with_name(f"{copy:08x}{path.name[8:]}"))


def cost(*command: str | Path) -> tuple[float, float]:
    """Seconds of processor time, and the peak of memory in MiB."""
    status, cpu_s, mib = json.loads(
        subprocess.check_output([sys.executable, "-S", "-c", MEASURED, *command]).splitlines()[-1]
    )
    assert status == 0, command
    return round(cpu_s, 2), round(mib)


def measured(home: Path, jobs: int) -> Figures:
    figures: Figures = {"jobs": jobs, "home_mib": disk_bytes(home) >> 20, "files": sum(1 for _ in home.rglob("*"))}
    figures["cp_cpu_s"], figures["cp_mib"] = cost("cp", "-a", home, home.with_name("cp"))
    shutil.rmtree(home.with_name("cp"))
    figures["cpu_s"], figures["mib"] = cost(sys.executable, "-m", "quorate", "--home", home, "node", "migrate")
    assert list(home.glob("copy-of-*"))
    return figures


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--jobs", type=int, default=100_000)
    parser.add_argument("--first-jobs", type=int, default=5_000, help="real jobs of release 0.1.0; 0 leaves it out")
    asked = parser.parse_args()
    (ROOT / "build").mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory(dir=ROOT / "build", prefix="m") as folder:
        machine = facts(Path(folder))
        multiply(home := made(SECOND, Path(folder), asked.jobs // TIMES))
        figures = measured(home, asked.jobs) | {"cpu_s_goal_max": GOAL_CPU_S_MAX, "mib_goal_max": GOAL_MIB_MAX}
    if asked.first_jobs:
        with tempfile.TemporaryDirectory(dir=ROOT / "build", prefix="m") as folder:
            first = measured(made(FIRST, Path(folder), asked.first_jobs), asked.first_jobs)
        figures |= {f"first_{name}": value for name, value in first.items()}
    cp = subprocess.check_output(["cp", "--version"], text=True).splitlines()[0].split()[-1]
    print(json.dumps({"figures": figures, "machine": machine, "peers": {"cp": cp}}))


if __name__ == "__main__":
    main()
