"""Scripts in the runtime `python` beside native Python, in turns: a pandas and scikit-learn script as a private job of
three providers, typed at a prompt, and a dense matrix product.

It installs the runtime if it is missing, which takes three minutes more.
"""

from __future__ import annotations

import json
import os
import random
import resource
import statistics
import subprocess
import sys
import time
from importlib.metadata import version
from typing import NamedTuple

from _machine import facts, use_cores
from _network import Network, network

PROVIDERS = 3
PAIRS = 5
WALL_GOAL, CPU_GOAL = 1.5, 0.5
QUORATE = os.path.join(os.path.dirname(sys.executable), "quorate")
SALES = """import pandas as pd
from sklearn.ensemble import RandomForestClassifier
from sklearn.linear_model import LogisticRegression
from sklearn.model_selection import train_test_split
table = pd.read_csv("sales.csv")
regions = table.groupby("region").amount.agg(["count", "sum"]).round(2)
regions.to_csv("by_region.csv")
print(regions.to_csv())
known, new, labels, answers = train_test_split(table[["a", "b", "amount"]].to_numpy(), table.label, random_state=0)
for model in LogisticRegression(), RandomForestClassifier(20, random_state=0):
    print(round(model.fit(known, labels).score(new, answers), 2))
"""
PRODUCT = """import sys, numpy as np
a = np.random.default_rng(0).random((1500, 1500))
print(round((a @ a if sys.argv[1] == "with" else a).sum()))
"""


class Cost(NamedTuple):
    """Seconds. `provider_cpu_s` is that of one provider with its workers."""

    native_wall_s: float
    native_cpu_s: float
    job_wall_s: float
    provider_cpu_s: float


def rows() -> str:
    draw, lines = random.Random(1), ["region,a,b,amount,label"]
    for _ in range(10_000):
        a, b = draw.random(), draw.random()
        lines.append(f"{draw.choice(['north', 'south'])},{a:.6f},{b:.6f},{100 * a + 20 * b:.2f},{int(a + b > 1)}")
    return "\n".join(lines)


def typed(net: Network, *command: str) -> tuple[bytes, float]:
    """Output and seconds of a command. Native libraries get one thread, as a guest has."""
    environment = os.environ | {"QUORATE_HOME": str(net.home), "OMP_NUM_THREADS": "1"}
    (net.home.parent / "by_region.csv").unlink(missing_ok=True)
    began = time.perf_counter()
    done = subprocess.run(command, cwd=net.home.parent, env=environment, stdin=subprocess.DEVNULL, capture_output=True)
    if done.returncode:
        raise SystemExit(done.stderr.decode())
    return done.stdout, time.perf_counter() - began


def children_cpu_s() -> float:
    return sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])


def provider_cpu_s(net: Network) -> float:
    return sum(use.cpu_s + use.workers_cpu_s for name, use in net.use().items() if "provider" in name) / PROVIDERS


def pair(net: Network, *script: str) -> Cost:
    before = children_cpu_s()
    expected, native_s = typed(net, sys.executable, *script)
    native_cpu_s, before = children_cpu_s() - before, provider_cpu_s(net)
    output, job_s = typed(net, QUORATE, "run", "--runtime", "python", *script, "--file", "sales.csv")
    if output != expected:
        raise SystemExit(f"{script[0]} printed {output!r}, and {expected!r} in native Python")
    return Cost(native_s, native_cpu_s, job_s, provider_cpu_s(net) - before)


def median(net: Network, pairs: int, *script: str) -> Cost:
    return Cost(*map(statistics.median, zip(*(pair(net, *script) for _ in range(pairs)), strict=True)))


def main() -> None:
    use_cores(2)
    with network(PROVIDERS) as net:
        for name, text in (("sales.py", SALES), ("sales.csv", rows()), ("product.py", PRODUCT)):
            (net.home.parent / name).write_text(text)
        typed(net, QUORATE, "runtime", "add", "python")
        first, sales = pair(net, "sales.py"), median(net, PAIRS, "sales.py")
        whole, rest = median(net, 3, "product.py", "with"), median(net, 3, "product.py", "without")
        machine = facts(net.home)
    wall, cpu = sales.job_wall_s / sales.native_wall_s, sales.provider_cpu_s / sales.native_cpu_s
    product = Cost(*(more - less for more, less in zip(whole, rest, strict=True)))
    figures = {
        "sales_wall_ratio_to_native": round(wall, 2),
        "sales_wall_ratio_goal_max": WALL_GOAL,
        "sales_provider_cpu_ratio_to_native": round(cpu, 2),
        "sales_provider_cpu_ratio_goal_max": CPU_GOAL,
        "goal_met": wall <= WALL_GOAL and cpu <= CPU_GOAL,
        **{f"sales_{name}": round(seconds, 3) for name, seconds in sales._asdict().items()},
        "sales_first_job_wall_s": round(first.job_wall_s, 3),
        "matrix_product_cpu_ratio_to_native": round(product.provider_cpu_s / product.native_cpu_s, 1),
    }
    peers = {name: version(name) for name in ("numpy", "pandas", "scikit-learn")}
    print(json.dumps({"figures": figures, "machine": machine, "peers": peers}))


if __name__ == "__main__":
    main()
