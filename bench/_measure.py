"""What all benchmarks share: the figure, the report, alternating runs, and a folder to work in."""

from __future__ import annotations

import contextlib
import json
import os
import resource
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator
from importlib.metadata import version
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parent.parent
BUILD = ROOT / "build"
QUORATE = Path(sys.executable).with_name("quorate")
REST_S = 0.3
"""A job is not alone while the one before it is still being saved."""


class Figure(NamedTuple):
    """One row of RESULTS.md. A goal is a bound on the ratio `ours / theirs`."""

    name: str
    unit: str
    ours: float
    peer: str
    theirs: float
    at_most: float | None = None
    at_least: float | None = None


def report(method: str, figures: Iterable[Figure]) -> None:
    """Prints the line that `scripts/bench.py` reads."""
    print(json.dumps({"method": method, "figures": [figure._asdict() for figure in figures]}))


def sized(full: int, tiny: int = 1) -> int:
    """A size or a count of runs. With `--tiny`, a benchmark only shows that it works."""
    return tiny if "--tiny" in sys.argv else full


def read_megabytes(full: int, tiny: int) -> int:
    """Return the size that `--megabytes N` gives, or else the default."""
    if "--megabytes" in sys.argv:
        return int(sys.argv[sys.argv.index("--megabytes") + 1])
    return sized(full, tiny)


def versioned(*packages: str) -> str:
    return ", ".join(f"{package} {version(package)}" for package in packages)


def alternating(runs: int, *sides: Callable[[], float], warm_ups: int = 1) -> list[float]:
    """The median of each side. The order is reversed after each run, so that a drift of the machine hits all alike."""
    samples: list[list[float]] = [[] for _ in sides]
    order = list(zip(sides, samples, strict=True))
    for _ in range(warm_ups + runs):
        for side, own in order:
            own.append(side())
        order.reverse()
    return [statistics.median(own[warm_ups:]) for own in samples]


def seconds_of(work: Callable[[], object]) -> float:
    began = time.perf_counter()
    work()
    return time.perf_counter() - began


def machine_cpu_s(work: Callable[[], object]) -> float:
    """The CPU time of the whole machine during the work, which includes that of a jail."""

    def read() -> float:
        user, nice, system = map(int, Path("/proc/stat").read_text().split()[1:4])
        return (user + nice + system) / os.sysconf("SC_CLK_TCK")

    before = read()
    work()
    return read() - before


def children_cpu_s() -> float:
    return sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])


def run(*command: str | Path, **variables: str) -> tuple[bytes, float]:
    """Output and seconds of a command. If it fails, the benchmark ends."""
    began = time.perf_counter()
    done = subprocess.run(command, env=os.environ | variables, stdin=subprocess.DEVNULL, capture_output=True)
    if done.returncode:
        raise SystemExit(f"{command}:\n{done.stderr.decode()}")
    return done.stdout, time.perf_counter() - began


def require_equal(ours: object, theirs: object) -> None:
    if ours != theirs:
        raise SystemExit(f"the two sides disagree: {ours!r:.200} and {theirs!r:.200}")


@contextlib.contextmanager
def workplace() -> Iterator[Path]:
    """A new working folder. It lies in the checkout, because /tmp may be memory, where a sync costs nothing."""
    BUILD.mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory(dir=BUILD, prefix="b", ignore_cleanup_errors=True) as folder:
        os.environ["XDG_RUNTIME_DIR"] = folder  # the warm process ends with this folder
        os.environ["QUORATE_GATEWAY_PORT"] = "0"
        # Or the `requires-python` of the checkout would choose the runtime.
        Path(folder, "pyproject.toml").write_text('[project]\nname = "bench"\nrequires-python = ">=3.11"\n')
        with contextlib.chdir(folder):
            yield Path(folder)
