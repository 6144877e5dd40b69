"""An owner's software explains what a study opens, and the operators hide what rests on few rows."""

import math

import pytest

pytest.importorskip("pandas", reason="needs the packages of guests")

import numpy as np
import pandas as pd
from msgspec.structs import replace
from tests.support.shares.studies import expect_like, explain, propose_study, run_split, run_study

import quorate.shares as qs
from quorate.errors import BadPlan, InvalidField, RevealingPlan, WrongArguments
from quorate.model.job_parts.mpc_plan import PlanInput
from quorate.model.proposal_files import ProposedColumn
from quorate.model.shares.study_outline import OutlineStep, StudyOutline
from quorate.mpc.plans.arrays import constant_of
from quorate.mpc.plans.checker import check
from quorate.mpc.plans.reference import evaluate
from quorate.products.shares.client.studies.expansion import expand
from quorate.products.shares.client.studies.operations import OwnedColumn

pytestmark = pytest.mark.slow
ROWS = 60
PEOPLE = pd.DataFrame(
    {
        "id": np.arange(ROWS),
        "pay": 1000 + np.arange(ROWS) * 37 % 101,
        "ward": [0] * 30 + [1] * 26 + [2] * 4,
        "odd": np.arange(ROWS) % 2,
        "early": (np.arange(ROWS) < 31) * 1,
    }
)


def test_a_small_group_is_suppressed_and_the_others_are_shown(capfd):
    found = run_split(lambda t: t[t["id"] > 9].groupby("ward")["pay"].agg(["count", "mean", "max"]), PEOPLE)
    expected = PEOPLE[10:].groupby("ward")["pay"].agg(["count", "mean", "max"])
    np.testing.assert_allclose(found[:2], expected[:2])
    assert found.loc[2].isna().all()
    assert "the operators suppressed some results" in capfd.readouterr().err


@pytest.mark.parametrize(("min_rows", "limit", "is_shown"), [(None, 5, True), (None, 4, False), (8, 7, False)])
def test_the_minimum_is_exact_and_can_be_raised(min_rows, limit, is_shown):
    found = run_split(lambda t: t[t["id"] < limit]["pay"].sum(), PEOPLE, min_rows=min_rows)
    assert found == PEOPLE["pay"][:limit].sum() if is_shown else math.isnan(found)


def test_the_operators_open_only_zeros_for_a_suppressed_result():
    proposed = propose_study(lambda a, b: a[a["id"] == 7]["pay"].sum() + b["id"].sum(), [expect_like(PEOPLE)] * 2)
    arrays = [PEOPLE[name].to_numpy() for name in ("id", "pay")]
    one = np.ones(1, int)
    assert evaluate(check(proposed.plan), [*arrays, one, arrays[0], one])[0] == 0


ATTEMPTS = {
    "a mask": lambda t: (t["pay"] * (t["id"] == 7)).sum(),
    "an empty mask": lambda t: ((t["id"] == 7) & (t["pay"] > 2000)).sum(),
    "an offset": lambda t: (1 + t["pay"] * (t["id"] == 7)).sum(),
    "a choice": lambda t: np.where(t["id"] != 7, 5, t["pay"]).sum(),
    "the complement": lambda t: (t["pay"] - t["pay"] * (t["id"] != 7)).sum(),
    "two large masks": lambda t: (t["pay"] * t["early"] * (t["ward"] == 1)).sum(),
    "two masks and an offset": lambda t: ((t["pay"] * t["early"] + 3) * (t["ward"] == 1)).sum(),
    "a product of matrices": lambda t: (np.stack([t["pay"] * t["early"], t["pay"]]) @ (t["ward"] == 1))[0],
    "a peak without comparisons": lambda t: (np.maximum(1 - abs(t["id"] - 7), 0) * t["pay"]).sum(),
    "a logarithm": lambda t: np.log(1 + t["pay"] * (t["id"] == 7)).sum(),
    "a maximum": lambda t: (t["pay"] * (t["id"] == 7)).max(),
    "pairs": lambda t: ((t["pay"] * (t["id"] == 7))[:, None] + t["odd"]).sum(0).mean(),
    "a summary put back into the rows": lambda t: (t["odd"] + (t["pay"] * (t["id"] == 7)).sum()).mean(),
    "a comparison afterwards": lambda t: (t["pay"] * (t["id"] == 7)).sum() > 1050,
    "a comparison at the client": lambda t: np.sqrt((t["pay"] * (t["id"] == 7)).sum()) > 30,
    "a narrow bin": lambda t: np.histogram(t["id"], [0, 20, 22, 60])[0][1],
}


