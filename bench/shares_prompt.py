"""From a CSV file of 10,000 x 10 to the printed answer: `quorate shares` beside ordinary private jobs.

`private` is a compiled module that reads the same file at three replicas. It only folds the bytes, so no ordinary job
with this table is faster. `empty` is such a job without any input. All commands take turns on one network, with their
warm processes. Times are medians of the wall clock, and each answer is compared with numpy's.
Mean and variance send only their one column. Regression and `private` send all ten.
"""

from __future__ import annotations

import argparse
import compileall
import json
import statistics
import sys
import time
from pathlib import Path

import numpy as np
from _machine import facts, use_cores
from _network import ROOT, network
from prompt import Prompt

ROWS, NAMES, WARMING = 10_000, list("abcdefghij"), 3
GUESTS = ROOT / "examples" / "guests"


def written(path: Path) -> dict[str, object]:
    """Writes five columns of integers and five with two places. Returns the right answers."""
    data = np.random.default_rng(1).integers(0, 10_000, (ROWS, len(NAMES))) / np.repeat([1, 100], 5)
    np.savetxt(path, data, fmt=["%d"] * 5 + ["%.2f"] * 5, delimiter=",", header=",".join(NAMES), comments="")
    x, y = np.column_stack([np.ones(ROWS), data[:, :-1]]), data[:, -1]
    return {"mean": y.mean(), "variance": y.var(), "regression": np.linalg.lstsq(x, y)[0]}


def measured(prompt: Prompt, table: Path, runs: int) -> dict[str, float]:
    right, three = written(table), ("--private", "--replication", "3")
    ways = {
        "empty": ("run", str(GUESTS / "answer.wasm"), *three),
        "private": ("run", str(GUESTS / "fold.wasm"), "--input", str(table), *three),
        "mean": ("shares", "mean", str(table), "--column", "j"),
        "variance": ("shares", "variance", str(table), "--column", "j"),
        "regression": ("shares", "regression", str(table), "--target", "j", "--on", ",".join(NAMES[:-1])),
    }
    took: dict[str, list[float]] = {name: [] for name in ways}
    for _ in range(WARMING + runs):
        for name, words in ways.items():
            began = time.perf_counter()
            printed = prompt.quorate(*words)
            took[name].append(1000 * (time.perf_counter() - began))
            if name in right:
                np.testing.assert_allclose(
                    [float(line.split()[-1]) for line in printed.splitlines()], right[name], 1e-5
                )
    medians = {name: statistics.median(times[WARMING:]) for name, times in took.items()}
    ratios = {f"{name}_ratio": round(medians[name] / medians["private"], 2) for name in right}
    first = {"first_mean_ms": round(took["mean"][0])}
    return {f"{name}_ms": round(median) for name, median in medians.items()} | first | ratios


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--runs", type=int, default=15)
    runs = parser.parse_args().runs
    use_cores(2)
    compileall.compile_dir(ROOT / "src", quiet=2)
    with network(3) as net:
        machine, figures = facts(net.home), measured(Prompt(sys.executable, net.home), net.home / "table.csv", runs)
    goals = {f"{name}_goal_max": 2 for name in figures if name.endswith("_ratio")}
    print(json.dumps({"figures": figures | goals, "machine": machine, "peers": {"numpy": np.__version__}}))


if __name__ == "__main__":
    main()
