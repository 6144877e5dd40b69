"""The named analyses and the functions on rows agree with plain floating-point computations of their definitions."""

import os
import warnings

import pytest

pytest.importorskip("pandas", reason="needs the packages of guests")

import numpy as np
import pandas as pd
from scipy import stats
from tests.support.shares.studies import propose_study, run_split, run_study

import quorate.shares as qs
from quorate.errors import InvalidField, NotOnShares

pytestmark = pytest.mark.slow
SEED = int(os.environ.get("QUORATE_SEED", "1"))
COVARIATES = ["age", "dose", "site"]


def draw_trial(rows=300):
    random = np.random.default_rng(SEED)
    table = pd.DataFrame({"age": random.integers(30, 90, rows), "dose": random.gamma(2, 400, rows).round(1)})
    table["site"] = random.permutation(np.resize(["east", "north", "south"], rows))
    score = (table["age"] - 60) / 30 - table["dose"] / 2000 + (table["site"] == "south") * 0.5
    table["exposure"] = random.integers(1, 5, rows)
    table["died"] = (random.random(rows) < 1 / (1 + np.exp(-score))) * 1
    table["visits"] = random.poisson(np.exp(score) * table["exposure"])
    table["pressure"] = (120 + 10 * score + random.normal(0, 5, rows)).round(2)
    table["weeks"] = np.minimum(np.ceil(random.exponential(20 * np.exp(-score))), 60).astype(int)
    table["relapsed"] = ((table["weeks"] < 60) & (random.random(rows) < 0.8)) * 1
    table.loc[:9, "dose"] = np.nan
    return table


def design(table):
    return pd.get_dummies(table[COVARIATES], drop_first=True).to_numpy(float)


def maximize(differentiate, size):
    estimates = np.zeros(size)
    for _ in range(60):
        gradient, information = differentiate(estimates)
        estimates += np.linalg.solve(information, gradient) / 2
    return estimates, np.sqrt(np.diag(np.linalg.inv(information)))


def assert_fit(found, estimates, errors):
    np.testing.assert_allclose(found["std_err"], errors, rtol=1e-4)
    np.testing.assert_allclose(found["coef"] / errors, estimates / errors, atol=1e-3)


def fit_logistic(table):
    x = np.column_stack([np.ones(len(table)), design(table)])

    def differentiate(estimates):
        fitted = 1 / (1 + np.exp(-x @ estimates))
        return x.T @ (table["died"] - fitted), x.T * (fitted * (1 - fitted)) @ x

    return maximize(differentiate, x.shape[1])


def test_logistic_regression_on_shares_with_a_filter_a_factor_and_missing_cells():
    table = draw_trial(150)
    found = run_split(lambda t: qs.glm(t[t["age"] > 35], "died", COVARIATES, family="binomial"), table, on_shares=True)
    estimates, errors = fit_logistic(table[table["age"] > 35].dropna())
    assert list(found.index) == ["Intercept", "age", "dose", "site[north]", "site[south]"]
    assert_fit(found, estimates, errors)
    np.testing.assert_allclose(found["high"] - found["low"], 2 * 1.959964 * errors, rtol=1e-4)


@pytest.mark.parametrize(
    ("excluded", "label"), [("east", "site[south]"), ("north", "site[south]"), ("south", "site[north]")]
)
@pytest.mark.parametrize(
    "fit",
    [
        lambda t: qs.glm(t, "pressure", COVARIATES),
        lambda t: qs.glm(t, "died", COVARIATES, family="binomial"),
        lambda t: qs.cox(t, "weeks", "relapsed", COVARIATES),
    ],
    ids=["linear", "logistic", "cox"],
)
def test_a_category_that_a_filter_excludes_is_left_out_even_if_it_is_the_reference(fit, excluded, label):
    table = draw_trial(150)
    table.loc[20:29, "site"] = np.nan
    expected = run_split(fit, table[table["site"] != excluded])
    found = run_split(lambda t: fit(t[t["site"] != excluded]), table)
    assert list(found.index[-2:]) == ["dose", label]
    assert_fit(found, expected["coef"], expected["std_err"])


