"""The table of adversaries is true in both directions, and docs/security/README.md shows it.

Every run meets each adversary, either under the methods with votes or under STARK. The seed of the run chooses which
half meets which. The large sample has the whole table.
"""

from __future__ import annotations

import pytest
from tests.support.long_mode import FRESH, LARGE
from tests.world.attacks.adversaries import (
    ADVERSARIES,
    BY_VOTES,
    PAGE,
    SEEDS,
    Adversary,
    cases,
    outcome,
    page_with_tables,
)

pytestmark = pytest.mark.slow


def half(adversaries: tuple[Adversary, ...], seed: int) -> tuple[Adversary, ...]:
    return adversaries if LARGE else adversaries[seed % 2 :: 2]


# This test comes first, so that the first cells find its worlds in the cache.
@pytest.mark.parametrize("adversary", half(ADVERSARIES[:2], FRESH), ids=lambda adversary: adversary.name)
def test_a_rerun_catches_exactly_the_claims_it_re_executes(adversary: Adversary) -> None:
    """A lie is accepted if and only if liars alone were asked: one, or two who tell the same lie."""
    seen = set()
    for case in (case for seed in SEEDS for case in cases(adversary, "rerun", seed)):
        verdict = case.state.verdict
        if not case.present() or verdict is None:
            continue
        accepted = adversary.judge(case)
        agreed = verdict.rounds[-1].agreed
        assert accepted == (bool(agreed) and set(agreed) <= set(case.adversaries))
        seen.add(accepted)
        if len(seen) == 2:
            break
    assert seen == {True, False}


@pytest.mark.parametrize("adversary", half(ADVERSARIES, FRESH), ids=lambda adversary: adversary.name)
def test_cell(adversary: Adversary) -> None:
    """Those of one adversary, who meets all but stark in one world. `outcome` is `caught` or `not caught` only if the
    adversary had its chance, so a cell cannot be true in vain."""
    for method in BY_VOTES:
        found, reached = outcome(adversary, method)
        assert found == adversary.cells[method], f"{method}: {sum(reached)} of {len(reached)} goals reached"


@pytest.mark.parametrize("adversary", half(ADVERSARIES, FRESH + 1), ids=lambda adversary: adversary.name)
def test_cell_on_a_busy_pool(adversary: Adversary) -> None:
    """The adversary starts at once, while all honest providers wait for a slot. That must gain it nothing."""
    for method in BY_VOTES:
        found, reached = outcome(adversary, method, is_busy=True)
        assert found == adversary.cells[method], f"{method}: {sum(reached)} of {len(reached)} goals reached"


@pytest.mark.parametrize("adversary", half(ADVERSARIES, FRESH + 1), ids=lambda adversary: adversary.name)
def test_cell_of_stark(adversary: Adversary) -> None:
    found, reached = outcome(adversary, "stark")
    assert found == adversary.cells["stark"], f"{sum(reached)} of {len(reached)} goals reached"


def test_the_page_shows_the_tables() -> None:
    page = PAGE.read_text(encoding="utf-8")
    assert page == page_with_tables(page), "run: python -m tests.world.attacks.adversaries"


@pytest.mark.parametrize("row", ["| Copied vote |", "| 7 of 10 |"])
def test_an_outdated_page_is_noticed(row: str) -> None:
    page = PAGE.read_text(encoding="utf-8")
    assert page.count(row) == 1
    assert page_with_tables(page.replace(row, "| altered |")) == page
