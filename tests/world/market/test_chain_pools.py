"""Runs in segments finish on desktops that come and go. `bench/scale_chains.py` measures how long larger ones take."""

from __future__ import annotations

import pytest
from tests.world.market.chain_pool import LongWork, run_long_work

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]


def test_every_run_in_segments_ends_with_its_plain_result_although_its_providers_go_away():
    work = LongWork(runs=4, hours=3, segment_minutes=30)
    figures = run_long_work(work)
    assert (figures.finished, figures.wrong) == (work.runs, 0), figures
    assert figures.lost_runs > 0, "no provider went away during a run"
    assert figures.jobs <= 1.5 * work.runs * work.segments, figures