@pytest.mark.parametrize(
    "select",
    [
        lambda a, b: a[a["site"].isin(["north", "south"]) & (a["age"] > 0)],
        lambda a, b: a[~(a["site"] == "east")].dropna(),
        lambda a, b: b.merge(a[a["site"] != "east"], on="id"),
        lambda a, b: b.merge(a[a["site"] != "east"], on="id", how="left"),
        lambda a, b: qs.concat(
            [a[(a["site"] != "east") & (a["age"] < 60)], a[(a["site"] != "east") & (a["age"] >= 60)]]
        ),
    ],
    ids=["isin", "dropna", "merge", "left merge", "concat"],
)
def test_an_exclusion_is_followed_through_other_steps(select):
    table = draw_trial(60).assign(id=range(60))
    found = qs.program(lambda a, b: qs.glm(select(a, b), "pressure", ["site"]), style="pandas")
    means = (table.dropna() if "dropna" in select.__code__.co_names else table).groupby("site")["pressure"].mean()
    expected = {"Intercept": means["north"], "site[south]": means["south"] - means["north"]}
    assert found.preview(table, table[["id"]])["coef"].to_dict() == pytest.approx(expected)


def test_a_category_that_only_the_data_leaves_empty_stops_before_payment_with_advice_that_works():
    table = draw_trial(60)
    table.loc[table["site"] == "east", "dose"] = np.nan
    with pytest.raises(NotOnShares, match="site has no complete row with 'east'") as refused:
        qs.program(lambda t: qs.glm(t, "pressure", COVARIATES), style="pandas").trace(table)
    advice = refused.value.fix.partition("t = ")[2]
    program = qs.program(lambda t: qs.glm(eval(advice, {"t": t}), "pressure", COVARIATES), style="pandas")
    assert list(program.preview(table).index) == ["Intercept", "age", "dose", "site[south]"]


@pytest.mark.parametrize("rare", ["north", "south"])
def test_a_rare_category_still_suppresses_a_fit_that_excludes_another(rare):
    table = draw_trial(90)
    table = table.drop(table.index[table["site"] == rare][4:])
    assert run_split(lambda t: qs.glm(t[t["site"] != "east"], "pressure", ["site"]), table)["coef"].isna().all()


def test_the_logrank_test_of_a_study_leaves_out_an_excluded_group():
    def compare(t):
        return qs.logrank(t[t["site"] != "north"], "weeks", "relapsed", "site")

    table = draw_trial(90)
    # A group with one to four censored rows would suppress the test, and many draws have such a group.
    table["relapsed"] = (table.groupby("site").cumcount() % 3 > 0) * 1
    expected = run_split(lambda t: qs.logrank(t, "weeks", "relapsed", "site"), table[table["site"] != "north"])
    assert run_split(compare, table).to_dict() == pytest.approx(expected.to_dict(), rel=1e-4)


def test_nearly_dependent_covariates_such_as_powers_are_fitted():
    def add_powers(t):
        return t.assign(square=t["age"] ** 2, cube=t["age"] ** 3)

    table, names = draw_trial(), ["age", "square", "cube"]
    found = run_split(lambda t: qs.glm(add_powers(t), "died", names, family="binomial"), table)
    x = np.column_stack([np.ones(len(table)), add_powers(table)[names]])

    def differentiate(estimates):
        fitted = 1 / (1 + np.exp(-x @ estimates))
        return x.T @ (table["died"] - fitted), x.T * (fitted * (1 - fitted)) @ x

    assert np.linalg.cond(np.corrcoef(x[:, 1:].T)) > 10_000
    assert_fit(found, *maximize(differentiate, 4))