@pytest.mark.parametrize("name", ATTEMPTS)
def test_attempts_to_read_one_row_are_suppressed_in_the_style_of_numpy(name):
    assert math.isnan(run_split(ATTEMPTS[name], PEOPLE, "numpy"))


@pytest.mark.parametrize(
    "attempt",
    [
        lambda t: t.groupby("ward")["pay"].sum().sum(),  # pandas would skip the suppressed group
        lambda t: t.groupby("ward")["pay"].mean().sort_values()[:1],
        lambda t: qs.glm(t.assign(x=(t["ward"] == 1) * t["pay"]), "id", ["x", "early"])["coef"]["x"],
        lambda t: t[t["pay"].rank() > 58]["id"].mean(),
        lambda t: t[t["early"] == 1].assign(x=lambda u: u["pay"] * (u["ward"] == 1) + 1)["x"].sum(),
        lambda t: qs.glm(t.assign(x=(t["id"] == 7) * 1), "pay", ["x"])["coef"]["x"],
        lambda t: qs.glm(t[t["id"] < 8], "pay", ["id", "pay"])["coef"]["id"],
    ],
)
def test_attempts_are_suppressed_in_the_style_of_pandas(attempt):
    assert math.isnan(run_split(attempt, PEOPLE))


@pytest.mark.parametrize(
    ("attempt", "words"),
    [
        (lambda t: t["pay"] > 1050, "a number for each row"),
        (lambda t: t["pay"][7] > 1050, "picks single rows"),
        (lambda t: np.cumsum(t["pay"] > 1050).sum(), "picks single rows"),
        (lambda t: (t["pay"] > 1050) @ qs.public(np.arange(ROWS) == 7), "picks single rows"),
        (lambda t: np.argmax(t["pay"]), "picks single rows"),
        (lambda t: np.concatenate([t["pay"] * (t["id"] == 7)] * 5).sum(), "one table twice"),
        (lambda t: np.broadcast_to(t["pay"] * (t["id"] == 7), (5, ROWS)).ravel().sum(), "picks single rows"),
        (lambda t: t["pay"] @ (t["id"][:, None] >= np.arange(50)), "could be solved for the rows"),
    ],
)
def test_what_picks_rows_is_declined(attempt, words):
    with pytest.raises(RevealingPlan, match=words):
        run_split(attempt, PEOPLE, "numpy")


@pytest.mark.parametrize("scores", [{"a": 0, "b": 1, "c": 2}, {"a": 1, "b": 1000, "c": 2}])
def test_the_values_of_a_map_are_counted_within_the_filter(scores):
    table = PEOPLE.assign(site=["a"] * 30 + ["b"] * 15 + ["c"] * 15)

    def analysis(t):
        return [(rows["site"].map(scores) * rows["pay"]).sum() for rows in (t[t["early"] == 1], t[t["odd"] == 1])]

    with_one_row_of_b, with_many = run_split(analysis, table)
    assert math.isnan(with_one_row_of_b)
    assert with_many == analysis(table)[1]


@pytest.mark.parametrize(("size", "is_shown"), [(1, False), (4, False), (5, True)])
@pytest.mark.parametrize("covariates", [["site"], ["odd", "is_b", "is_c"], ["class"]])
def test_the_reference_category_of_a_regression_needs_enough_rows(covariates, size, is_shown):
    table = PEOPLE.assign(site=["a"] * size + ["b"] * (30 - size) + ["c"] * 29 + [None])
    table["pay"] = table["pay"].where(table["site"].notna())

    def analysis(t):
        t = t.assign(is_b=(t["site"] == "b").astype(int), is_c=(t["site"] == "c") * 1)
        t["class"] = qs.cut(t["id"], [0, size, 30, 60], right=False)
        return qs.glm(t, "pay", covariates)["coef"]

    assert set(run_split(analysis, table).notna()) == {is_shown}


