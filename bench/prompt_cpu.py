"""The processor time of the prompt for a whole `quorate run sales.py --file sales.csv`: sealed, on four providers.

`warm` is the usual case: the process that the user starts, and the fork of the warm process. `cold` is a command
without a warm process. The nodes are not counted. Times are medians. It adds the runtime python-small if that is
missing.
"""

from __future__ import annotations

import compileall
import contextlib
import json
import os
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from _machine import facts

from quorate.node.deployment.processes import warm_processes

ROOT = Path(__file__).resolve().parent.parent
RUN = ("run", "sales.py", "--file", "sales.csv", "--runtime", "python-small")
RUNS, LOOK_S = 9, 0.002
GOAL_MS = 500


def forks_cpu_s(parents: set[int], after: int) -> float:
    """Nobody waits for a fork, so its time is read while it lives. It is younger than the process `after`."""
    ticks = 0
    for pid in (name for name in os.listdir("/proc") if name.isdecimal() and int(name) > after):
        with contextlib.suppress(OSError):
            fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
            ticks += int(fields[11]) + int(fields[12]) if int(fields[1]) in parents else 0
    return ticks / os.sysconf("SC_CLK_TCK")


def cpu_ms(place: Path, *words: str, warm_s: str = "") -> float:
    env = os.environ | {"QUORATE_HOME": str(place / "q"), "QUORATE_WARM_SECONDS": warm_s}
    parents, fork_s = {process.pid for process in warm_processes(place / "q")}, 0.0
    with (place / "log").open("w") as log:
        command = [sys.executable, "-m", "quorate", *words]
        front = subprocess.Popen(command, cwd=place, env=env, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
    while not (ended := os.wait4(front.pid, os.WNOHANG))[0]:
        fork_s = max(fork_s, forks_cpu_s(parents, front.pid)) if parents else 0
        time.sleep(LOOK_S)
    _, front.returncode, usage = ended
    if front.returncode:
        raise SystemExit((place / "log").read_text())
    return 1000 * (usage.ru_utime + usage.ru_stime + fork_s)


def main() -> None:
    compileall.compile_dir(ROOT / "src", quiet=2)
    (ROOT / "build").mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory(dir=ROOT / "build", prefix="p", ignore_cleanup_errors=True) as folder:
        place = Path(shutil.copytree(ROOT / "examples" / "sales", folder, dirs_exist_ok=True))
        machine = facts(place)
        try:
            cpu_ms(place, "runtime", "add", "python-small")
            cpu_ms(place, "localnet", "up")
            cold = statistics.median(cpu_ms(place, *RUN, warm_s="0") for _ in range(RUNS))
            cpu_ms(place, *RUN)
            warm = statistics.median(cpu_ms(place, *RUN) for _ in range(RUNS))
        finally:
            cpu_ms(place, "localnet", "down", "--purge")
    figures = {"warm_cpu_ms": round(warm), "cold_cpu_ms": round(cold), "cpu_ms_goal_max": GOAL_MS}
    print(json.dumps({"figures": figures, "machine": machine, "peers": {}}))


if __name__ == "__main__":
    main()
