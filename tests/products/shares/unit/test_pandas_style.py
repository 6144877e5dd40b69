"""With `style="pandas"`, a function gives what pandas gives on the same random table, or is refused at its line."""

import os

import pytest

pytest.importorskip("pandas", reason="needs the packages of guests")

import numpy as np
import pandas as pd
from tests.support.shares.studies import run_split

import quorate.shares as qs
from quorate.client.formatting.mpc_results import format_value, plain_value
from quorate.errors import CouldOverflow, InvalidField, NotOnShares

pytestmark = pytest.mark.slow
SEED = int(os.environ.get("QUORATE_SEED", "1"))


def draw_table(rows):
    random = np.random.default_rng(SEED)
    table = pd.DataFrame(
        {
            "age": random.integers(18, 90, rows),
            "weight": random.uniform(40, 120, rows).round(1),
            "change": random.normal(0, 3, rows).round(2),
            "arm": random.permutation(np.arange(rows) % 2),
            "grade": random.permutation(np.arange(rows) % 3 + 1),
            "site": random.permutation(np.resize(["east", "north", "south"], rows)),
        }
    )
    for name in ("weight", "site"):
        table.loc[random.choice(rows, rows // 10, replace=False), name] = np.nan
    return table


def classify(x, edges):
    if isinstance(x, pd.Series):
        return pd.cut(x, edges, labels=["young", "old"])
    return qs.cut(x, edges, labels=["young", "old"])


def double_in_place(t):
    table = alias = t[["age"]]
    alias *= 2
    column = other = t["age"]
    other += 1
    return table["age"].sum(), column.sum(), t["age"].sum()


NUMBERS = ["age", "weight", "change"]
ANALYSES = [
    lambda t: t[NUMBERS].mean(),
    lambda t: t[NUMBERS].describe(),
    lambda t: t[NUMBERS].agg(["sum", "var", "sem", "count"]),
    lambda t: t[NUMBERS].quantile([0.1, 0.95]),
    lambda t: t[NUMBERS].corr(),
    lambda t: t[t.arm == 1][["age", "change"]].cov(),
    lambda t: t.isna().sum(),
    lambda t: (t["weight"].std(), np.std(t["weight"]), t["weight"].median(), t["weight"].size),
    lambda t: t[(t["age"] > 40) & ~(t["site"] == "east")]["weight"].describe(),
    lambda t: t.loc[t["weight"] != 50, "change"].max(),
    lambda t: t[t["site"].isin(["east", "south"]) | t["weight"].between(60, 80)].shape[0],
    lambda t: t.dropna().shape[0],
    lambda t: t.loc[t["arm"] == 1, :]["age"].mean(),
    lambda t: t.loc[t["arm"] == 0, "age":"change"].mean(),
    lambda t: (t["site"].map({"east": 1, "north": 0, "south": -1}).mean(), t["arm"].map({0: 0, 1: 2.5}).sum()),
    lambda t: t["site"].value_counts().sort_index(),
    lambda t: t["grade"].value_counts(normalize=True).sort_index(),
    lambda t: t.groupby("site")["weight"].agg(["count", "size", "mean", "std", "min", "median"]),
    lambda t: t.groupby(["site", "arm"])[["age", "change"]].mean(),
    lambda t: t.groupby(["grade", "arm"]).size().unstack(),
    lambda t: t.groupby("arm").agg(n=("weight", "count"), top=("age", "max")),
    lambda t: t.groupby("arm").agg({"age": "mean", "weight": ["sum", "var"]}),
    lambda t: t.groupby("arm")["weight"].describe(),
    lambda t: t.groupby(t["age"] > 50)["change"].quantile(0.3),
    lambda t: t.groupby(classify(t["age"], [20, 50, 85]))["weight"].mean().sort_index(),
    lambda t: classify(t["age"], [20, 35, 85]).value_counts().sort_index().cumsum(),
    lambda t: t.assign(band=classify(t["age"], [20, 50, 85])).groupby(["arm", "band"]).size().unstack(),
    lambda t: t["site"].value_counts(dropna=False).sort_index().to_numpy(),
    lambda t: t["grade"].where(t["age"] > 40)[t["age"] > 20].value_counts(True, dropna=False).sort_index().to_numpy(),
    lambda t: np.tanh(np.arctanh(t["age"].corr(t["change"])) + 1 / np.sqrt(t["age"].count() - 3)),
    lambda t: t.groupby("grade")["age"].mean().idxmax(),
    lambda t: (t["weight"] + t["change"] * 2).mean(),
    lambda t: t["weight"].fillna(t["weight"].mean()).var(),
    lambda t: t["change"].where(t["age"] > 50).mean(),
    lambda t: t["weight"].mask(t["arm"] == 1, 0).sum(),
    lambda t: t.assign(x=np.where(t["arm"] == 1, t["weight"], t["age"]))["x"].mean(),
    lambda t: t["site"].map({"east": 1, "north": 2.5}).mean(),
    lambda t: np.log(t["age"].clip(lower=1)).mean(),
    lambda t: (t["weight"] / t["age"].clip(lower=1)).mean(),
    lambda t: np.sqrt(t["change"].abs()).sum(),
    lambda t: np.exp(t["change"].clip(-5, 5) / 2).mean(),
    lambda t: ((t[NUMBERS] - t[NUMBERS].mean()) / t[NUMBERS].std())["weight"].pow(3).mean() + 1,
    lambda t: t.assign(rank=t["weight"].rank()).groupby("arm")["rank"].sum(),
    lambda t: t["weight"].corr(t["age"], method="spearman"),
    lambda t: ((t["age"] / t["grade"].clip(lower=1) >= 20).sum(), (np.sqrt(t["age"]) <= 7).sum()),
    lambda t: (t["grade"] * 10 / t["grade"].clip(lower=1) == 10).sum(),
    lambda t: t["age"].clip(60, 30).sum(),
    lambda t: ((t["age"] > 50).where(t["arm"] == 1) + (t["age"] > 60)).sum(),
    double_in_place,
    lambda t: np.linalg.eigvalsh(t[["age", "change"]].cov()),
]


def assert_same(found, expected):
    if isinstance(expected, pd.Series | pd.DataFrame):
        assert [list(axis) for axis in found.axes] == [list(axis) for axis in expected.axes]
        assert (found.index.names, getattr(found, "name", 0)) == (expected.index.names, getattr(expected, "name", 0))
    np.testing.assert_allclose(np.asarray(found, float), np.asarray(expected, float), rtol=1e-4)


@pytest.mark.parametrize("analysis", ANALYSES, ids=range(len(ANALYSES)))
def test_one_owner_and_three_owners_get_what_pandas_gives(analysis):
    table = draw_table(240)
    expected = analysis(table)
    assert_same(qs.program(analysis, style="pandas").preview(table), expected)
    assert_same(run_split(analysis, table), expected)


def test_empty_and_single_groups_are_as_in_pandas():
    table = pd.DataFrame({"group": [0, 0, 3, 4], "x": [1.5, 2.5, 7, np.nan]})

    def analysis(t):
        return t.groupby("group")["x"].agg(["count", "sum", "mean", "std", "max"])

    assert_same(qs.program(analysis, style="pandas").preview(table), analysis(table))


@pytest.mark.parametrize("how", ["inner", "left"])
@pytest.mark.parametrize("keys", [[7, 3, 90, 41, 5, 12], ["ann", "bo", "Bo", "007", "7", "é"]])
def test_a_merge_keeps_filters_missing_cells_and_suffixes(how, keys):
    left = pd.DataFrame({"id": keys[:5], "x": [1, 2, 3, 4, 5], "keep": [1, 1, 1, 0, 1]})
    right = pd.DataFrame({"id": keys[:0:-1], "x": [10, 20, 30, np.nan, 50], "age": [1, 2, 3, 4, 0]})

    def analysis(a, b):
        both = a[a["keep"] == 1].merge(b[b["age"] > 0], on="id", how=how)
        return both[["x_x", "x_y", "age"]].agg(["count", "sum"])

    assert_same(qs.program(analysis, style="pandas").preview(left, right), analysis(left, right))


def test_a_categorical_of_pandas_keeps_its_order():
    table = pd.DataFrame({"dose": pd.Categorical(["high", "low", "low", "none"], ["none", "low", "high"])})
    program = qs.program(lambda t: t["dose"].value_counts().sort_index().cumsum(), style="pandas")
    assert list(program.preview(table).items()) == [("none", 1), ("low", 3), ("high", 4)]


def test_a_list_of_numbers_is_refused_with_the_way_to_declare_categories():
    with pytest.raises(InvalidField, match="categories as text"):
        qs.expect(10, {"square": [1, 4, 9]})


def test_a_repeated_key_is_an_error():
    program = qs.program(lambda a, b: a.merge(b, on="id")["x"].sum(), style="pandas")
    with pytest.raises(InvalidField, match="two rows of one table have the same id"):
        program.preview(pd.DataFrame({"id": [1, 2, 3]}), pd.DataFrame({"id": [5, 2, 5], "x": [1, 2, 3]}))


@pytest.mark.parametrize(
    ("analysis", "words"),
    [
        (lambda t: t["age"].apply(str), "formula on whole columns"),
        (lambda t: t.head(), "single rows"),
        (lambda t: t["weight"].mean(skipna=False), "skipna"),
        (lambda t: t[NUMBERS].mean(axis=1), "axis"),
        (lambda t: t.groupby("arm", dropna=False).size(), "dropna"),
        (lambda t: t["site"].mean(), "has text"),
        (lambda t: qs.cox(t, "age", "arm", ["change"], weights="grade"), r"'weights'; fix: call cox\(table, time"),
        (lambda t: len(t[t["age"] > 50]), r"shape\[0\]"),
        (lambda t: (t[t["arm"] == 1]["age"] - t["age"]).sum(), "same rows"),
        (lambda t: np.median(t["weight"]), "missing cells"),
        (lambda t: np.log(t["change"]).mean(), "could be 0 or negative"),
        (lambda t: (t["age"] // 10).mean(), "qs.cut"),
        (lambda t: t["weight"].round().mean(), "on the plain table"),
        (lambda t: np.floor(t["change"]).mean(), "column of the plain data"),
        (lambda t: np.ceil(t["change"]).mean(), "column of the plain data"),
        (lambda t: t["change"].astype(int).mean(), "column of the plain data"),
        (lambda t: np.sqrt(t["age"]).rank().mean(), "exact values"),
        (lambda t: np.logical_or(t["weight"], t["arm"]).sum(), "missing cells"),
        (lambda t: pd.concat([t, t]), "qs.concat"),
        (lambda t: pd.cut(t["age"], [0, 50, 100]), "qs.cut"),
        (lambda t: t["site"].value_counts()["west"], "west"),
        (lambda t: t["site"].value_counts().to_csv("counts.csv"), "actual numbers"),
    ],
)
def test_anything_else_is_refused_at_the_line_of_the_user(analysis, words):
    with pytest.raises(NotOnShares, match=words) as refused:
        qs.program(analysis, style="pandas").preview(draw_table(30))
    assert refused.value.field.startswith("test_pandas_style.py, line ")


def test_the_commands_print_tables_with_their_labels():
    table = pd.DataFrame({"n": [3, 4], "mean": [1.5, np.nan]}, ["east", "west"])
    assert plain_value((table, table["n"])) == [
        {"east": {"n": 3, "mean": 1.5}, "west": {"n": 4, "mean": None}},
        {"east": 3, "west": 4},
    ]
    assert format_value((table, 7)).split() == ["n", "mean", "east", "3", "1.5", "west", "4", "NaN", "7"]


@pytest.mark.parametrize("top", [100, 10**6, 10**10, 10**12, 10**15])
@pytest.mark.parametrize(
    "analysis",
    [
        lambda t: (t["x"] / t["y"]).mean(),
        lambda t: (t["x"] ** 2 / t["y"]).mean(),
        lambda t: np.sqrt(t["x"] ** 2 + t["y"] ** 2).mean(),
        lambda t: np.log(t["x"] + 1).mean(),
        lambda t: t["x"].where(t["y"] > 2).fillna(t[t["y"] > 3]["x"].mean()).sum(),
    ],
)
def test_a_wide_declared_range_gives_the_right_number_or_an_error(analysis, top):
    table = pd.DataFrame({"x": np.arange(40) % 19, "y": np.arange(40) % 8 + 1})
    try:
        found = qs.program(analysis, style="pandas").preview(qs.table(table, ranges={"x": (0, top), "y": (1, 8)}))
    except (NotOnShares, InvalidField, CouldOverflow) as error:
        assert (top > 100, "range" in str(error)) == (True, True)  # noqa: PT017
    else:
        assert found == pytest.approx(analysis(table), rel=1e-5)


def test_stacked_tables_with_different_categories_have_sorted_groups():
    first, second = pd.DataFrame({"g": ["b", "c"], "x": [1, 2]}), pd.DataFrame({"g": ["a", "b"], "x": [4, 8]})
    found = qs.program(lambda a, b: qs.concat([a, b]).groupby("g")["x"].sum(), style="pandas").preview(first, second)
    assert list(found.items()) == [("a", 4), ("b", 9), ("c", 2)]
