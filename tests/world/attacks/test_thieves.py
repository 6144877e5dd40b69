"""The table of thieves in docs/security/README.md is true in both directions."""

from __future__ import annotations

import pytest
from tests.world.attacks.thieves import FRIENDS, PAGE, POOL, PROOFS, THIEVES, Thief, outcome, page_with_thieves

from quorate.verify.collusion_odds import panel_odds


@pytest.mark.parametrize("method", PROOFS)
@pytest.mark.parametrize("thief", THIEVES, ids=lambda thief: thief.name)
@pytest.mark.slow
def test_what_comes_of_a_theft(thief: Thief, method: str) -> None:
    found, reached = outcome(thief, method)
    assert found == getattr(thief, method), f"{sum(reached)} of {len(reached)} succeeded"


def test_the_odds_that_are_printed() -> None:
    """Four friends among twelve: 33 panels of 495 are theirs, and in 294 they have too few places to contradict."""
    assert panel_odds(POOL, FRIENDS, 4, 3).wrong_ppb == -(-33 * 10**9 // (33 + 294))
    assert panel_odds(POOL, 2, 4, 3).wrong_ppb == 0
    assert panel_odds(3, 3, 4, 3) == (10**9, 10**9)
    assert panel_odds(POOL, FRIENDS, 1, 1).wrong_ppb == -(-(10**9) // 3)


def test_the_page_shows_the_table() -> None:
    page = PAGE.read_text(encoding="utf-8")
    assert page == page_with_thieves(page), "run: python -m tests.world.attacks.thieves"
    assert page_with_thieves(page.replace("| Redraw |", "| altered |")) == page
