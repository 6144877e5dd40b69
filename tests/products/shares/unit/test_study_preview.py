"""A preview returns every value, and names those that a study would suppress."""

import json

import pytest

pytest.importorskip("pandas", reason="needs the packages of guests")

import numpy as np
import pandas as pd
from tests.support.shares.studies import run_split

import quorate.shares as qs
from quorate.cli.main import main

pytestmark = pytest.mark.slow
AT = np.arange(60)
STAFF = pd.DataFrame(
    {
        "pay": 100 + AT * 37 % 53,
        "years": AT,
        "site": ["dock"] * 3 + ["mill"] * 27 + ["yard"] * 30,
        "grade": AT % 3,
        "night": (AT < 20) * 1,
        "remote": ((AT >= 18) & (AT < 40)) * 1,
        "left": AT % 2,
        "sued": (AT % 25 == 1) * 1,
    }
)
COLUMNS = dict.fromkeys(("night", "remote", "left", "sued"), (0, 1))
COLUMNS |= {"pay": (0, 500), "years": (0, 60), "site": ["dock", "mill", "yard"], "grade": (0, 2)}
OWN = qs.expect(1000, COLUMNS)


def preview_alone(analysis, table=STAFF):
    return qs.program(analysis, style="pandas").preview(table)


def preview_declared(analysis, table=STAFF, own=OWN):
    study = qs.program(lambda a=own, b=own: analysis(qs.concat([a, b])), style="pandas")
    return study.preview(table[::2], table[1::2])


@pytest.mark.parametrize("preview", [preview_alone, preview_declared])
@pytest.mark.parametrize(
    ("analysis", "name", "rule"),
    [
        (lambda t: t.groupby("site")["pay"].sum(), "result['dock']", "needs at least 5 rows"),
        (lambda t: {"all": t["pay"].sum(), "sued": t["sued"].mean()}, "result['sued']", "at least 5 events"),
        (lambda t: (t["pay"].max(), (1 + t["pay"] * t["sued"]).sum()), "result[1]", "must hold in at least 5"),
        (lambda t: qs.glm(t, "pay", ["night", "remote"]), "the whole result", "the overlap of any two"),
        (lambda t: qs.glm(t, "pay", ["site"]), "the whole result", "the reference category"),
        (lambda t: qs.glm(t[t["years"] < 8], "pay", ["years", "grade"]), "the whole result", "three for each"),
        (lambda t: qs.kaplan_meier(t, "years", "left", at=[9, 57])["survival"], "result[57]", "rows at risk"),
    ],
)
def test_a_preview_names_what_the_study_suppresses_and_the_rule(preview, analysis, name, rule, capsys):
    value = preview(analysis)
    (line,) = capsys.readouterr().err.splitlines()
    assert f"would suppress {name}, because" in line
    assert rule in line
    assert "nan" not in str(value).lower()
    result = run_split(analysis, STAFF)
    assert np.all(pd.isna(result if name == "the whole result" else eval(name)))


@pytest.mark.parametrize("preview", [preview_alone, preview_declared])
def test_a_preview_is_silent_if_nothing_would_be_suppressed(preview, capsys):
    counts, total = preview(lambda t: (t["grade"].value_counts(), t[t["night"] == 1]["pay"].sum()))
    assert (counts.tolist(), total) == ([20, 20, 20], STAFF["pay"][:20].sum())
    assert not capsys.readouterr().err


def test_a_declared_category_without_rows_loses_a_regression(capsys):
    own = qs.expect(1000, COLUMNS | {"site": ["yard", "mill", "dock"]})
    assert preview_declared(lambda t: qs.glm(t, "pay", ["site"]), STAFF[4:], own).notna().all(axis=None)
    assert "would suppress the whole result, because a flag, category" in capsys.readouterr().err


def test_missing_cells_and_a_join_are_followed(capsys):
    people = pd.DataFrame({"id": [f"p{at}" for at in AT], "night": STAFF["night"]})
    wages = pd.DataFrame({"id": people["id"], "pay": STAFF["pay"].where(AT > 16)})[::-1]
    left = qs.expect(60, {"id": str, "night": (0, 1)})
    right = qs.expect(60, {"id": str, "pay": (0, 500)}, missing=["pay"])

    def study(a=left, b=right):
        return a.merge(b, on="id").groupby("night")["pay"].mean()

    for function in (study, lambda a, b: study(a, b)):
        assert qs.program(function, style="pandas").preview(people, wages)[1] == STAFF["pay"][17:20].mean()
        assert "would suppress result[1], because" in capsys.readouterr().err


def test_the_style_of_numpy_is_checked_only_in_a_study_with_an_outline(capsys):
    def count_rare(a=OWN, b=OWN):
        return (a["years"] < 2).sum() + b["pay"].sum()

    qs.program(lambda a, b: count_rare(a, b)).preview(STAFF, STAFF)
    qs.program(lambda a=OWN, b=OWN: a["sued"].sum() + b["pay"].sum()).preview(STAFF, STAFF)
    assert not capsys.readouterr().err
    assert qs.program(count_rare).preview(STAFF, STAFF) == 2 + STAFF["pay"].sum()
    assert "would suppress the whole result" in capsys.readouterr().err


def test_a_study_that_would_not_run_is_previewed_with_the_reason(capsys):
    assert preview_declared(lambda t: t["pay"].max(), STAFF.assign(pay=900)) == 900
    assert "would not run, because the column pay of a has a value that" in capsys.readouterr().err


def test_a_preview_warns_if_the_key_would_match_other_rows(capsys):
    own = qs.expect(60, {"pay": (0, 500)}, key="years")
    study = qs.program(lambda a=own, b=own: a["pay"] @ b["pay"])
    study.preview(STAFF, STAFF)
    assert not capsys.readouterr().err
    study.preview(STAFF, STAFF[::-1].reset_index(drop=True))
    assert "sort each table by years" in capsys.readouterr().err


@pytest.mark.parametrize(("dtype", "mean", "is_warned"), [("Int64", 1.0, True), ("float64", 0.5, False)])
def test_a_preview_warns_if_a_study_would_ignore_a_nullable_type(capsys, dtype, mean, is_warned):
    expected = qs.expect(20, {"visits": (0, 9)}, missing=["visits"])
    study = qs.program(lambda a=expected, b=expected: (qs.concat([a, b])["visits"] > 1).mean(), style="pandas")
    table = pd.DataFrame({"visits": pd.Series([3, None] * 10, dtype=dtype)})
    assert study.preview(table, table.copy()) == mean
    assert ("a missing cell as NaN" in capsys.readouterr().err) == is_warned


def test_json_lists_the_results_with_their_rule(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_HOME", str(tmp_path / "home"))
    STAFF.to_csv("staff.csv", index=False)
    script = "import quorate.shares as qs\n@qs.program(style='pandas')\ndef f(t):\n    return t['site'].value_counts()"
    (tmp_path / "sites.py").write_text(script)
    assert main(["run", "sites.py", "--here", "--privacy", "shares", "--file", "staff.csv", "--json"]) == 0
    found, second = json.loads(capsys.readouterr().out)["study_would_suppress"]
    assert (len(second["results"]), second["rule"][:24]) == (1, "a total less the groups ")
    assert found["results"] == ["result['dock']"]
    assert "at least 5 rows" in found["rule"]
