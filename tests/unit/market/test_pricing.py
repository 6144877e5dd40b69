"""The metered price rule, to the unit."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorate.execute.engine import Execution
from quorate.market.pricing import Usage, attempt_pay, billed_fuel, member_pay, price, price_at_most
from quorate.model.claim import FUEL_PER_CPU_MS
from quorate.model.demands import Proof
from quorate.model.offer import prices_of
from quorate.model.runs.trap import RunStatus
from quorate.privacy.claims import claim
from quorate.verify.methods import method_of

PRICES = prices_of(base=7, mega_fuel=3, attempt=2)


@pytest.mark.parametrize(("fuel", "expected"), [(0, 7), (1, 10), (10**6, 10), (10**6 + 1, 13), (10**9, 3_007)])
def test_every_million_begun_counts(fuel: int, expected: int) -> None:
    assert price(PRICES, fuel) == expected


@given(st.integers(0, 10**12), st.integers(0, 10**12))
def test_no_run_costs_more_than_its_limit(used: int, limit: int) -> None:
    if used <= limit:
        assert price(PRICES, used) <= price_at_most(PRICES, limit)


def test_caps_hold() -> None:
    assert member_pay(PRICES, Usage(10**9), 100) == 100
    assert member_pay(PRICES, Usage(0), 100) == 7
    assert (attempt_pay(PRICES, 1), attempt_pay(PRICES, 9)) == (1, 2)


def test_a_rerun_has_two_places() -> None:
    assert method_of(Proof(method="rerun", replicas=1, threshold=0, one_in=10)).places == 2
    assert method_of(Proof(method="trust", replicas=1, threshold=0, one_in=1)).places == 1
    assert method_of(Proof(method="quorum", replicas=5, threshold=0, one_in=1)).places == 5


def test_processor_time_is_billed_by_the_middle_report_and_splits_no_vote() -> None:
    def billed(*times_ms: int) -> int:
        runs = [Execution(status=RunStatus.SUCCESS, counts_fuel=False, cpu_ms=ms) for ms in times_ms]
        bodies = [claim(run, (bytes(32), bytes(32)), (b"", b"")) for run in runs]
        assert len({body.vote for body in bodies}) == 1
        return billed_fuel(bodies) // FUEL_PER_CPU_MS

    assert billed(100) == 128
    assert billed(10**9, 120, 130) == 256
    assert billed(0, 120, 130) == 128
    assert billed(10**9, 100) == 128