def test_poisson_regression_with_an_offset():
    def analysis(t):
        return qs.glm(t.assign(time=np.log(t["exposure"])), "visits", COVARIATES, family="poisson", offset="time")

    table = draw_trial()
    used = table.dropna()
    x = np.column_stack([np.ones(len(used)), design(used)])

    def differentiate(estimates):
        fitted = np.exp(x @ estimates) * used["exposure"].to_numpy()
        return x.T @ (used["visits"] - fitted), x.T * fitted @ x

    assert_fit(run_split(analysis, table), *maximize(differentiate, x.shape[1]))


@pytest.mark.parametrize("family", ["binomial", "poisson"])
def test_a_weight_counts_a_row_as_often_as_it_says(family):
    table = draw_trial().assign(exposure=lambda t: t["exposure"] - 1)
    found = run_split(lambda t: qs.glm(t, "died", COVARIATES, family=family, weights="exposure"), table)
    repeated = table.dropna().loc[lambda t: t.index.repeat(t["exposure"])].reset_index(drop=True)
    x = np.column_stack([np.ones(len(repeated)), design(repeated)])

    def differentiate(estimates):
        fitted = np.exp(x @ estimates)
        return x.T @ (repeated["died"] - fitted), x.T * fitted @ x

    assert_fit(found, *(fit_logistic(repeated) if family == "binomial" else maximize(differentiate, x.shape[1])))


@pytest.mark.parametrize("as_proportion", [False, True])
def test_binomial_counts_and_weighted_proportions_equal_their_single_trials(as_proportion):
    table = draw_trial(150).dropna().assign(failures=lambda t: t["exposure"] * 30)

    def analysis(t):
        if not as_proportion:
            return qs.glm(t, ["visits", "failures"], COVARIATES, family="binomial")
        trials = t["visits"] + t["failures"]
        t = t.assign(share=(t["visits"] / trials).clip(0, 1), trials=trials)
        return qs.glm(t, "share", COVARIATES, family="binomial", weights="trials")

    single = [
        table.loc[table.index.repeat(table[name])].assign(died=died) for name, died in (("visits", 1), ("failures", 0))
    ]
    assert_fit(run_split(analysis, table), *fit_logistic(pd.concat(single, ignore_index=True)))


@pytest.mark.parametrize("family", ["binomial", "poisson"])
def test_rare_events_among_many_observations_keep_their_standard_errors(family):
    random = np.random.default_rng(SEED)
    table = pd.DataFrame({"age": random.integers(30, 90, 300), "people": random.integers(1000, 4000, 300)})
    table["cases"] = random.poisson(table["people"] * np.exp(-8 + (table["age"] - 60) / 30))
    table["others"] = table["people"] - table["cases"]
    # The Poisson regression gets a row for the cases of each age, and one for the others.
    rows = pd.concat([table.assign(ill=1, people=table["cases"]), table.assign(ill=0, people=table["others"])])
    if family == "poisson":
        found = run_split(lambda t: qs.glm(t, "ill", ["age"], family=family, weights="people"), rows)
    else:
        found = run_split(lambda t: qs.glm(t, ["cases", "others"], ["age"], family=family), table)
    x = np.column_stack([np.ones(300), table["age"]])

    def differentiate(estimates):
        odds = np.exp(x @ estimates)
        rates, spread = (odds, 1) if family == "poisson" else (odds / (1 + odds), 1 + odds)
        fitted = rates * table["people"].to_numpy()
        return x.T @ (table["cases"] - fitted), x.T * (fitted / spread) @ x

    assert_fit(found, *maximize(differentiate, 2))


