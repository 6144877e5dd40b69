"""Tables as registers have them: several rows for each person, and dates."""

from datetime import date, timedelta

import pytest

pytest.importorskip("pandas", reason="needs the packages of guests")

import numpy as np
import pandas as pd
from tests.support.shares.proposals import open_proposal
from tests.support.shares.studies import propose_study, run_study

import quorate.shares as qs
from quorate.errors import BadTable, InvalidField, NotOnShares, OwnerRange, RowsNotAligned
from quorate.products.shares.client.owners.inputs import numbers_of

pytestmark = pytest.mark.slow
RANDOM = np.random.default_rng(5)
SPAN = date(1950, 1, 1), pd.Timestamp("2024-12-31")
PEOPLE = pd.DataFrame({"id": [f"p{at}" for at in range(40)], "sex": RANDOM.choice(["f", "m"], 40)})
PEOPLE["born"] = pd.Timestamp("1960-01-01") + pd.to_timedelta(RANDOM.integers(0, 9000, 40), "D")
STAYS = pd.DataFrame({"id": RANDOM.permutation([f"p{at}" for at in range(8, 48) for _ in range(1 + at % 3)])})
STAYS["start"] = pd.Timestamp("2020-01-01") + pd.to_timedelta(RANDOM.integers(0, 900, len(STAYS)), "D")
STAYS["end"] = (STAYS["start"] + pd.to_timedelta(RANDOM.integers(0, 40, len(STAYS)), "D")).where(STAYS.index % 7 > 0)
STAYS["cost"] = RANDOM.integers(-50, 900, len(STAYS))
REGISTER = qs.expect(40, {"id": str, "sex": ["f", "m"], "born": SPAN})
COLUMNS = {"id": str, "start": SPAN, "end": SPAN, "cost": (-50, 900)}
HOSPITAL = qs.expect(len(STAYS), COLUMNS, missing=["end"], rows_per_key={"id": 3})
ANALYSES = {
    "many with one": lambda a, b: b.merge(a, on="id").groupby("sex")["cost"].agg(["count", "mean", "median"]),
    "one with many": lambda a, b: a.merge(b, on="id", validate="1:m").groupby("sex")["cost"].sum(),
    "a left merge": lambda a, b: b.merge(a, on="id", how="left")["sex"].isna().sum(),
    "ages": lambda a, b: (((m := a.merge(b, on="id"))["start"] - m["born"]).dt.days / 365.25).mean(),
    "lengths": lambda a, b: [(x := (m := b.merge(a, on="id"))["end"] - m["start"]).dt.days.mean(), x.count()],
    "limits": lambda a, b: [
        (b["start"] >= "2021-01-01").sum(),
        (a["born"] < pd.Timestamp("1970-01-01")).sum(),
        (b["end"] > b["start"] + timedelta(days=20)).sum(),
        ((b["end"] - b["start"]) <= pd.Timedelta(weeks=2)).sum(),
        b["start"].between("2020-06-01", "2021-06-01").sum(),
    ],
    "censoring": lambda a, b: [
        ((b["end"].fillna(pd.Timestamp("2023-01-01")) - b["start"]) / pd.Timedelta(days=7)).mean(),
        (pd.Timestamp("2024-01-01") - a["born"]).dt.days.max(),
    ],
}


@pytest.mark.parametrize("name", ANALYSES)
def test_a_study_and_its_preview_equal_pandas(name):
    analysis = ANALYSES[name]
    expected = np.array(analysis(PEOPLE, STAYS), float)
    found = run_study(propose_study(analysis, [REGISTER, HOSPITAL]), [PEOPLE, STAYS], on_shares=name == "many with one")
    np.testing.assert_allclose(np.array(found, float), expected)
    program = qs.program(lambda a=REGISTER, b=HOSPITAL: analysis(a, b), style="pandas")
    np.testing.assert_allclose(np.array(program.preview(PEOPLE, STAYS), float), expected)


def test_own_tables_need_only_the_types_and_validate():
    def analysis(a, b):
        m = b.merge(a, on="id", validate="m:1")
        return (m["end"] - m["born"]).dt.days.mean()

    assert qs.program(analysis, style="pandas").preview(PEOPLE, STAYS) == pytest.approx(analysis(PEOPLE, STAYS))


