"""`quorate compute run` of this checkout beside that of an older commit: one at a prompt, and many from eight shells.

Both networks stand at once on the same two cores, and the sides take turns. Both have their bytecode compiled, as after
an installation. `cold` is this checkout without a warm process. `first` is the command that has to start one, and each
crowd has to start one too. Times are medians of the wall clock.
"""

from __future__ import annotations

import argparse
import compileall
import contextlib
import json
import os
import signal
import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

from _machine import facts, use_cores
from older_commit import CORES, OLDER, ROOT, interpreter, unpacked

from quorate.node.deployment.processes import warm_processes

SHELLS = 8
GOALS = {"alone_ratio_goal_max": 0.5, "crowd_ratio_goal_max": 0.3}
RUN = ("compute", "run", "--wasm", str(ROOT / "examples" / "guests" / "answer.wasm"))
ANSWER = (42).to_bytes(4, "little")
JOBS = {"public": (*RUN, "--proof", "trust"), "private": (*RUN, "--private", "--replication", "3")}


class Prompt(NamedTuple):
    """The command line of one commit, with its network."""

    python: str
    home: Path
    warm_s: str = ""
    public: tuple[str, ...] = ()
    """How this commit asks for a public job."""

    def quorate(self, *words: str) -> bytes:
        env = {**os.environ, "QUORATE_HOME": str(self.home), "QUORATE_WARM_SECONDS": self.warm_s}
        command = [self.python, "-m", "quorate", *words]
        done = subprocess.run(command, env=env, stdin=subprocess.DEVNULL, capture_output=True, check=False)
        if done.returncode:
            raise SystemExit(done.stderr.decode())
        return done.stdout

    def took_ms(self, job: tuple[str, ...], count: int = 1) -> float:
        job = job if "--private" in job else (*job, *self.public)
        began = time.perf_counter()
        with ThreadPoolExecutor(SHELLS) as shells:
            assert set(shells.map(lambda _: self.quorate(*job), range(count))) == {ANSWER}
        return 1000 * (time.perf_counter() - began)

    def cooled(self) -> Prompt:
        for process in warm_processes(self.home):
            os.kill(process.pid, signal.SIGTERM)
        while warm_processes(self.home):
            time.sleep(0.01)
        return self


@contextlib.contextmanager
def standing(source: Path, home: Path) -> Iterator[Prompt]:
    compileall.compile_dir(source, quiet=2)
    prompt = Prompt(interpreter(source, home.with_suffix(".venv")), home)
    if b"--public" in prompt.quorate(*RUN, "--help"):
        prompt = prompt._replace(public=("--public",))
    try:
        prompt.quorate("localnet", "up", "--nodes", "3")
        for job in JOBS.values():
            prompt.took_ms(job)
        yield prompt
    finally:
        prompt.quorate("localnet", "down", "--purge")


def in_turns(name: str, runs: int, ways: dict[str, Callable[[], float]]) -> dict[str, float]:
    """The median of each way, and its ratio to that of the way `_before`."""
    took = [{way: measure() for way, measure in ways.items()} for _ in range(runs)]
    medians = {way: statistics.median(run[way] for run in took) for way in ways}
    ratios = {f"{name}{way}_ratio": round(medians[way] / medians["_before"], 3) for way in ways if way != "_before"}
    return {f"{name}{way}_ms": round(median) for way, median in medians.items()} | ratios


def measured(kind: str, new: Prompt, old: Prompt, size: argparse.Namespace) -> dict[str, float]:
    job = JOBS[kind]
    alone = {
        "_before": lambda: old.took_ms(job),
        "_first": lambda: new.cooled().took_ms(job),
        "_cold": lambda: new._replace(warm_s="0").took_ms(job),
        "": lambda: new.took_ms(job),
    }
    crowd = {"_before": lambda: old.took_ms(job, size.jobs), "": lambda: new.cooled().took_ms(job, size.jobs)}
    return in_turns(f"{kind}_alone", size.runs, alone) | in_turns(f"{kind}_crowd", size.crowds, crowd)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--commit", default=OLDER)
    parser.add_argument("--runs", type=int, default=10, help="commands alone, of each side and kind")
    parser.add_argument("--jobs", type=int, default=100, help="commands in a crowd")
    parser.add_argument("--crowds", type=int, default=2, help="crowds of each side and kind")
    size = parser.parse_args()
    use_cores(CORES)
    (ROOT / "build").mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory(dir=ROOT / "build", prefix="p", ignore_cleanup_errors=True) as folder:
        place = Path(folder)
        machine, older = facts(place), unpacked(size.commit, place / "older")
        with standing(ROOT / "src", place / "n") as new, standing(older, place / "b") as old:
            figures = measured("public", new, old, size) | measured("private", new, old, size)
    figures |= {"crowd_jobs": size.jobs, **GOALS}
    print(json.dumps({"figures": figures, "machine": machine, "peers": {"quorate": size.commit}}))


if __name__ == "__main__":
    main()
