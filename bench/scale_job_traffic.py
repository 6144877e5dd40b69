"""How many bytes and one-way delays does a sealed job take, with copies of the ledger and of jobs?"""

from __future__ import annotations

import sys

from _measure import ROOT, Figure, report, sized

sys.path.insert(0, str(ROOT))

from tests.world.network.job_traffic import DRAWS, count_delays, measure_kib

FEW = sized(20, 5)
MANY = sized(60, 8)
JOBS = sized(30, 3)
METHOD = (
    "Simulated nodes run sealed jobs with three votes, real signatures, and copies of the ledger and of jobs. Bytes "
    "are those of all envelopes between nodes, for the first jobs of a network whose providers are strangers to each "
    f"other. A batch is the mean of {DRAWS} draws. The counts do not depend on the machine."
)


def main() -> None:
    alone = [measure_kib(nodes, 1, 1) for nodes in (FEW, MANY)]
    batch = [measure_kib(nodes, JOBS, sized(DRAWS)) for nodes in (FEW, MANY)]
    figures = [Figure(f"One of {JOBS} jobs among {FEW} nodes", "KiB", batch[0], "the aim", 220, at_most=1)]
    for name, (few, many) in ((f"One of {JOBS} jobs", batch), ("A job alone", alone)):
        figures.append(Figure(f"{name} among {MANY} nodes", "KiB", many, f"{FEW} nodes", few, at_most=1.2))
    for name, strangers in (("peers", False), ("strangers", True)):
        result, payment = count_delays(strangers=strangers)
        figures.append(Figure(f"Until the result, among {name}", "delays", result, "the aim", 9, at_most=1))
        figures.append(Figure(f"Until the payment, among {name}", "delays", payment, "the aim", 11, at_most=1))
    report(METHOD, figures)


if __name__ == "__main__":
    main()