def test_the_operators_notice_a_key_with_too_many_rows():
    proposed = propose_study(ANALYSES["one with many"], [REGISTER, HOSPITAL])
    lies = [PEOPLE, STAYS.assign(id=STAYS["id"].replace("p9", "p11"))], [PEOPLE.replace("p1", "p2"), STAYS]
    for tables in lies:
        with pytest.raises(InvalidField, match="more rows of one table than allowed have the same id"):
            run_study(proposed, tables)


def test_with_noise_the_excess_rows_count_as_zero_without_a_flag():
    proposed = propose_study(lambda a, b: a.merge(b, on="id").shape[0], [HOSPITAL, REGISTER], epsilon=1000)
    found = [run_study(proposed, [STAYS.assign(id="p3"), PEOPLE], seed=seed) for seed in range(200)]
    assert np.mean(found) == pytest.approx(3, abs=0.5)


@pytest.mark.parametrize(("people", "is_shown"), [(4, False), (5, True)])
@pytest.mark.parametrize(
    "analysis",
    [
        lambda t: t[t["rare"] == 1]["cost"].sum(),
        lambda t: t[t["rare"] == 1]["cost"].max(),
        lambda t: t.groupby("rare")["cost"].sum()[1],
        lambda t: (t["cost"] * t["rare"] + 1).sum(),
        lambda t: t[t["rare"] == 1][["cost", "age"]].cov().iloc[0, 1],
        lambda t: qs.glm(t, "cost", ["rare"])["coef"]["rare"],
    ],
)
def test_suppression_counts_people(analysis, people, is_shown):
    ids = np.arange(60) % 20
    table = pd.DataFrame({"id": ids, "rare": (ids < people) * 1, "cost": np.arange(60) ** 2 % 31, "age": ids})
    columns = {"id": (0, 99), "rare": (0, 1), "cost": (0, 30), "age": (0, 20)}
    expected = [qs.expect(60, columns), qs.expect(60, columns, rows_per_key={"id": 3})]
    proposed = propose_study(lambda a, b: analysis(qs.concat([a, b])), expected)
    assert np.isfinite(run_study(proposed, [table.assign(rare=0), table])) == is_shown


def read_as_owner(tmp_path, table, analysis=ANALYSES["lengths"], expected=HOSPITAL):
    work = open_proposal(tmp_path, propose_study(analysis, [REGISTER, expected]))
    return [array.tolist() for array in numbers_of(work, 1, table).arrays]


def test_an_owner_s_software_reports_a_key_before_payment(tmp_path):
    with pytest.raises(RowsNotAligned, match=r"the same as in .* and in 2 more.* 3 rows for each id"):
        read_as_owner(tmp_path, STAYS.assign(id=STAYS["id"].replace("p9", "p11")))
    numbered = qs.expect(9, {"id": (0, 9), "x": (0, 9)})
    work = open_proposal(tmp_path, propose_study(lambda a, b: a.merge(b, on="id")["x_y"].sum(), [numbered] * 2))
    with pytest.raises(RowsNotAligned, match="rows_per_key"):
        numbers_of(work, 1, {"id": [1, 2, 3, 4, 5, 6, 7, 8, 1], "x": [0] * 9})


@pytest.mark.parametrize(
    "form", ["%Y-%m-%d", "%Y-%m-%d 00:00:00", "%d.%m.%Y", "%d/%m/%Y", "%m/%d/%Y", "xlsx", "parquet"]
)
def test_dates_as_people_save_them(form, tmp_path):
    path = tmp_path / f"stays.{'csv' if '%' in form else form}"
    if "%" in form:
        STAYS.to_csv(path, index=False, date_format=form)
    else:
        STAYS.to_excel(path, index=False) if form == "xlsx" else STAYS.to_parquet(path)
    assert read_as_owner(tmp_path, path) == read_as_owner(tmp_path, STAYS)


