"""`--buy` and its options reach the job, or are refused by their names."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest
from tests.support.job_drafts import draft_of
from tests.world.simulation.guests import PROGRAM

from quorate.cli.options.job_options import JobOptions
from quorate.client.draft import Draft
from quorate.errors import UserError


def drafted(folder: Path, **options: Any) -> Draft:
    (folder / "input").write_bytes(b"abc")
    return draft_of(JobOptions(input=folder / "input", **options), [str(PROGRAM)])


def test_the_terms_reach_the_job_and_its_match_clock_outlasts_the_bidding(tmp_path: Path) -> None:
    draft = drafted(tmp_path, buy="auction", price=900, batch=4, bid_seconds=60)
    assert draft.buy
    assert (draft.buy.way, draft.buy.price_micro, draft.buy.jobs, draft.buy.answer_ms) == ("auction", 900, 4, 60_000)
    assert draft.timeouts.match_ms == 90_000
    assert drafted(tmp_path, buy="now").buy is None


@pytest.mark.parametrize(
    ("options", "field"),
    [
        ({"buy": "negotiate"}, "price"),
        ({"price": 5}, "price"),
        ({"buy": "negotiate", "price": 5, "batch": 2}, "batch"),
        ({"buy": "auction", "batch": 257}, "batch"),
        ({"buy": "auction", "bid_seconds": float("nan")}, "bid-seconds"),
        ({"buy": "auction", "machines": 2}, "machines"),
        ({"buy": "reserved", "until": "25:00"}, "until"),
    ],
)
def test_a_wrong_term_is_refused_by_its_name(tmp_path: Path, options: dict[str, Any], field: str) -> None:
    with pytest.raises(UserError) as refused:
        drafted(tmp_path, **options)
    assert refused.value.field == field
