"""Three colluders of twelve against the node's check, on the machines of `tests/world/market/busy_pool.py`."""

from __future__ import annotations

import pytest
from tests.support.long_mode import LARGE
from tests.world.check.checked_pool import RING, STRATEGIES, Trial, run_trial

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1_200)]

JOBS = 15
SEEDS = (1, 2, 3, 4, 5) if LARGE else (1,)
SETTINGS = {"steady batch": Trial(jobs=JOBS)}
if LARGE:
    SETTINGS |= {
        "steady singles": Trial(jobs=JOBS, is_batch=False),
        "desktop batch": Trial(jobs=JOBS, is_desktops=True),
        "desktop singles": Trial(jobs=JOBS, is_desktops=True, is_batch=False),
    }
STALLERS = ("stall", "hold")


@pytest.mark.parametrize("setting", SETTINGS)
@pytest.mark.parametrize("strategy", [name for name in STRATEGIES if name != "none"])
def test_all_jobs_finish_within_the_odds_and_only_colluders_are_distrusted(strategy, setting):
    """At these odds, at most one user in 25 gets a wrong result, so a single one is no fault."""
    found = [run_trial(SETTINGS[setting]._replace(strategy=strategy, seed=seed)) for seed in SEEDS]
    assert all(one.finished == JOBS and one.bound < 0.05 for one in found), found
    assert sum(one.wrong for one in found) <= (2 if LARGE else 1), found
    assert not any(one.paid_lies for one in found), found
    # A lie that wins is confirmed by colluders alone, so it outvotes no honest operator.
    assert all(RING.issuperset(one.distrusted) for one in found), found


def test_each_operator_that_lies_whenever_it_leads_is_caught():
    found = run_trial(Trial("always", JOBS))
    assert found.lies >= len(RING)
    assert set(found.distrusted) == RING


@pytest.mark.parametrize("strategy", STALLERS)
def test_operators_that_never_start_do_not_triple_the_time_of_a_batch(strategy):
    honest, stalled = (run_trial(Trial(name, JOBS)) for name in ("none", strategy))
    assert honest.runs_paid == 3
    assert stalled.hours < 3 * honest.hours, (honest, stalled)
