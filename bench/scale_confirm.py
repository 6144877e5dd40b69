"""What does the default check cost in runs and in time, beside a plain vote on the same work with the same seed?

`tests/world/check/checked_pool.py` has the simulation, and runs the strategies of colluders.
"""

from __future__ import annotations

import sys
from statistics import mean

from _measure import ROOT, Figure, report, require_equal, sized

sys.path.insert(0, str(ROOT))

from tests.world.check.checked_pool import Trial, run_trial

BATCH_JOBS, SINGLE_JOBS = sized(100, 6), sized(20, 2)
BATCH_SEEDS = sized(3)
RUNS_MAX, DESKTOP_RUNS_MAX = 3.1, 4.2
METHOD = (
    f"Simulated production nodes run a batch of {BATCH_JOBS} jobs on the machines of `scale_batches`, and "
    f"{SINGLE_JOBS} jobs one after another. Nobody lies. The peer is a plain vote of three in four on the same work, "
    "with the same absences. A desktop goes away without a word, for up to two days. Batches are means of "
    f"{BATCH_SEEDS} seeds, and single jobs have one. Among desktops, a few long absences decide the time. The "
    f"goals for the runs paid stand for {RUNS_MAX} and {DESKTOP_RUNS_MAX} runs. The engine is pretended. The figures "
    "do not depend on the machine."
)


def measure(trial: Trial) -> tuple[float, float]:
    """Return the mean hours and runs paid."""
    found = [run_trial(trial._replace(seed=1 + seed)) for seed in range(BATCH_SEEDS if trial.is_batch else 1)]
    if not trial.is_vote:
        require_equal({(one.finished, one.wrong) for one in found}, {(trial.jobs, 0)})
    return mean(one.hours for one in found), mean(one.runs_paid for one in found)


def compare(name: str, trial: Trial, time_ratio_max: float, runs_max: float = 0) -> list[Figure]:
    (hours, runs), (vote_hours, vote_runs) = measure(trial), measure(trial._replace(is_vote=True))
    runs_ratio_max = round(runs_max / vote_runs, 3) if runs_max else None
    return [
        Figure(f"{name}: time", "h", hours, "the vote", vote_hours, time_ratio_max),
        Figure(f"{name}: runs paid", "runs", runs, "the vote", vote_runs, runs_ratio_max),
    ]


def main() -> None:
    batch, single = Trial(jobs=BATCH_JOBS), Trial(jobs=SINGLE_JOBS, is_batch=False)
    figures = [
        *compare("A batch, steady", batch, 0.9, RUNS_MAX),
        *compare("A batch among desktops", batch._replace(is_desktops=True), 1.1, DESKTOP_RUNS_MAX),
        *compare("One job, four operators", single._replace(operators=4), 1),
        *compare("One job, twelve operators", single, 1.9),
        *compare("One job, twelve desktops", single._replace(is_desktops=True), 3.1),
    ]
    report(METHOD, figures)


if __name__ == "__main__":
    main()
