"""Private jobs of this checkout beside those of the latest release, in one run: one alone, and CPU time in a batch.

Both networks stand at once on the same two cores; only one works at a time. Ten runs of each take turns, and the
medians are compared, so that what the machine does besides touches both alike. `--commit` names another commit.
"""

from __future__ import annotations

import argparse
import json
import statistics
import subprocess
import sysconfig
import tempfile
import time
import venv
from pathlib import Path
from typing import Any

from _machine import facts, use_cores

ROOT = Path(__file__).resolve().parent.parent
OLDER = "c45a923"
RELEASE = "1ac817fe"
"""The latest release. Other benchmarks compare with OLDER, the first one."""
FORMER_DEPENDENCY = "fastapi==0.165.0"
PROGRAM = ROOT / "bench" / "peers" / "private_jobs.py"
CORES = 2
RUNS = 10
ORDER = (0, 1, 1, 0, 1, 0, 0, 1)
"""How the sides take turns within one run. With one turn each, the ratios of the same code differed by up to 0.15."""
REST_S = 0.3
"""A job is not alone while the last batch is still being saved."""
GOAL_RATIO_MAX = 1.05


def unpacked(commit: str, folder: Path) -> Path:
    """The `src` of `commit`, taken out of this repository."""
    archive = subprocess.run(["git", "archive", commit, "src", "examples"], cwd=ROOT, capture_output=True, check=True)
    folder.mkdir()
    subprocess.run(["tar", "-x", "-C", str(folder)], input=archive.stdout, check=True)
    return folder / "src"


def interpreter(source: Path, folder: Path) -> str:
    """A Python with the dependencies of this one that imports `quorate` from `source`. PYTHONPATH would not do: workers
    ignore it."""
    venv.create(folder, symlinks=True)
    (packages,) = folder.glob("lib/python*/site-packages")
    (packages / "quorate.pth").write_text(f"{source}\n{sysconfig.get_path('purelib')}\n")
    python = str(folder / "bin" / "python")
    if (source / "quorate" / "api").is_dir():  # only release 0.1.0 has this folder
        subprocess.run([python, "-m", "pip", "install", "--quiet", FORMER_DEPENDENCY], check=True)
    return python


class Side:
    """The network of one commit, and the client that drives it."""

    def __init__(self, source: Path, home: Path) -> None:
        self._process = subprocess.Popen(
            [interpreter(source, home.with_suffix(".venv")), str(PROGRAM), str(home)],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        )
        self._line()

    def _line(self) -> str:
        assert self._process.stdout is not None
        line = self._process.stdout.readline()
        if not line:
            raise SystemExit(f"a network ended with {self._process.wait()}")
        return line

    def run(self) -> dict[str, float]:
        assert self._process.stdin is not None
        self._process.stdin.write("run\n")
        self._process.stdin.flush()
        found: dict[str, float] = json.loads(self._line())
        return found

    def end(self) -> None:
        assert self._process.stdin is not None
        self._process.stdin.close()
        self._process.wait()


def one_run(sides: list[Side]) -> list[dict[str, float]]:
    """The figures of each side, as means over its turns."""
    turns: list[list[dict[str, float]]] = [[], []]
    for side in ORDER:
        turns[side].append(sides[side].run())
        time.sleep(REST_S)
    return [{name: statistics.mean(turn[name] for turn in own) for name in own[0]} for own in turns]


def compared(now: list[dict[str, float]], before: list[dict[str, float]]) -> dict[str, Any]:
    figures: dict[str, Any] = {}
    for name in ("alone_ms", "cpu_ms"):
        new, old = (statistics.median(run[name] for run in runs) for runs in (now, before))
        figures |= {name: round(new, 2), f"{name}_before": round(old, 2), f"{name}_ratio": round(new / old, 3)}
    return figures | {"ratio_goal_max": GOAL_RATIO_MAX}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--commit", default=RELEASE)
    commit = parser.parse_args().commit
    use_cores(CORES)
    (ROOT / "build").mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory(dir=ROOT / "build", prefix="o", ignore_cleanup_errors=True) as folder:
        place = Path(folder)
        machine = facts(place)
        sides = [Side(ROOT / "src", place / "n"), Side(unpacked(commit, place / "older"), place / "b")]
        try:
            runs = [one_run(sides) for _ in range(RUNS)]
        finally:
            for side in sides:
                side.end()
    figures = compared([new for new, _ in runs], [old for _, old in runs])
    print(json.dumps({"figures": figures, "machine": machine, "peers": {"quorate": commit}}))


if __name__ == "__main__":
    main()
