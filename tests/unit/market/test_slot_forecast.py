"""The forecast of a provider's queue, and how the estimates of several providers are combined and worded."""

import pytest

from quorate.market.slot_forecast import (
    FREE,
    STARTS_MAX,
    UNKNOWN,
    Duration,
    ForecastJob,
    estimate_duration,
    estimate_for_draw,
    forecast_starts,
    select_estimate,
)
from quorate.model.market.slot_queue import SlotEstimate
from quorate.model.responses.waits import Wait
from quorate.model.units import DAY_MS, HOUR_MS, MINUTE_MS


def job(key, seconds, *, engine="", is_limit=False):
    """The first letter of the key is the job's user."""
    return ForecastJob(key, key[:1], engine, Duration(1000 * seconds, is_limit))


def after(seconds, *, is_by_limits=False):
    return SlotEstimate(wait_ms=1000 * seconds, is_by_limits=is_by_limits)


def test_a_new_user_gets_the_next_free_slot_and_the_other_queue_moves_back():
    queues = {b"a": [job(b"a3", 60), job(b"a4", 60)], b"b": [job(b"b1", 5)]}
    starts = forecast_starts(2, [job(b"a1", 10), job(b"a2", 30)], queues)
    assert [starts[key] for key in (b"b1", b"a3", b"a4")] == [after(10), after(15), after(30)]


def test_a_job_for_another_engine_does_not_wait():
    assert forecast_starts(1, [job(b"a1", 60, engine="native")], {b"b": [job(b"b1", 5)]})[b"b1"] == FREE


def test_a_start_that_depends_on_a_time_limit_says_so():
    entered = [job(b"a1", 100, is_limit=True), job(b"a2", 10)]
    starts = forecast_starts(2, entered, {b"a": [job(b"a3", 200), job(b"a4", 5), job(b"a5", 5)]})
    assert starts[b"a3"] == after(10)
    assert (starts[b"a4"], starts[b"a5"]) == (after(100, is_by_limits=True), after(105, is_by_limits=True))


def test_the_forecast_of_a_long_queue_is_cut_off():
    queue = [job(b"a%d" % number, 1) for number in range(STARTS_MAX + 1)]
    assert len(forecast_starts(1, [], {b"a": queue})) == STARTS_MAX


@pytest.mark.parametrize(
    ("similar_ms", "elapsed_ms", "expected"),
    [
        ((), 10, Duration(990, True)),
        ((100, 200, 900), 0, Duration(200, False)),
        ((100, 200, 900), 300, Duration(600, False)),
        ((100,), 110, Duration(15, False)),
        ((100,), 125, Duration(875, True)),
    ],
)
def test_a_run_is_compared_only_with_runs_that_it_has_not_outlasted(similar_ms, elapsed_ms, expected):
    assert estimate_duration(similar_ms, elapsed_ms, 1000) == expected


@pytest.mark.parametrize("lie", [FREE, UNKNOWN, after(600_000)])
def test_one_liar_cannot_move_the_estimate_beyond_the_honest_ones(lie):
    estimates = [lie, after(50), after(60), after(70)]
    assert select_estimate(estimates, 3) in (after(60), after(70))
    assert estimate_for_draw(estimates, 3, 4) == select_estimate(estimates, 3)


def test_a_quote_expects_a_wait_only_if_a_typical_draw_has_too_many_busy_providers():
    assert estimate_for_draw([FREE] * 10 + [after(60)] * 2, 3, 4) == FREE
    assert estimate_for_draw([FREE] * 4 + [after(60)] * 8, 3, 4) == after(60)


@pytest.mark.parametrize(
    ("estimate_ms", "is_by_limits", "text"),
    [
        (5_000, False, "less than a minute"),
        (12 * MINUTE_MS, False, "about 12 min"),
        (6 * HOUR_MS, True, "up to 6 h by time limits"),
        (2 * DAY_MS, False, "probably longer than the 24 h after which it gives up"),
        (None, False, "length unknown, gives up after 24 h"),
    ],
)
def test_the_words_for_a_wait(estimate_ms, is_by_limits, text):
    wait = Wait(cause="slot", busy=4, providers=4, limit_ms=DAY_MS, estimate_ms=estimate_ms, is_by_limits=is_by_limits)
    assert wait.length == text
