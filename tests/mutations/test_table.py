"""The table of mutations fits the product and the status page; the runner itself is `python -m tests.mutations`."""

from __future__ import annotations

import pytest
from tests.mutations.__main__ import MUTATIONS, SLOW, Mutation, asked
from tests.support.repository import ROOT

from quorate.cli.status import FeatureState, load_features

pytestmark = pytest.mark.slow

FEATURES = {feature.id.removeprefix("S-"): feature for feature in load_features()}


@pytest.mark.parametrize("mutation", MUTATIONS, ids=lambda mutation: " ".join(mutation.rows))
def test_a_mutation_changes_one_place_for_rows_that_have_evidence(mutation: Mutation) -> None:
    assert (ROOT / mutation.file).read_text().count(mutation.old) == 1, "write the table anew for the changed code"
    for row in mutation.rows:
        assert FEATURES[row].state is not FeatureState.ABSENT
        assert any(mutation.slow or not SLOW.match(test) for test in FEATURES[row].tests)


def test_only_rows_that_can_be_broken_are_taken(capsys: pytest.CaptureFixture[str]) -> None:
    assert asked(["S-D26", "B2", "--all"]) == ({"D26", "B2"}, True)
    assert asked([]) == ({row for mutation in MUTATIONS for row in mutation.rows}, False)
    for arguments, code in ((["--help"], 0), (["S-Z1"], 2), (["--al"], 2)):
        with pytest.raises(SystemExit) as ended:
            asked(arguments)
        assert ended.value.code == code, arguments
    assert "no way to break Z1" in capsys.readouterr().err
