"""The table of mutations fits the product and tests/features.toml, and its runner reports what it should."""

from __future__ import annotations

from pathlib import Path

import pytest
from tests.mutations import __main__ as runner
from tests.mutations.__main__ import MEAN_CPU_S_MAX, MUTATIONS, USUAL_CPU_S, Copy, Mutation, chosen, count_faults, draw
from tests.support.feature_table import load_rows
from tests.support.repository import ROOT

from quorate.cli.doctor.command import FeatureState

pytestmark = pytest.mark.slow


FEATURES = {feature.id.removeprefix("S-"): feature for feature in load_rows()}
DRAWN_IN_CI = 10


def test_each_mutation_changes_exactly_one_place() -> None:
    stale = [one for one in MUTATIONS if (ROOT / one.file).read_text(encoding="utf-8").count(one.old) != 1]
    assert [str(one) for one in stale] == [], "the code has changed: adapt `old`, and run these rows"
    assert [str(one) for one in MUTATIONS if one.old == one.new] == []


def test_each_mutation_names_a_test_of_its_rows() -> None:
    """`tests/docs/test_status.py` checks that the tests of each row exist."""
    for mutation in MUTATIONS:
        features = [FEATURES[row] for row in mutation.rows]
        assert all(feature.state is not FeatureState.ABSENT for feature in features), mutation
        assert not mutation.test or any(mutation.test in feature.tests for feature in features), mutation


def test_a_draw_is_repeatable_keeps_to_its_time_and_can_reach_each_mutation_that_names_its_test() -> None:
    draws = [draw(MUTATIONS, DRAWN_IN_CI, seed) for seed in range(50)]
    assert draws[7] == draw(MUTATIONS, DRAWN_IN_CI, 7) != draws[8]
    assert all(len(drawn) == DRAWN_IN_CI and all(one.test for one in drawn) for drawn in draws)
    cpu_s_max = DRAWN_IN_CI * MEAN_CPU_S_MAX - (DRAWN_IN_CI - 1) * USUAL_CPU_S
    assert [str(one) for one in MUTATIONS if one.test and one.cpu_s > cpu_s_max] == [], "name a cheaper test"


def test_a_draw_begins_with_the_preferred_files() -> None:
    mutations = [Mutation(["A1"], f"{number}.py", "old", "new", "test") for number in range(100)]
    assert {one.file for one in draw(mutations, 3, 1, ["7.py", "70.py"])[:2]} == {"7.py", "70.py"}


def test_costly_mutations_give_way_to_cheap_ones() -> None:
    cheap = Mutation(["A1"], "file", "old", "new", "test")
    mutations = [cheap._replace(cpu_s=20)] * 30 + [cheap] * DRAWN_IN_CI
    for seed in range(20):
        drawn = draw(mutations, DRAWN_IN_CI, seed)
        assert len(drawn) == DRAWN_IN_CI
        assert USUAL_CPU_S * DRAWN_IN_CI < sum(one.cpu_s for one in drawn) <= MEAN_CPU_S_MAX * DRAWN_IN_CI


def test_the_command_line_chooses_rows_or_a_draw(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("QUORATE_SEED", "12")
    assert chosen([]) == MUTATIONS
    assert chosen(["S-D26", "B2"]) == [one for one in MUTATIONS if {"D26", "B2"} & set(one.rows)]
    assert chosen(["--draw", "10"]) == draw(MUTATIONS, 10, 12)
    for arguments in (["S-Z1"], ["--dra", "1"], ["--draw", "0"], ["--draw", "9", "B2"]):
        with pytest.raises(SystemExit) as ended:
            chosen(arguments)
        assert ended.value.code == 2, arguments
    assert "no way to break Z1" in capsys.readouterr().err


PLANTED = """import time
LIMIT, UNUSED, PAUSE_S = 1, 1, 0
def test_limit(): time.sleep(PAUSE_S); assert LIMIT == 1
def test_always_red(): assert False
"""


@pytest.mark.parametrize(
    ("new", "test", "said"),
    [
        ("= 2, 1, 0", "test_limit", "noticed: S-A1"),
        ("= 1, 2, 0", "test_limit", "NOT NOTICED"),
        ("= 2, 1, 0", "test_always_red", "FAILED WITHOUT A MUTATION"),
        ("= (", "test_limit", "pytest could not run"),
        ("= 1, 1, 999", "test_limit", "did not end"),
    ],
)
def test_only_a_test_that_fails_because_of_the_mutation_has_noticed_it(
    new: str, test: str, said: str, tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    if said == "did not end":
        monkeypatch.setattr(runner, "HUNG_S", 1)
    copy = Copy(tmp_path, [ROOT / "pyproject.toml"])
    planted = copy.root / "test_planted.py"
    planted.write_text(PLANTED)
    faults = count_faults(copy, [Mutation(["A1"], planted.name, "= 1, 1, 0", new, f"{planted.name}::{test}")])
    assert said in capsys.readouterr().out
    assert faults == (0 if said.startswith("noticed") else 1)
    assert planted.read_text() == PLANTED