def test_a_repeated_key_cannot_make_one_person_count_five_times():
    own = pd.DataFrame({"id": [7] * 5 + [100, 101, 102]})
    proposed = propose_study(lambda a, b: a.merge(b, on="id")["pay"].sum(), [expect_like(own), expect_like(PEOPLE)])
    with pytest.raises(InvalidField, match="have the same id"):
        run_study(proposed, [own, PEOPLE])
    one = np.ones(1, int)
    arrays = [own["id"].to_numpy(), one, PEOPLE["id"].to_numpy(), PEOPLE["pay"].to_numpy(), one]
    assert sorted(map(int, evaluate(check(proposed.plan), arrays)[:-1])) == [0, 3]


def test_a_lying_owner_can_still_aim_a_join_as_owners_are_told():
    own = pd.DataFrame({"id": range(10), "weight": [1] * 7 + [10**6, 1, 1]})
    expected = [expect_like(own), expect_like(PEOPLE)]
    proposed = propose_study(lambda a, b: ((m := a.merge(b, on="id"))["pay"] * m["weight"]).sum(), expected)
    assert run_study(proposed, [own, PEOPLE]) // 10**6 == PEOPLE["pay"][7]
    assert "join" in explain(proposed).operations


def test_the_explanation_names_the_filter_the_groups_and_the_model():
    left = qs.expect(400, {"person": str, "age": (0, 110), "doses": (0, 3)})
    right = qs.expect(300, {"person": str, "nights": (0, 99), "died": (0, 1)})

    def study(register, hospital):
        both = register.merge(hospital, on="person")
        old = both[both["age"] >= 65]
        return old.groupby("doses")["nights"].mean(), qs.glm(old, "died", ["age", "doses"], family="binomial")

    found = explain(propose_study(study, [left, right]))
    text = "\n".join(found.results)
    assert not found.definitions
    assert "whether a value occurs twice in a.person or in b.person" in found.results
    assert (
        "the number of rows where (in each group of a.doses) and ((a.person matches b.person) and (a.age >= 65))"
        in text
    )
    assert "a logistic regression of matched(b.died) on a.age, a.doses" in text


@pytest.mark.parametrize(
    ("options", "phrase"),
    [
        ({}, "of {a, b}.falls on {a, b}.age:"),
        ({"offset": "lead"}, "of {a, b}.falls with the offset {a, b}.lead on {a, b}.age:"),
        (
            {"weights": "people"},
            "of ({a, b}.falls * {a, b}.people) (each row is the total of {a, b}.people observations)",
        ),
    ],
)
def test_the_explanation_of_a_model_names_only_the_options_that_it_uses(options, phrase):
    own = qs.expect(50, {"age": (0, 110), "falls": (0, 9), "lead": (0, 2), "people": (1, 5)})

    def study(a, b):
        return qs.glm(qs.concat([a, b]), "falls", ["age"], family="poisson", **options)

    assert f"a Poisson regression {phrase}" in "\n".join(explain(propose_study(study, [own] * 2)).results)


def test_a_study_of_one_owner_is_refused_with_the_way_to_run_it_alone():
    with pytest.raises(WrongArguments, match=r"at least two owners.*study\.run"):
        propose_study(lambda a: a["age"].mean(), [qs.expect(50, {"age": (0, 110)})])


def test_a_study_is_refused_with_the_name_of_the_owner_whose_table_it_does_not_use():
    with pytest.raises(WrongArguments, match="no result depends on that of b"):
        propose_study(lambda a, b, c: qs.concat([a, c])["age"].mean(), [qs.expect(50, {"age": (0, 110)})] * 3)


def test_the_explanation_names_the_owners_of_a_stacked_column_with_missing_cells():
    own = qs.expect(20, {"age": (0, 110)}, missing=["age"])
    found = explain(propose_study(lambda a, b, c: qs.concat([qs.concat([a, b]), c])["age"].count(), [own] * 3))
    assert list(found.results) == ["the number of rows where has({a, b, c}.age)"]


def test_a_regression_that_would_always_be_suppressed_is_refused_before_a_job():
    with pytest.raises(RevealingPlan, match="4 coefficients needs 12 rows"):
        propose_study(
            lambda a, b: qs.glm(qs.concat([a, b]), "pay", ["id", "odd", "ward"]), [expect_like(PEOPLE[:5])] * 2
        )


