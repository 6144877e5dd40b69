"""What the proposer gets from a study with noise: estimates whose standard errors include it."""

import re

import pytest

pytest.importorskip("pandas", reason="needs the packages of guests")

import numpy as np
import pandas as pd
from tests.support.shares.proposals import open_proposal
from tests.support.shares.studies import propose_study, run_study

import quorate.shares as qs

pytestmark = pytest.mark.slow
ROWS = 2000
EXPECTED = qs.expect(
    ROWS, {"year": (1980, 2020), "dose": (0, 2), "pay": (0, 200), "site": list("abc")}, places={"dose": 1}
)


def draw_tables(seed):
    random = np.random.default_rng(seed)
    year, dose = random.integers(1980, 2021, 2 * ROWS), random.integers(0, 21, 2 * ROWS) / 10
    pay = np.rint(100 + 1.5 * (year - 2000) - 10 * (dose - 1) + random.uniform(-40, 40, 2 * ROWS))
    table = pd.DataFrame({"year": year, "dose": dose, "pay": pay, "site": random.choice(["a", "b"], 2 * ROWS)})
    return [table[:ROWS], table[ROWS:]]


def propose(analysis, epsilon):
    return propose_study(lambda a, b: analysis(qs.concat([a, b])), [EXPECTED] * 2, epsilon=epsilon)


def describe(t):
    return (
        t["year"].mean(),
        t[t["dose"] > 1]["pay"].std(),
        t.groupby("site")["pay"].agg(["count", "sum", "mean", "var"]),
    )


def test_with_little_noise_the_results_are_those_of_pandas_also_on_shares():
    tables = draw_tables(0)
    found, expected = run_study(propose(describe, 1000), tables, on_shares=True), describe(pd.concat(tables))
    assert found[:2] == pytest.approx(expected[:2], rel=0.01)
    np.testing.assert_allclose(found[2][:2], expected[2], rtol=0.02)
    assert found[2].loc["c", ["mean", "var"]].isna().all()


@pytest.mark.parametrize("intercept", [True, False])
def test_a_regression_with_little_noise_is_the_exact_one(intercept):
    def fit(t):
        table = qs.glm(t, "pay", ["year", "dose"], intercept=intercept)
        return table[["coef", "std_err"]], table.deviance

    tables = draw_tables(0)
    found, exact = (run_study(propose(fit, epsilon), tables) for epsilon in (1000, None))
    np.testing.assert_allclose(found[0], exact[0], rtol=0.01)
    assert found[1] == pytest.approx(exact[1], rel=0.01)


def test_the_intervals_of_a_regression_cover_the_truth_although_the_noise_dominates():
    proposed = propose(lambda t: qs.glm(t, "pay", ["year", "dose"]), 1)
    fits = [run_study(proposed, draw_tables(seed), seed=seed) for seed in range(200)]
    scores = np.array([(fit["coef"] - [110 - 3000, 1.5, -10]) / fit["std_err"] for fit in fits])
    np.testing.assert_allclose(scores.std(0), 1, atol=0.15)
    np.testing.assert_allclose(scores.mean(0), 0, atol=0.25)
    exact = run_study(propose(lambda t: qs.glm(t, "pay", ["year", "dose"]), None), draw_tables(0))
    assert (fits[0]["std_err"] > 1.5 * exact["std_err"]).all()


def test_the_standard_error_of_a_mean_includes_the_noise():
    proposed = propose(lambda t: t[t["dose"] > 1].groupby("site")["year"].agg(["mean", "sem"]), 0.3)
    found = [run_study(proposed, draw_tables(seed), seed=seed).loc["a"] for seed in range(200)]
    assert np.std([(one["mean"] - 2000) / one["sem"] for one in found]) == pytest.approx(1, abs=0.15)
    assert found[0]["sem"] > 1.5 * np.sqrt(140 / 950)


def test_a_regression_that_the_noise_drowns_is_nan_and_keeps_the_other_results(capfd):
    count, fit = run_study(propose(lambda t: (t["dose"].sum(), qs.glm(t, "pay", ["year"])), 0.01), draw_tables(0))
    assert np.isfinite(count)
    assert fit.isna().all(axis=None)
    assert "its noise is too large for its covariates" in capfd.readouterr().err


def test_the_proposer_sees_the_size_of_the_noise_and_an_owner_its_guarantee(tmp_path):
    proposed = propose(lambda t: t["dose"].sum(), 1)
    work = open_proposal(tmp_path, proposed)
    shown = float(re.search(r"standard deviation ([\d.]+)", work.reading(None).lines["result 1"])[1])
    tables = draw_tables(0)
    assert np.std([run_study(proposed, tables, seed=seed) for seed in range(300)]) == pytest.approx(shown, rel=0.15)
    reading = work.reading(1)
    assert (reading.epsilon, next(iter(reading.lines))) == (1, "privacy")
    assert "epsilon 1 and delta 1e-05. It protects one row" in reading.lines["privacy"]
