"""Before it consents, an owner reads that rows can be read, how many, by which means, and in which formulas."""

import math

import pytest

pytest.importorskip("pandas", reason="needs the packages of guests")

import numpy as np
import pandas as pd
from tests.support.shares.proposals import open_proposal
from tests.support.shares.studies import explain, propose_study, run_study

import quorate.shares as qs
from quorate.model.job_parts.mpc_plan import PlanInput
from quorate.model.proposal_files import ProposedColumn
from quorate.model.shares.study_outline import OutlineStep, StudyOutline
from quorate.mpc.plans.arrays import constant_of
from quorate.products.shares.cli import owners as owner_commands
from quorate.products.shares.client.studies.expansion import expand
from quorate.products.shares.client.studies.operations import OwnedColumn

pytestmark = pytest.mark.slow
STAFF = qs.expect(
    90, {"age": (16, 70), "left": (0, 1), "union": (0, 1), "shift": (1, 2), "contract": ["fixed", "open"]}
)


def read(folder, function, expected, style="pandas", position=1):
    return open_proposal(folder, propose_study(function, expected, style)).reading(position)


@pytest.mark.parametrize("style", ["numpy", "pandas"])
def test_the_screen_says_first_that_rows_can_be_read(tmp_path, style):
    reading = read(tmp_path, lambda a, b: a["age"].sum() + b["age"].sum(), [STAFF] * 2, style)
    first, second, *_ = str(reading).splitlines()
    assert first.startswith("warning: A DETERMINED PROPOSER CAN READ INDIVIDUAL ROWS OF YOUR TABLE")
    assert "not anonymous" in first
    assert second.startswith(f"opens: At most {reading.opened_bits} bits")


def test_the_bits_of_an_outline_count_each_outcome_of_each_result(tmp_path):
    reading = read(tmp_path, lambda a, b: qs.concat([a, b]).groupby("contract")["left"].sum(), [STAFF] * 2)
    assert reading.opened_bits == math.ceil(2 * math.log2(181 + 1)), "two counts of 0 to 180, or suppressed"
    assert "left in about 16 of your 90 rows" in reading.lines["opens"]


def test_the_bits_of_sums_count_own_ranges_and_the_whole_width_of_a_mixed_sum(tmp_path):
    left, right = qs.expect(50, {"x": (0, 1)}, key="id"), qs.expect(50, {"y": (-3, 10)}, key="id")
    reading = read(tmp_path, lambda a, b: (a["x"] @ b["y"], b["y"].sum(), a["x"].sum()), [left, right], "numpy")
    assert reading.opened_bits == 61 + 10


def test_a_join_that_reads_a_whole_column_is_announced_as_that(tmp_path):
    flags = np.random.default_rng(3).integers(0, 2, 48)
    clinic = pd.DataFrame({"id": range(48), "ill": flags})
    weights = 2 ** (np.arange(48) % 24)
    insurer = pd.DataFrame({"id": range(48), "x": weights * (clinic["id"] < 24), "y": weights * (clinic["id"] >= 24)})
    expected = [
        qs.expect(48, {"id": (0, 99), "x": (0, 10**7), "y": (0, 10**7)}),
        qs.expect(48, {"id": (0, 99), "ill": (0, 1)}),
    ]
    proposed = propose_study(lambda a, b: (m := a.merge(b, on="id"))[m["ill"] == 1][["x", "y"]].sum(), expected)
    sums = run_study(proposed, [insurer, clinic])
    assert [int(total) >> bit & 1 for total in sums for bit in range(24)] == flags.tolist()
    reading = open_proposal(tmp_path, proposed).reading(1)
    assert 48 <= reading.opened_bits <= 60
    assert "THE WHOLE COLUMN ill (48 rows)" in reading.lines["opens"]
    assert "a whole column" in reading.lines["reveals"]
    assert "one person" not in str(reading).lower()


def score(weight, staff):
    return qs.sigmoid(staff["age"].values * weight).sum()


@pytest.mark.parametrize(
    ("rows", "study", "owners"),
    [
        (1, lambda a, b: score(a["w"].values, b), ("a",)),
        (8, lambda a, b: score(a["w"].sum(), b), ("a",)),
        (8, lambda a, b: (b["age"] > a["w"].max()).sum(), ("a",)),
        (8, lambda a, b: (b["age"].values[:, None] > a["w"].values[None, :]).sum(), ("a",)),
        (8, lambda a, b: a["w"].sum() * b["age"].sum(), ()),
        (8, lambda a, b: (a["w"].sum(), (b["age"] == b["age"].max()).sum()), ()),
        (8, lambda a, b: (a["w"] * b["age"].sum()).sum(), ()),
    ],
    ids=["one row", "a sum", "a limit", "pairs", "after the sum", "an own summary", "the proposer's rows"],
)
def test_an_owner_is_warned_if_parameters_of_another_meet_its_rows(tmp_path, rows, study, owners):
    reading = read(tmp_path, study, [qs.expect(rows, {"w": (-2, 2)}, places={"w": 2}), STAFF])
    assert reading.parameters_from == owners
    assert ("MEET YOUR ROWS: numbers from a that" in reading.lines["reveals"]) == bool(owners)