def test_a_study_of_sums_has_no_outline_unless_a_minimum_is_asked_for():
    expected = [expect_like(PEOPLE)] * 2

    def study(a, b):
        return a["pay"].sum() + b["pay"].sum()

    assert propose_study(study, expected, "numpy").outline is None
    assert propose_study(study, expected, "numpy", min_rows=6).outline.min_rows == 6


def test_no_damaged_outline_raises_an_internal_error():
    def study(a, b):
        both = a.merge(b, on="id")
        return both.groupby("odd_x")["pay_y"].describe(), np.log(both["pay_x"]).mean()

    proposed = propose_study(study, [expect_like(PEOPLE)] * 2)
    outline, random = proposed.outline, np.random.default_rng(0)
    names = [*sorted({step.operation for step in outline.steps}), "rank", "cox", "kaplan_meier", "take", "unknown"]
    declined = 0
    for _ in range(60):
        at = random.integers(len(outline.steps))
        name, operands, attributes = (
            outline.steps[at].operation,
            outline.steps[at].operands,
            outline.steps[at].attributes,
        )
        changed = [
            OutlineStep(str(random.choice(names)), operands, attributes),
            OutlineStep(name, tuple(random.integers(0, at + 9, random.integers(0, 4)).tolist()), attributes),
            OutlineStep(name, operands, tuple(random.choice([-1, 0, 2, 2**62], random.integers(0, 3)).tolist())),
        ][random.integers(3)]
        try:
            expand(
                replace(outline, steps=(*outline.steps[:at], changed, *outline.steps[at + 1 :])),
                proposed.list_owned_columns(),
            )
        except (BadPlan, RevealingPlan):
            declined += 1
    assert declined > 30


def test_formulas_hide_no_factor_and_no_category():
    expected = [qs.expect(ROWS, {"pay": (0, 2000), "illness": ["flu", "hiv", "none"]})] * 2

    def study(a, b):
        nearly_nothing = a["pay"] * 10_000_001 + a["pay"] * -10_000_000
        return nearly_nothing.max(), (b["illness"] == "hiv").sum()

    proposed = propose_study(study, expected, "numpy")
    assert "10000000/10000001 * " in next(iter(explain(proposed).results))
    column = proposed.list_owned_columns()[1]
    steps = OutlineStep("multiply", (0, 1), ()), OutlineStep("equal", (2, 1), ()), OutlineStep("sum", (3,), (0,))
    found = expand(StudyOutline((constant_of(2),), steps, (4,), 5), [column])
    assert list(found.results) == ["the number of rows where b.illness == 1"]


def test_a_short_outline_cannot_keep_its_reader_busy():
    column = OwnedColumn("a", 0, ProposedColumn("x", 3, ()), PlanInput((ROWS,), 0, 1))
    steps = [*(OutlineStep("multiply", (at, at), ()) for at in range(40)), OutlineStep("sum", (40,), (0,))]
    with pytest.raises(RevealingPlan, match="too intricate"):
        expand(StudyOutline((), tuple(steps), (41,), 5), [column])


def test_formulas_tell_the_two_rows_of_a_pair_apart():
    def study(a, b):
        pay = np.concatenate([a["pay"], b["pay"]])
        return (pay[:, None] < pay).sum(1).max(), (a["odd"] == 0).sum()

    assert list(explain(propose_study(study, [expect_like(PEOPLE)] * 2, "numpy")).results) == [
        "the quantiles 1 of (the number of other rows where {a, b}.pay < other({a, b}.pay))",
        "the number of rows where a.odd == 0",
    ]


def test_a_table_of_one_row_scores_the_rows_of_another_owner():
    model = pd.DataFrame({"intercept": [-10.5], "slope": [0.01]})

    def study(people, fit):
        return qs.sigmoid(people["pay"].values * fit["slope"].values + fit["intercept"].values).mean()

    proposed = propose_study(study, [expect_like(PEOPLE), expect_like(model)])
    expected = (1 / (1 + np.exp(10.5 - 0.01 * PEOPLE["pay"]))).mean()
    assert run_study(proposed, [PEOPLE, model]) == pytest.approx(expected, rel=1e-6)