def test_a_covariate_that_is_constant_in_each_stratum_has_no_estimate():
    table = draw_trial(120).assign(pair=np.arange(120) // 2, age=np.arange(120) // 2 * 7 % 50)
    with pytest.raises(InvalidField, match=r"age is constant.* or its strata"):
        run_split(lambda t: qs.cox(t, "weeks", "relapsed", ["age"], strata="pair"), table)


@pytest.mark.parametrize(("pairs", "on_shares"), [(1500, False), (60, True)])
def test_a_covariate_that_hardly_varies_within_matched_pairs_has_the_right_error(pairs, on_shares):
    random = np.random.default_rng(SEED)
    ages = random.integers(20, 90, (pairs, 1)) + random.integers(0, 2, (pairs, 2))
    table = pd.DataFrame({"age": ages.ravel(), "pair": np.arange(2 * pairs) // 2, "time": [1, 2] * pairs, "event": 1})
    found = run_split(lambda t: qs.cox(t, "time", "event", ["age"], strata="pair"), table, on_shares=on_shares)
    older, younger = ((ages[:, 0] - ages[:, 1] == difference).sum() for difference in (1, -1))
    assert_fit(found, np.log(older / younger), np.sqrt(1 / older + 1 / younger))


def test_covariates_whose_difference_is_lost_in_their_declared_range_are_an_error():
    random = np.random.default_rng(SEED)
    gross, tax = random.normal(400_000, 60_000, 300).astype(int), random.integers(0, 600, 300)
    table = pd.DataFrame({"gross": gross, "net": gross - tax, "moved": (random.integers(-300, 900, 300) < tax) * 1})

    def fit(highest):
        own = qs.expect(150, {"gross": (0, highest), "net": (0, highest), "moved": (0, 1)})
        study = propose_study(lambda *t: qs.glm(qs.concat(t), "moved", ["gross", "net"], family="binomial"), [own] * 2)
        return run_study(study, [table[:150], table[150:]])

    assert fit(10**6)["coef"].notna().all()
    with pytest.raises(InvalidField, match=r"differs too little .* declare a narrower range"):
        fit(10**9)


def test_a_fit_is_suppressed_if_weights_or_strata_leave_it_few_rows():
    table = draw_trial(60).assign(weight=[1] * 6 + [0] * 54, stratum=[0, 0, 0, *range(1, 58)], relapsed=1)
    for analysis in (
        lambda t: qs.glm(t, "visits", ["age", "pressure"], family="poisson", weights="weight", iterations=2),
        lambda t: qs.cox(t, "weeks", "relapsed", ["age"], strata="stratum", iterations=2),
    ):
        assert run_split(analysis, table).isna().all(axis=None)


def test_linear_regression_has_the_intervals_of_the_t_distribution():
    table = draw_trial(30)
    found = run_split(lambda t: qs.glm(t, "pressure", ["age"], level=0.9), table).loc["age"]
    line = stats.linregress(table["age"], table["pressure"])
    expected = [line.slope, line.stderr, line.pvalue, line.slope + stats.t.ppf(0.95, 28) * line.stderr]
    np.testing.assert_allclose(found[["coef", "std_err", "p_value", "high"]], expected, rtol=1e-8)


def test_without_an_intercept_the_first_column_of_text_has_all_its_categories():
    table = draw_trial(90)
    found = run_split(lambda t: qs.glm(t, "pressure", ["age", "site"], intercept=False), table)
    x = pd.get_dummies(table[["age", "site"]]).to_numpy(float)
    estimates, (squares,), *_ = np.linalg.lstsq(x, table["pressure"])
    assert list(found.index) == ["age", "site[east]", "site[north]", "site[south]"]
    assert_fit(found, estimates, np.sqrt(np.diag(np.linalg.inv(x.T @ x)) * squares / (90 - 4)))


@pytest.mark.parametrize("strata", [[], ["died", "exposure"]])
@pytest.mark.parametrize("ties", ["efron", "breslow"])
def test_cox_regression_with_many_ties(ties, strata):
    table = draw_trial()
    used = table.dropna()
    x, time, event = design(used), used["weeks"].to_numpy(), used["relapsed"].to_numpy() == 1
    stratum = used.groupby(strata).ngroup().to_numpy() if strata else time * 0

    def differentiate(estimates):
        gradient, information = x[event].sum(0), 0
        for moment, own in set(zip(time[event], stratum[event], strict=True)):
            at_risk = (time >= moment) & (stratum == own)
            tied = event & at_risk & (time == moment)
            for done in range(tied.sum()):
                weights = np.exp(x @ estimates) * (at_risk - (ties == "efron") * tied * done / tied.sum())
                gradient = gradient - np.average(x, 0, weights)
                information = information + np.cov(x.T, aweights=weights, ddof=0)
        return gradient, information

    found = run_split(lambda t: qs.cox(t, "weeks", "relapsed", COVARIATES, strata=strata, ties=ties), table)
    assert_fit(found, *maximize(differentiate, x.shape[1]))


def test_survival_curves_and_the_log_rank_test_on_shares_agree_with_scipy():
    table = draw_trial(150)

    def analysis(t):
        return qs.kaplan_meier(t, "weeks", "relapsed", at=[0, 7.5, 10], by="died"), qs.logrank(
            t, "weeks", "relapsed", "died"
        )

    curves, test = run_split(analysis, table, on_shares=True)
    samples = [
        stats.CensoredData.right_censored(one["weeks"], one["relapsed"] == 0) for _, one in table.groupby("died")
    ]
    for group, sample in enumerate(samples):
        curve = stats.ecdf(sample).sf
        with warnings.catch_warnings(action="ignore"):  # The interval is undefined where the curve is 0 or 1.
            ends = curve.confidence_interval(method="log-log")
        np.testing.assert_allclose(curves.loc[group]["survival"], curve.evaluate([0, 7.5, 10]), rtol=1e-6)
        np.testing.assert_allclose(curves.loc[group]["low"][1:], ends.low.evaluate([7.5, 10]), rtol=1e-5)
    expected = stats.logrank(*samples)
    np.testing.assert_allclose(test, [expected.statistic**2, 1, expected.pvalue], rtol=1e-4, atol=1e-6)


def test_a_curve_with_late_entries_counts_only_the_rows_that_have_entered():
    table = draw_trial(150)
    table["entered"] = np.arange(150) % 12 / 2  # some equal the time of an event, and some are after the row's own

    def analysis(t):
        return qs.kaplan_meier(t, "weeks", "relapsed", at=[4, 7.5], by="died", entry="entered")

    curves = run_split(analysis, table, on_shares=True)
    for (group, at), found in curves.iterrows():
        own = table[(table["died"] == group) & (table["entered"] < table["weeks"])]
        events = own[(own["relapsed"] == 1) & (own["weeks"] <= at)]["weeks"].value_counts()
        at_risk = np.array([((own["entered"] < one) & (one <= own["weeks"])).sum() for one in events.index])
        survival = (1 - events / at_risk).prod()
        error = survival * np.sqrt((events / (at_risk * (at_risk - events))).sum())
        np.testing.assert_allclose(found[["survival", "std_err"]], [survival, error], rtol=1e-5)


def test_a_curve_is_suppressed_until_five_rows_have_entered():
    table = pd.DataFrame({"entered": range(30), "time": range(20, 50), "event": [0, 1, 1] * 10})

    def analysis(t):
        return qs.kaplan_meier(t, "time", "event", at=[3, 4, 30], entry="entered")["survival"]

    assert list(run_split(analysis, table).isna()) == [True, False, False]


@pytest.mark.parametrize(("early", "is_shown"), [(1, False), (4, False), (5, True)])
def test_an_event_among_few_early_entries_hides_the_rest_of_the_curve(early, is_shown):
    times = [*[3, 3, 30, 30, 30][:early], *range(21, 46)]
    table = pd.DataFrame({"entered": [0] * early + [10] * 25, "time": times, "event": 1})
    found = run_split(lambda t: qs.kaplan_meier(t, "time", "event", at=[20], entry="entered"), table)["survival"][20]
    assert found == pytest.approx(3 / 5) if is_shown else np.isnan(found)


def test_a_curve_is_suppressed_after_the_end_of_the_declared_range():
    table = pd.DataFrame({"time": [*range(1, 11), *[52] * 20], "event": [1] * 10 + [0] * 20})
    assert np.isnan(run_split(lambda t: qs.kaplan_meier(t, "time", "event", at=[520]), table)["survival"][520])


def test_a_curve_is_shown_on_the_day_on_which_all_remaining_rows_are_censored():
    table = pd.DataFrame({"time": [*range(1, 11), *[52] * 20], "event": [1] * 10 + [0] * 20})
    assert run_split(lambda t: qs.kaplan_meier(t, "time", "event", at=[52]), table)["survival"][52] == pytest.approx(
        2 / 3
    )


def test_a_curve_is_suppressed_where_few_remain_and_reaches_0_for_a_single_owner():
    table = pd.DataFrame({"time": range(1, 31), "event": [0, 1, 1] * 10})

    def analysis(t):
        return qs.kaplan_meier(t, "time", "event", at=[26, 27, 30])["survival"]

    assert list(run_split(analysis, table).isna()) == [False, True, True]
    assert qs.program(analysis, style="pandas").preview(table)[30] == 0


@pytest.mark.parametrize(
    ("change", "options", "words"),
    [
        (lambda t: t.assign(died=(t["age"] > 60) * 1), {}, "not converged"),
        (lambda t: t.assign(dose=t["age"] * 2), {}, "not converged"),
        (lambda t: t.assign(dose=7), {}, "dose is constant"),
        (lambda t: t, {"iterations": 1}, "not converged"),
    ],
)
def test_a_fit_that_has_not_converged_is_an_error(change, options, words):
    program = qs.program(lambda t: qs.glm(t, "died", ["age", "dose"], family="binomial", **options), style="pandas")
    with pytest.raises(InvalidField, match=words):
        program.preview(change(draw_trial()))


def test_a_log_rank_test_that_is_written_by_hand_keeps_the_digits_of_its_wide_dividend():
    def analysis(t):
        time, event, arm = (t[name].values for name in ("weeks", "relapsed", "died"))
        at_risk = (time[:, None] <= time) * 1
        count, ties = at_risk.sum(axis=1), (at_risk * at_risk.T) @ event
        share = at_risk @ arm / np.maximum(count, 1)
        return (event * share * (1 - share) * (count - ties) / np.maximum(count - 1, 1)).sum()

    table = draw_trial()[["weeks", "relapsed", "died"]]
    assert run_split(analysis, table) == pytest.approx(analysis(table), rel=1e-6)


def test_the_sigmoid_of_a_column_keeps_its_filter_and_its_missing_cells():
    table = draw_trial()
    found = run_split(lambda t: qs.sigmoid(t[t["age"] > 50]["dose"] / 500 - 2).mean(), table)
    assert found == pytest.approx((1 / (1 + np.exp(2 - table[table["age"] > 50]["dose"] / 500))).mean(), rel=1e-6)


def test_an_outcome_with_another_range_is_refused():
    with pytest.raises(NotOnShares, match="must have only 0 and 1"):
        qs.program(lambda t: qs.glm(t, "visits", ["age"], family="binomial"), style="pandas").preview(draw_trial())


@pytest.mark.parametrize(
    ("function", "low", "high", "relative", "absolute"),
    [
        (lambda x: 1 / x, 0.001, 10**7, 2e-8, 0),
        (lambda x: x**-0.3, 0.001, 10**7, 2e-6, 2e-6),
        (np.sqrt, 0, 10**7, 2e-8, 0),
        (np.log, 0.001, 10**7, 0, 2e-8),
        (np.exp, -16, 16, 2e-6, 2e-6),
        (lambda x: 1 / (1 + np.exp(-x)), -500, 500, 0, 1e-7),
    ],
)
def test_the_functions_on_rows_keep_their_stated_errors(function, low, high, relative, absolute):
    x = np.unique(np.concatenate([np.linspace(low, high, 50), np.linspace(max(low, -3), 3, 50)]).round(3))
    table = qs.table({"x": x}, places=3, ranges={"x": (low, high)})
    found = qs.program(lambda t: function(t["x"])[:, None].sum(1)).preview(table)  # The sum needs the operators.
    np.testing.assert_allclose(found, function(x), rtol=relative, atol=absolute)
