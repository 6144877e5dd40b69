"""Scripts in the WebAssembly runtime `python` beside plain Python: pandas with scikit-learn, and a matrix product."""

from __future__ import annotations

import random
import statistics
import sys
from pathlib import Path
from typing import NamedTuple

from _measure import (
    QUORATE,
    Figure,
    children_cpu_s,
    report,
    require_equal,
    run,
    sized,
    versioned,
    workplace,
)
from _network import Network, network

PROVIDERS = 3
PAIRS = sized(3)
MATRIX_ROWS = sized(1_000, 100)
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
PRODUCT = f"""import numpy as np
a = np.random.default_rng(0).random(({MATRIX_ROWS}, {MATRIX_ROWS}))
print(round((a @ a).sum()))
"""


class Cost(NamedTuple):
    """Seconds. `provider_cpu_s` is that of one provider with its workers."""

    plain_wall_s: float
    plain_cpu_s: float
    job_wall_s: float
    provider_cpu_s: float


def rows() -> str:
    draw = random.Random(1)
    lines = ["region,a,b,amount,label"]
    for _ in range(10_000):
        a, b = draw.random(), draw.random()
        lines.append(f"{draw.choice(['north', 'south'])},{a:.6f},{b:.6f},{100 * a + 20 * b:.2f},{int(a + b > 1)}")
    return "\n".join(lines)


def pair(net: Network, script: str) -> Cost:
    before = children_cpu_s()
    expected, plain_s = run(sys.executable, script, OMP_NUM_THREADS="1")  # a guest has one thread too
    plain_cpu_s = children_cpu_s() - before
    Path("by_region.csv").unlink(missing_ok=True)
    before = net.cpu_s("provider")
    output, job_s = run(
        QUORATE, "run", "--runtime", "python", script, "--file", "sales.csv", QUORATE_HOME=str(net.home)
    )
    require_equal(output, expected)
    return Cost(plain_s, plain_cpu_s, job_s, (net.cpu_s("provider") - before) / PROVIDERS)


def medians(net: Network, script: str) -> Cost:
    return Cost(*map(statistics.median, zip(*(pair(net, script) for _ in range(PAIRS)), strict=True)))


def main() -> None:
    run(QUORATE, "runtime", "add", "python")
    with workplace(), network(PROVIDERS) as net:
        for name, text in (("sales.py", SALES), ("sales.csv", rows()), ("product.py", PRODUCT)):
            Path(name).write_text(text)
        pair(net, "sales.py")
        sales = medians(net, "sales.py")
        product = medians(net, "product.py")
    method = (
        f"`quorate run --runtime python`, sealed, at three providers; medians of {PAIRS} alternating runs. The runtime "
        f"starts with its libraries imported. Plain Python imports {versioned('numpy', 'pandas', 'scikit-learn')}."
    )
    peer = "plain Python"
    script = "pandas and scikit-learn over 10,000 rows, prompt to result"
    matrices = f"A script that multiplies matrices of {MATRIX_ROWS:,} rows, CPU time of one provider"
    figures = [
        Figure(script, "s", sales.job_wall_s, peer, sales.plain_wall_s, at_most=1.5),
        Figure("The same, CPU time of one provider", "s", sales.provider_cpu_s, peer, sales.plain_cpu_s, at_most=0.5),
        Figure(matrices, "s", product.provider_cpu_s, peer, product.plain_cpu_s),
    ]
    report(method, figures)


if __name__ == "__main__":
    main()
