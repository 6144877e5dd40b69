"""The outline of each released study expands to the same plan, so owners with different releases accept a proposal.

An upgrade gives no table a fresh privacy budget.
"""

from pathlib import Path

import pytest
from tests.releases.frozen.files import RELEASES, list_releases, read_json
from tests.releases.frozen.homes import unpack
from tests.releases.study_outlines import (
    BUDGET_SPECIMEN,
    SPECIMEN,
    digest_plan,
    expand_recorded,
    propose_all,
    record_study,
)

from quorate.client.keys.keyring import Keyring
from quorate.products.shares.client.owners.budgets import open_table_budget
from quorate.products.shares.client.tracing.routines.catalogue import ROUTINES

pytestmark = pytest.mark.slow


def test_each_released_outline_expands_to_its_plan() -> None:
    """To improve a routine, add one with another name."""
    changed = [
        f"{release}: {name}"
        for release in list_releases(SPECIMEN)
        for name, study in read_json(release, SPECIMEN).items()
        if digest_plan(expand_recorded(study)) != study["plan"]
    ]
    assert changed == []


def test_the_next_release_freezes_each_routine() -> None:
    used = set()
    for name, proposed in propose_all().items():
        assert expand_recorded(record_study(proposed)) == proposed.plan, name
        used |= {step.operation for step in proposed.outline.steps}
    assert ROUTINES.keys() - used == set(), "add a study to study_outlines.py"


def test_each_released_budget_keeps_its_limit_and_its_charge(tmp_path: Path) -> None:
    releases = list_releases(BUDGET_SPECIMEN)
    assert releases
    for release in releases:
        (tmp_path / release).mkdir()
        unpack(RELEASES / release / BUDGET_SPECIMEN, tmp_path / release)
        budget = open_table_budget(Keyring(tmp_path / release), lambda _: False, "stays", None)
        assert (budget.limit, budget.spent) == (3, pytest.approx(2, abs=1e-3)), release
