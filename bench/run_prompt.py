"""A warm `quorate run` of a small script beside that of the latest release and beside plain Python, in a small folder
and in one of 100,000 files. And `run --here` of an empty script beside the same job on the local network.

Both networks have four providers, and stand at once on the same two cores. The sides take turns. Times are medians of
the wall clock. `here_cold` has no warm process, and so no kept worker. It needs an installed runtime.
"""

from __future__ import annotations

import argparse
import compileall
import contextlib
import json
import os
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

from _machine import facts, use_cores
from older_commit import CORES, RELEASE, REST_S, ROOT, interpreter, unpacked

SCRIPT = """import csv

with open("sales.csv") as file:
    print(sum(int(row["cents"]) for row in csv.DictReader(file)))
"""
SMALL = ("total.py", "--file", "sales.csv")
WARM_UPS = 3
GOALS = {"small_ratio_goal_max": 1.1, "crowded_ratio_goal_max": 1.1, "here_ratio_goal_max": 1.0}
Way = Callable[[], float]


def took_ms(command: list[str], folder: Path, output: bytes | None = None, **variables: str) -> float:
    time.sleep(REST_S)
    began = time.perf_counter()
    done = subprocess.run(
        command, cwd=folder, env=os.environ | variables, stdin=subprocess.DEVNULL, capture_output=True, check=False
    )
    ended = time.perf_counter()
    if done.returncode or output not in (None, done.stdout):
        raise SystemExit(f"{command}: {done.stdout!r} {done.stderr.decode()}")
    return 1000 * (ended - began)


@contextlib.contextmanager
def standing(source: Path, home: Path) -> Iterator[list[str]]:
    """The command `quorate` of this code, while its network is up."""
    compileall.compile_dir(source, quiet=2)
    quorate = ["env", f"QUORATE_HOME={home}", interpreter(source, home.with_suffix(".venv")), "-P", "-m", "quorate"]
    try:
        took_ms([*quorate, "localnet", "up"], home.parent)
        yield quorate
    finally:
        took_ms([*quorate, "localnet", "down", "--purge"], home.parent)


def project(folder: Path, others: int) -> Path:
    """Half of the other files lie beside the script, and half in folders of a hundred."""
    folder.mkdir()
    (folder / "total.py").write_text(SCRIPT)
    (folder / "sales.csv").write_text("cents\n40\n2\n")
    (folder / "empty.py").touch()
    # Or the `requires-python` of this checkout would give the two sides different runtimes.
    (folder / "pyproject.toml").write_text('[project]\nname = "sales"\nrequires-python = ">=3.11"\n')
    for number in range(others):
        parent = folder / f"part-{number // 200}" if number % 2 else folder
        parent.mkdir(exist_ok=True)
        (parent / f"{number}.csv").touch()
    return folder


def in_turns(name: str, runs: int, ways: dict[str, Way]) -> dict[str, float]:
    """The median of each way, and the ratio of the first to the second."""
    took: dict[str, list[float]] = {way: [] for way in ways}
    for run in range(WARM_UPS + runs):
        for way in reversed(ways) if run % 2 else ways:
            took[way].append(ways[way]())
    medians = {way: statistics.median(times[WARM_UPS:]) for way, times in took.items()}
    first, second, *_ = medians.values()
    figures = {f"{name}{way}_ms": round(median) for way, median in medians.items()}
    return figures | {f"{name}_ratio": round(first / second, 3)}


def measured(new: list[str], old: list[str], place: Path, size: argparse.Namespace) -> dict[str, float]:
    figures: dict[str, float] = {}
    for name, others in (("small", 0), ("crowded", size.files)):
        folder = project(place / name, others)
        commands = {"": [*new, "run", *SMALL], "_before": [*old, "run", *SMALL], "_python": [sys.executable, SMALL[0]]}
        ways: dict[str, Way] = {way: partial(took_ms, command, folder, b"42\n") for way, command in commands.items()}
        figures |= in_turns(name, size.runs, ways)
    here = partial(took_ms, [*new, "run", "--here", "empty.py"], place / "small", b"")
    network = partial(took_ms, [*new, "run", "empty.py"], place / "small", b"")
    python = partial(took_ms, [sys.executable, "empty.py"], place / "small", b"")
    ways = {"": here, "_network": network, "_cold": partial(here, QUORATE_WARM_SECONDS="0"), "_python": python}
    return figures | in_turns("here", size.runs, ways)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--commit", default=RELEASE)
    parser.add_argument("--runs", type=int, default=20, help="commands of each side and kind")
    parser.add_argument("--files", type=int, default=100_000, help="files in the crowded folder")
    size = parser.parse_args()
    use_cores(CORES)
    (ROOT / "build").mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory(dir=ROOT / "build", prefix="r", ignore_cleanup_errors=True) as folder:
        place = Path(folder)
        os.environ |= {"XDG_RUNTIME_DIR": folder, "QUORATE_GATEWAY_PORT": "0"}  # the warm process ends with the folder
        machine, older = facts(place), unpacked(size.commit, place / "older")
        with standing(ROOT / "src", place / "n") as new, standing(older, place / "b") as old:
            figures = measured(new, old, place, size) | {"crowded_files": size.files, **GOALS}
    print(json.dumps({"figures": figures, "machine": machine, "peers": {"quorate": size.commit}}))


if __name__ == "__main__":
    main()
