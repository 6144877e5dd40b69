"""An allowance comes back with time, after its debt."""

import pytest

from quorate.errors import QuotaReached
from quorate.execute.limits.allowance import Allowance, Cap
from quorate.model.units import HOUR_MS, MINUTE_MS


def test_idle_time_saves_up_nothing_and_the_named_wait_is_enough() -> None:
    now = [0]
    allowance = Allowance(Cap("compiling", most=100, hourly=60), lambda: now[0])
    now[0] += 1_000 * HOUR_MS
    allowance.spend(130)
    with pytest.raises(QuotaReached, match="try in 31 min"):
        allowance.require()
    now[0] += 29 * MINUTE_MS
    assert allowance.is_used_up
    now[0] += 2 * MINUTE_MS
    assert not allowance.is_used_up
