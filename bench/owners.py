"""The sum of the vectors of 50 owners on shares, beside numpy's sum of the plain vectors.

`sum` is the step of one party that adds 50 x 10^6 shares. A real job cannot have that size: the shares of one operator
may take 64 MiB. `party` is all that one party does at the largest real size, 50 x 160,000: it also reads and checks
the shares, and makes the tags of the result. `job` is that size at real providers, from the owners' keys to the mean.
"""

from __future__ import annotations

import contextlib
import json
import time
from collections.abc import Callable
from pathlib import Path

import numpy as np
from _machine import facts, use_cores
from _network import network

import quorate.shares as qs
from quorate.client.pseudonyms import new_pseudonym
from quorate.errors import OwnersMissing
from quorate.model.mpc_plan import PlanInput
from quorate.mpc import dealer, field, local_parties
from quorate.mpc.plans.owned import sum_plan

OWNERS, LARGE, REAL = 50, 10**6, 160_000
DICE = np.random.default_rng(1)


def best_ms(work: Callable[[], object], runs: int = 7) -> float:
    """Processor time of all threads."""
    times = []
    for _ in range(runs):
        began = time.process_time()
        work()
        times.append(time.process_time() - began)
    return 1000 * min(times)


def of_the_sum() -> dict[str, float]:
    shares = DICE.integers(0, 2**61 - 1, (1, OWNERS, LARGE), np.uint64)
    took = best_ms(lambda: field.total(shares, 1))
    figures = {"sum_ms": took}
    for kind in ("float64", "float32"):
        plain = shares[0].astype(kind)
        figures[f"sum_by_numpy_{kind}"] = took / best_ms(lambda: plain.sum(0))  # noqa: B023
    return figures


def of_a_party(models: np.ndarray) -> dict[str, float]:
    plan, seed = sum_plan(OWNERS, PlanInput((1, REAL), -(10**6), 10**6)), DICE.bytes(32)
    given = [array for model in models for array in (np.rint(model * 10**6).astype(np.int64)[None], np.ones(1, int))]
    parts, pairs = dealer.deal(plan, given, seed), {pair: DICE.bytes(32) for pair in ((1, 2), (1, 3), (2, 3))}
    took = best_ms(lambda: local_parties.run_three(plan, parts, pairs), 2) / 3
    return {"party_ms": took, "party_by_numpy_float64": took / best_ms(lambda: models.sum(0))}


def of_a_job(models: np.ndarray, home: Path) -> dict[str, float]:
    folder, users = home / "average", {f"o{at}": new_pseudonym(f"o{at}", home).user for at in range(OWNERS)}
    name = qs.propose_average(folder, list(users), REAL, range=(-1, 1), home=home).id
    for user, model in zip(users.values(), models, strict=True):
        qs.join(folder, model, agree=name, wait_s=0, home=home, user=user)
    with contextlib.suppress(OwnersMissing):
        qs.gather(folder, wait_s=0, home=home)
    for user in users.values():
        qs.join(folder, agree=name, home=home, user=user)
    began = time.perf_counter()
    if abs(qs.gather(folder, home=home).value - models.mean(0)).max() > 1e-6:
        raise SystemExit("the mean is wrong")
    return {"job_s": time.perf_counter() - began}


def main() -> None:
    use_cores(2)
    models = DICE.uniform(-1, 1, (OWNERS, REAL))
    figures = of_the_sum() | of_a_party(models)
    with network(3) as started:
        figures |= of_a_job(models, started.home)
        machine = facts(started.home)
    rounded = {name: round(value, 2) for name, value in figures.items()}
    print(
        json.dumps(
            {
                "figures": rounded | {"sum_by_numpy_float64_goal_max": 2},
                "machine": machine,
                "peers": {"numpy": np.__version__},
            }
        )
    )


if __name__ == "__main__":
    main()