@pytest.mark.parametrize(
    ("condition", "text"),
    [
        (lambda t: t["left"] == 1, "b.left == 1"),
        (lambda t: t["left"] == 0, "b.left == 0"),
        (lambda t: t["left"] != 1, "b.left != 1"),
        (lambda t: t["shift"] == 2, "b.shift == 2"),
        (lambda t: t["left"] != t["union"], "b.left != b.union"),
        (lambda t: t["contract"] == "open", "b.contract == 'open'"),
        (lambda t: t["shift"].isin([1, 2]), "(b.shift == 1) or (b.shift == 2)"),
    ],
)
def test_a_comparison_of_flags_is_written_as_one(condition, text):
    found = explain(propose_study(lambda a, b: (a["age"].sum(), condition(b).sum()), [STAFF] * 2))
    assert f"the number of rows where {text}" in found.results


def test_the_square_of_a_wider_difference_is_no_comparison():
    found = explain(propose_study(lambda a, b: (a["age"].sum(), ((b["shift"] - b["left"]) ** 2).sum()), [STAFF] * 2))
    assert "the sum over rows of (b.shift - b.left) * (b.shift - b.left)" in found.results


def test_a_label_is_not_shown_for_owners_whose_categories_differ():
    columns = [
        OwnedColumn(owner, table, ProposedColumn("test", 0, labels), PlanInput((20,), 0, 2))
        for table, (owner, labels) in enumerate({"a": ("flu", "hiv", "none"), "b": ("hiv", "flu", "none")}.items())
    ]
    steps = OutlineStep("concatenate", (0, 1), (0,)), OutlineStep("equal", (3, 2), ()), OutlineStep("sum", (4,), (0,))
    found = expand(StudyOutline((constant_of(0),), steps, (5,), 5), columns)
    assert list(found.results) == ["the number of rows where [a.test; b.test] == 0"]


@pytest.mark.parametrize(("factor", "text"), [(1, ""), (0.3, "0.3 * "), (1.000001, "1.000001 * ")])
def test_the_argument_of_a_sigmoid_has_a_decimal_factor(factor, text):
    own = qs.expect(20, {"x": (-900, 900)}, places={"x": 3})
    found = explain(propose_study(lambda a, b: (a["x"].sum(), qs.sigmoid(b["x"] * factor).sum()), [own] * 2))
    assert f"the sum over rows of sigmoid({text}b.x)" in found.results


def test_levels_times_and_weights_are_shown_whole(tmp_path):
    levels = [at / 20 for at in range(1, 20)]
    times = list(range(20, 35))
    weights = list(range(101, 115))

    def study(a, b):
        staff = qs.concat([a, b])
        weighted = (staff["age"].values[:, None] > qs.public(np.array(weights) - 80)).sum(0) @ qs.public(weights)
        return staff["age"].quantile(levels), qs.kaplan_meier(staff, "age", "left", at=times), weighted

    lines = read(tmp_path, study, [STAFF] * 2).lines
    results = " ".join(text for name, text in lines.items() if name.startswith(("result", "value")))
    names = {text: name for name, text in lines.items() if name.startswith("list")}
    assert all(names[str(numbers)] in results for numbers in (levels, times, weights))
    assert "..." not in results


@pytest.mark.parametrize(("numbers", "warnings"), [(2, 1), (3_000, 2)])
def test_a_long_list_cannot_push_the_warning_off_the_screen(tmp_path, capsys, numbers, warnings):
    def study(a, b):
        return np.maximum(a["age"].sum() + b["age"].sum(), np.arange(numbers) * 7).sum()

    owner_commands._show(read(tmp_path, study, [STAFF, STAFF]))
    screen = capsys.readouterr().out
    assert screen.count("A DETERMINED PROPOSER") == warnings
    assert len(screen.rpartition("A DETERMINED PROPOSER")[2]) < 2 * owner_commands.SCREEN_CHARACTERS


def test_all_sums_of_a_study_are_listed(tmp_path):
    own = qs.expect(200, {f"c{at}": (0, 9) for at in range(15)})
    lines = read(tmp_path, lambda a, b: (a["c0"].sum(), b.matrix().sum(0)), [own] * 2, "numpy").lines
    assert lines["computes"].endswith(", ".join(f"c{at}" for at in range(15)) + ".")
