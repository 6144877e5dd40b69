"""Small batches with the proof `confirm` on production nodes. `bench/scale_confirm.py` measures larger ones."""

from __future__ import annotations

import pytest
from tests.support.long_mode import FRESH
from tests.world.market.confirmed_pool import RING, Trial, run_trial

from quorate.verify.confirmation.state import SEQUENCE_COPIES

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]

WEEKEND_HOURS = 64
"""From Friday at five in the afternoon until Monday at nine."""


def test_a_feeder_that_is_killed_again_and_again_pays_for_two_copies_of_each_run() -> None:
    found = run_trial(Trial("none", jobs=12, seed=FRESH, kills_per_mille=50))
    assert found.kills > 0
    assert (found.finished, found.wrong, found.runs_paid) == (12, 0, 2), found
    assert (found.stray_jobs, found.unused_results) == (0, 0), found


def test_colluders_that_always_lie_are_outvoted_although_the_feeder_is_killed() -> None:
    found = run_trial(Trial("always", jobs=40, seed=FRESH, kills_per_mille=20))
    assert found.finished == 40, found
    assert found.outvoted, found
    assert RING.issuperset(found.outvoted), found
    assert found.wrong <= found.bound, found
    assert (found.dropped, found.stray_jobs) == ({}, 0), found


def test_low_bills_and_false_disputes_remove_no_honest_operator() -> None:
    found = run_trial(Trial("framer", jobs=40, seed=FRESH))
    assert (found.finished, found.dropped) == (40, {}), found
    assert RING.issuperset(found.outvoted), found


def test_a_desktop_that_sleeps_for_a_weekend_is_awaited_and_stays() -> None:
    found = run_trial(Trial("none", jobs=30, sleep_hours=WEEKEND_HOURS))
    assert found.hours > WEEKEND_HOURS, "the sleeper was never drawn to confirm"
    assert (found.finished, found.wrong, found.dropped, found.stop) == (30, 0, {}, ""), found


def test_chains_go_on_from_released_results_although_the_feeder_is_killed() -> None:
    found = run_trial(Trial("none", jobs=2, seed=FRESH, copies=SEQUENCE_COPIES, segments=4, kills_per_mille=20))
    assert (found.finished, found.wrong, found.runs_paid, found.stray_jobs) == (2, 0, SEQUENCE_COPIES, 0), found


def test_an_operator_that_never_starts_first_copies_holds_up_a_chain_only_once() -> None:
    """Each such copy is given up after a day, and a segment takes two hours at most."""
    found = run_trial(Trial("blocker", jobs=1, copies=SEQUENCE_COPIES, segments=16))
    assert (found.finished, found.wrong) == (1, 0), found
    assert 24 < found.hours < 25 * len(RING) + 2 * 16, found
