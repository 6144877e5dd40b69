"""Colluders that lie only when they will win stay within the counts that a batch's quote gives."""

from __future__ import annotations

import pytest
from tests.support.long_mode import FRESH, LARGE
from tests.world.market.busy_pool import chance_of_at_least
from tests.world.market.patient_pool import Trial, run_trial

pytestmark = [pytest.mark.slow, pytest.mark.timeout(5_400)]

SEEDS = (1, 2, 3, 4, 5) if LARGE else (1 + FRESH % 5,)
JOBS = 200 if LARGE else 60
COLLUDING = {"operator-0", "operator-1", "operator-2"}


@pytest.mark.parametrize("is_desktops", [False, True], ids=["steady", "desktops"])
def test_wrong_results_stay_within_the_quoted_count(is_desktops):
    totals = {}
    for strategy in ("patient", "staller"):
        trials = [run_trial(strategy, Trial(JOBS, seed, is_desktops=is_desktops)) for seed in SEEDS]
        counts = [trial["counts"]["thin_wrong_runs" if is_desktops else "wrong_runs"] for trial in trials]
        wrong = [trial["wrong"] for trial in trials]
        print(strategy, "quoted:", counts, "wrong:", wrong, "finished:", [trial["finished"] for trial in trials])
        assert 0 < min(counts) <= max(counts) < JOBS
        assert min(trial["finished"] for trial in trials) >= 0.9 * JOBS
        assert chance_of_at_least(sum(wrong), len(SEEDS) * JOBS, min(counts) / JOBS) >= 0.01, trials
        totals[strategy] = sum(wrong)
    if LARGE:  # a small sample says too little about the mean
        assert max(counts) <= 3 * max(totals.values()) / len(SEEDS)


def test_operators_that_hold_a_job_for_a_day_are_left_out_of_later_draws():
    trial = run_trial("staller", Trial(jobs=40, seed=SEEDS[0]))
    assert trial["failures"]["TransferTimeout"]
    assert len(trial["holders"]) >= 2
    assert set(trial["holders"]) <= COLLUDING
    assert trial["most_draws"] == 2, "without them, no second job is held"
    assert trial["finished"] == 40
