"""Amounts in credits."""

from __future__ import annotations

import pytest

from quorate.market.amount_formatting import in_credits

pytestmark = pytest.mark.slow


@pytest.mark.parametrize(
    ("micro", "exact", "rough"),
    [
        (0, "0 credits", "0 credits"),
        (1, "0.000001 credits", "0.000001 credits"),
        (499, "0.000499 credits", "0.000499 credits"),
        (3_120, "0.00312 credits", "0.003 credits"),
        (999_500, "0.9995 credits", "1 credit"),
        (-2_500, "-0.0025 credits", "-0.003 credits"),
        (10**9, "1,000 credits", "1,000 credits"),
        (2**63 - 1, "9,223,372,036,854.775807 credits", "9,223,372,036,854.776 credits"),
    ],
)
def test_no_amount_is_lost(micro: int, exact: str, rough: str) -> None:
    assert (in_credits(micro), in_credits(micro, rough=True)) == (exact, rough)