@pytest.mark.parametrize(
    ("cells", "error", "words"),
    [
        ("03/04/2021", BadTable, "may have the day or the month first"),
        ("03/04/21", BadTable, "a year of four digits"),
        (44_000, BadTable, "a year of four digits"),
        ("2021-02-30", BadTable, "not a date of the calendar"),
        ("2021-02-03 14:30", BadTable, "has a time of day"),
        ([date(2021, 3, 4)] + ["13/03/2021"] * (len(STAYS) - 1), BadTable, "text among real dates"),
        (None, BadTable, "the date is missing"),
        ("2031-02-03", OwnerRange, "2031-02-03 is outside .* 1950-01-01 to 2024-12-31"),
    ],
)
def test_a_doubtful_date_is_named(cells, error, words, tmp_path):
    with pytest.raises(error, match=words):
        read_as_owner(tmp_path, STAYS.assign(start=cells))


@pytest.mark.parametrize(
    ("analysis", "words"),
    [
        (lambda a, b: b["start"].mean(), "has dates, so it cannot be used as numbers"),
        (lambda a, b: (b["end"] - b["start"]).sum(), r"\.dt\.days"),
        (lambda a, b: (b["start"] > 5).sum(), "greater of a date and another value"),
        (lambda a, b: (b["start"] + pd.Timedelta(hours=5) > b["end"]).sum(), "use whole days"),
        (lambda a, b: b["start"].dt.year.mean(), "dt.year of this column"),
        (lambda a, b: b.groupby("start").size(), "has dates, which cannot form groups"),
        (lambda a, b: b.merge(b, on="id").shape[0], "may repeat in both tables"),
        (lambda a, b: b.merge(a, left_on="start", right_on="born", validate="m:1"), "identifies people may repeat"),
        (lambda a, b: a.merge(b, on="id", how="left").shape[0], "unique in the right table"),
        (lambda a, b: a.merge(b, on="id", validate="1:1").shape[0], "contradicts 1:1"),
    ],
)
def test_what_pandas_would_do_otherwise_is_refused(analysis, words):
    with pytest.raises(NotOnShares, match=words):
        propose_study(analysis, [REGISTER, HOSPITAL])


@pytest.mark.parametrize(("people", "income"), [("aaaaa", np.nan), ("abcde", 15)])
def test_one_person_in_several_stacked_tables_counts_once(people, income):
    visits = qs.expect(6, {"id": str}, rows_per_key={"id": 2})
    register = pd.DataFrame({"id": list("abcdef"), "income": range(1, 7)})
    expected = [qs.expect(6, {"id": str, "income": (0, 9)}), *[visits] * 5]
    proposed = propose_study(lambda a, *others: qs.concat(others).merge(a, on="id")["income"].sum(), expected)
    tables = [pd.DataFrame({"id": [one, *"vwxyz"]}) for one in people]
    np.testing.assert_equal(float(run_study(proposed, [register, *tables])), income)


def test_dates_with_categories_stay_categories():
    days = [date(2024, 1, 1), date(2024, 1, 2)]
    table = pd.DataFrame({"x": range(20), "day": days * 10})
    means = qs.program(lambda t: t.groupby("day")["x"].mean(), style="pandas").preview
    assert means(table.assign(day=pd.Categorical(table["day"]))).tolist() == [9, 10]
    assert means(qs.table(table, categories={"day": [*map(str, days)]})).tolist() == [9, 10]


@pytest.mark.parametrize(("rows", "is_shown"), [(12, False), (13, True)])
def test_a_risk_set_needs_enough_rows_for_five_people(rows, is_shown):
    def analysis(a, b):
        t = b[b["at"] < rows]
        return a["x"].sum(), qs.kaplan_meier(t, "days", "event", at=[0])

    columns = {"id": (0, 29), "at": (0, 29), "days": (0, 9), "event": (0, 1)}
    expected = [qs.expect(9, {"x": (0, 9)}), qs.expect(30, columns, rows_per_key={"id": 3})]
    table = pd.DataFrame({"id": range(30), "at": range(30), "days": 5, "event": 1})
    curve = run_study(propose_study(analysis, expected), [pd.DataFrame({"x": range(9)}), table])[1]
    assert np.isnan(np.array(curve, float)).all() != is_shown
