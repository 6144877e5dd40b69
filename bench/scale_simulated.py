"""What does the same work cost among 10,000 simulated nodes, and among 1,000?

`tests/world/network/growth.py` has the work, and `tests/world/simulation/shared_tables.py` says what the nodes share.
"""

from __future__ import annotations

import gc
import sys

from _measure import ROOT, Figure, report, sized

sys.path.insert(0, str(ROOT))

from tests.world.network.growth import IDLE_S, JOBS, NEWCOMERS, REQUESTERS, Cost, measure_phases

FEW, MANY = sized(1_000, 100), sized(10_000, 200)
METHOD = (
    f"{MANY:,} simulated nodes run the production code on virtual time, 20 to 40 ms apart, without Zenoh. "
    "They keep copies of the ledger and of jobs. "
    f"A tenth of them lie. {REQUESTERS} requesters buy {JOBS} jobs with five votes each, and then "
    f"{NEWCOMERS} providers join at once. CPU time is that of all nodes and the simulator."
)


def measure(nodes: int) -> dict[tuple[str, str], float]:
    """Return each figure by its name and unit."""
    costs = measure_phases(nodes, copies=True)
    gc.collect()

    def divide(name: str, cost: Cost, count: int) -> dict[tuple[str, str], float]:
        return {
            (name, "messages"): cost.messages / count,
            (name, "KiB"): cost.size_bytes / 1024 / count,
            (name, "CPU ms"): 1000 * cost.cpu_s / count,
        }

    return {
        **divide("Start, for each node", costs["start"], nodes),
        **divide("An idle second, for all nodes", costs["idle"], IDLE_S),
        **divide("A job, with the idle nodes beside it", costs["jobs"], JOBS),
        **divide("A newcomer, for each node", costs["joins"], NEWCOMERS * nodes),
    }


def main() -> None:
    few, many = measure(FEW), measure(MANY)
    report(METHOD, [Figure(*key, many[key], f"{FEW:,} nodes", few[key]) for key in many])


if __name__ == "__main__":
    main()
