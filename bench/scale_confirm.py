"""What does `--proof confirm` cost in runs and in time, beside a vote on the same work with the same seed?

`tests/world/market/confirmed_pool.py` has the simulation, and runs the other strategies of colluders.
"""

from __future__ import annotations

import sys
from statistics import mean

from _measure import ROOT, Figure, report, require_equal, sized

sys.path.insert(0, str(ROOT))

from tests.world.market.busy_pool import Sweep, run_sweep
from tests.world.market.chain_pool import run_long_work
from tests.world.market.confirmed_pool import SEGMENT_MINUTES, Trial, run_trial

from quorate.verify.confirmation.state import SEQUENCE_COPIES

JOBS = sized(200, 6)
SEGMENTS = sized(24, 2)
SEEDS = range(1, sized(3) + 1)
ATTACK = "rarely"
RUNS_MAX, ATTACKED_RUNS_MAX = 2.2, 3.1
METHOD = (
    f"Simulated production nodes run the batch of `scale_batches` ({JOBS} jobs) with two copies, and one chain of "
    f"{SEGMENTS} segments of {SEGMENT_MINUTES} min with three. The peer is the default vote on the same work without "
    f"liars, with the same absences of desktops. Figures are means of {len(SEEDS)} seeds. Under attack, three of the "
    "twelve operators collude, and lie in a tenth of their first copies. The goals for the runs paid stand for "
    f"{RUNS_MAX} and {ATTACKED_RUNS_MAX} runs. A desktop is away for up to two days at a time. A vote can do without "
    "one member, but a drawn confirmer must be awaited, so the longest absence decides the time among desktops. The "
    "engine is pretended. The figures do not depend on the machine."
)


def compare_batches(name: str, *, is_desktops: bool) -> list[Figure]:
    trials = [Trial("none", JOBS, seed, is_desktops) for seed in SEEDS]
    voted = [run_sweep(Sweep(trial.condition, JOBS, trial.seed, is_batch=True)) for trial in trials]
    plain = [run_trial(trial) for trial in trials]
    attacked = [run_trial(trial._replace(strategy=ATTACK)) for trial in trials]
    require_equal({(found.finished, found.wrong) for found in (*voted, *plain)}, {(JOBS, 0)})
    require_equal({(found.finished, found.wrong <= found.bound) for found in attacked}, {(JOBS, True)})
    voted_runs = mean(found.runs_paid for found in voted)
    figures = []
    for label, batches, most in (("runs paid", plain, RUNS_MAX), ("under attack", attacked, ATTACKED_RUNS_MAX)):
        runs = mean(found.runs_paid for found in batches)
        figures.append(Figure(f"{name}: {label}", "runs", runs, "the vote", voted_runs, round(most / voted_runs, 2)))
    hours, voted_hours = (mean(found.hours for found in side) for side in (plain, voted))
    return [*figures, Figure(f"{name}: the batch", "h", hours, "the vote", voted_hours, 1.1 if is_desktops else 1)]


def compare_chains(name: str, *, is_desktops: bool) -> Figure:
    trials = [Trial("none", 1, seed, is_desktops, SEQUENCE_COPIES, SEGMENTS) for seed in SEEDS]
    confirmed = [run_trial(trial) for trial in trials]
    voted = [run_long_work(trial.chains) for trial in trials]
    require_equal({(found.finished, found.wrong) for found in (*confirmed, *voted)}, {(1, 0)})
    hours, voted_hours = (mean(found.hours for found in side) for side in (confirmed, voted))
    return Figure(f"{name}: the chain", "h", hours, "the vote", voted_hours, at_most=2.2)


def main() -> None:
    figures = []
    for name, is_desktops in (("Steady", False), ("Desktops", True)):
        figures += [*compare_batches(name, is_desktops=is_desktops), compare_chains(name, is_desktops=is_desktops)]
    report(METHOD, figures)


if __name__ == "__main__":
    main()
