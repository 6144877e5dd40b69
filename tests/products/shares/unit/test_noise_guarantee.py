"""With noise, a proposal is declined, or its results hardly differ between tables that differ in one person."""

from random import Random

import pytest

pytest.importorskip("pandas", reason="needs the packages of guests")

import numpy as np
import pandas as pd
from msgspec.structs import replace
from tests.support.long_mode import sample
from tests.support.shares.noise_audit import audit, find_allowed_distance, measure_distance
from tests.support.shares.proposals import open_proposal
from tests.support.shares.studies import explain, propose_study

import quorate.shares as qs
from quorate.errors import BadPlan, BadProposal, RevealingPlan
from quorate.model.shares.study_outline import StudyNoise
from quorate.products.shares.client.studies.expansion import expand
from quorate.products.shares.client.studies.noise_terms import LIMB_BITS, NoiseTerm

pytestmark = pytest.mark.slow
ALLOWED = find_allowed_distance(1)
ROWS, TARGET = 60, 7
AT = np.arange(ROWS)
WARDS = ["heart", "lung", "burns"]
COLUMNS = {"age": (0, 110), "ward": WARDS, "cost": (0, 50_000), "ill": (0, 1)}
PLAIN = qs.expect(ROWS, COLUMNS)
NAMED = qs.expect(ROWS, COLUMNS | {"person": str})
OWN = pd.DataFrame({"person": [f"p{at}" for at in AT], "age": 20 + AT % 40, "ward": np.where(AT % 2, "heart", "lung")})
OWN = OWN.assign(cost=AT * 311, ill=AT % 5 // 4)


def with_target(**cells):
    table = OWN.copy()
    table.loc[TARGET, list(cells)] = list(cells.values())
    return table


# The person whom the proposer wants to read, and somebody else in that row.
HOSPITALS = [with_target(age=64, ward="burns", cost=50_000, ill=1), with_target(person="other", cost=0, ill=0)]


def pooled(analysis, own=OWN):
    return lambda a, b: analysis(qs.concat([a, b])), [PLAIN, PLAIN], own


def linked(analysis, **own):
    ranges = {name: (0, int(max(cells))) for name, cells in own.items()}
    expected = qs.expect(ROWS, {"person": str, **ranges})
    return lambda a, b: analysis(a.merge(b, on="person")), [expected, NAMED], OWN[["person"]].assign(**own)


def modelled(analysis, **weights):
    def study(a, b):
        x = b["age"].values - 64
        return analysis(qs.sigmoid(sum(a[name].values * x**at for at, name in enumerate(weights))), b)

    model = pd.DataFrame(weights, index=[0])
    return study, [qs.expect(1, dict.fromkeys(weights, (-50, 50))), PLAIN], model


def sum_from(t, age):
    return t[t["age"] >= age]["cost"].sum()


def weigh_by_kernel(t):
    weights = np.exp(-20 * (t["age"] - 64) ** 2)
    return (t["cost"] * weights).sum() / weights.sum()


def regress(t, **covariates):
    return qs.glm(t.assign(**covariates), "cost", list(covariates))


POWERS = {f"year{part}": np.where(part == AT // 20, 2 ** (AT % 20), 0) for part in range(3)}
AUDITED = {
    "groups beside their total": pooled(lambda t: (t.groupby("ward")["cost"].sum(), t["cost"].sum())),
    "counts of all groups": pooled(lambda t: t["ward"].value_counts()),
    "two limits": pooled(lambda t: (sum_from(t, 64), sum_from(t, 65))),
    "the difference of two limits": pooled(lambda t: sum_from(t, 64) - sum_from(t, 65)),
    "a group filled with own rows": pooled(
        lambda t: t.groupby("ward")["cost"].mean(), OWN.assign(ward="burns", cost=0)
    ),
    "kernel weights": pooled(weigh_by_kernel),
    "an indicator of 1 and 2": pooled(lambda t: regress(t, x=(t["ward"] == "burns") + 1)),
    "a peak": pooled(lambda t: regress(t, x=(t["age"] - 63).clip(0, 2) * (65 - t["age"]).clip(0, 2))),
    "splines": pooled(lambda t: regress(t, **{f"x{k}": (t["age"] - k).clip(0, 110) for k in (63, 64, 65)})),
    "a covariate for one person": linked(lambda t: qs.glm(t, "cost", ["x"]), x=(AT == TARGET) * 1),
    "powers of two": linked(lambda t: t[t["ill"] == 1]["year0"].sum(), year0=POWERS["year0"]),
    "a whole column": linked(lambda t: t[t["ill"] == 1][list(POWERS)].sum(), **POWERS),
    "a model as weights": modelled(lambda risk, t: (risk @ t["cost"].values) / risk.sum(), b0=5, b1=0, b2=-50),
    "a score": modelled(lambda risk, t: (((risk - t["ill"].values) ** 2).sum(), t["ill"].sum()), b0=20, b1=50),
    "a rate of 100 percent": pooled(lambda t: t.groupby("ward")["ill"].mean()),
    "a mean, for a second study": pooled(lambda t: t["cost"].mean()),
}


@pytest.mark.parametrize("name", AUDITED)
def test_a_crafted_proposal_stays_within_its_epsilon_and_would_not_without_noise(name):
    study, expected, own = AUDITED[name]
    proposed, neighbours = propose_study(study, expected, epsilon=1), [[own, table] for table in HOSPITALS]
    assert audit(proposed, neighbours, sample(100, large=4000)) <= ALLOWED
    assert audit(proposed, neighbours, 30, divisor=0) > ALLOWED


@pytest.mark.parametrize(
    "analysis", [lambda t: t["cost"].sum(), lambda t: (t["age"] == 64).sum()], ids=["sum", "count"]
)
def test_the_audit_fails_if_the_noise_is_halved(analysis):
    study, expected, own = pooled(analysis)
    proposed, neighbours = propose_study(study, expected, epsilon=1), [[own, table] for table in HOSPITALS]
    assert audit(proposed, neighbours, 6000) <= ALLOWED < audit(proposed, neighbours, 6000, divisor=2)


@pytest.mark.parametrize(
    ("analysis", "words"),
    [
        (lambda t: t["cost"].describe(), "a quantile, median, minimum or maximum"),
        (lambda t: t["cost"].quantile([0.5, 0.9, 1]), "a quantile"),
        (lambda t: t["cost"].rank().mean(), "ranks"),
        (lambda t: qs.kaplan_meier(t, "age", "ill", at=[50]), "a survival curve"),
        (lambda t: qs.logrank(t, "age", "ill", "ward"), "the log-rank test"),
        (lambda t: qs.glm(t, "ill", ["age"], family="binomial"), "a logistic regression, which is an iterative fit"),
        (lambda t: qs.cox(t, "age", "ill", ["cost"]), "a Cox regression"),
        (lambda t: qs.glm(t, "cost", ["age"]).predict(t).mean(), "fitted coefficients in rows"),
        (lambda t: (t["age"] > t["age"].sum() / 120).sum(), "a summary that is used in rows"),
        (lambda t: (t["age"] - t["age"].mean()).abs().sum(), "a summary that is used in rows"),
        (lambda t: (t["age"].values[:, None] < t["age"].values).sum(), "each row with every other"),
        (lambda t: (t["age"].values[:, None] + np.zeros(120, int)) @ t["cost"].values @ t["age"].values, "every other"),
    ],
)
def test_what_noise_cannot_bound_is_refused_by_name(analysis, words):
    with pytest.raises(RevealingPlan, match=f"noise cannot protect .*{words}"):
        propose_study(*pooled(analysis)[:2], epsilon=1)


def test_matched_tables_and_a_protected_single_row_are_refused():
    matched = qs.expect(ROWS, COLUMNS, key="person")
    with pytest.raises(RevealingPlan, match="matched by key="):
        propose_study(lambda a, b: (a["age"] * b["cost"]).sum(), [matched] * 2, epsilon=1)
    with pytest.raises(RevealingPlan, match="which is a single row"):
        propose_study(lambda a, b: (a["age"] * b["x"].values).sum(), [PLAIN, qs.expect(1, {"x": (0, 9)})], epsilon=1)


KEYS = 8
MANY = qs.expect(12, {"id": (0, KEYS - 1), "x": (-3, 5), "g": (0, 2)}, rows_per_key={"id": 3})
ONE = qs.expect(6, {"id": (0, KEYS - 1), "y": (2, 9), "h": (0, 1)})
OTHER = qs.expect(6, {"id": (0, KEYS - 1), "z": (-4, 1)})
EXACT = {
    "many with one": (lambda a, b: (m := a.merge(b, on="id"), (m["x"] * m["y"]).sum())[1], [MANY, ONE]),
    "one with many": (lambda a, b: a.merge(b, on="id").groupby("h")["x"].sum(), [ONE, MANY]),
    "groups after a join": (lambda a, b: a.merge(b, on="id").groupby(["g", "h"]).size(), [MANY, ONE]),
    "a left join": (lambda a, b: a.merge(b, on="id", how="left")["y"].fillna(-9).sum(), [MANY, ONE]),
    "a sign by key": (lambda a, b: (m := a.merge(b, on="id"), (m["z"] * m["h"]).sum())[1], [OTHER, ONE]),
    "there and back": (lambda a, b: b.merge(a.merge(b, on="id"), on="id")[["y_x", "y_y", "z"]].sum(), [OTHER, ONE]),
    "stacked": (lambda a, b: qs.concat([a, b]).groupby("g")["x"].sum(), [MANY, MANY]),
}


def draw_table(expected, random, *, is_honest):
    """An owner that lies may repeat a key at will. The others keep to the declaration."""
    rows, limit = expected.stand_in.rows, expected.rows_per_key[1]
    cells = {name: random.choices([one.low, one.high], k=rows) for name, one in expected.stand_in.items()}
    keys = random.sample([*range(KEYS)] * limit, rows) if is_honest else random.choices(range(3), k=rows)
    return pd.DataFrame(cells | {"id": keys})


@pytest.mark.parametrize("name", EXACT)
def test_no_random_neighbours_are_further_apart_than_the_noise_allows(name):
    study, expected = EXACT[name]
    proposed, random, limit = propose_study(study, expected, epsilon=1), Random(name), expected[1].rows_per_key[1]
    distances = []
    while len(distances) < sample(60, large=2000):
        own = draw_table(expected[0], random, is_honest=random.random() < 0.5)
        table, other = (draw_table(expected[1], random, is_honest=True) for _ in range(2))
        changed = table.copy()
        rows = random.sample(range(len(table)), limit)
        changed.iloc[rows] = other.iloc[rows]
        if changed["id"].value_counts().max() <= limit:
            distances.append(measure_distance(proposed, [[own, table], [own, changed]]))
    assert ALLOWED / 8 < max(distances) <= ALLOWED


def test_a_liar_s_repeated_keys_reach_the_bound_of_a_join_and_no_further():
    liar = pd.DataFrame({"id": [0] * 6 + [1] * 6, "x": [-3] * 6 + [5] * 6, "g": 0})
    tables = [pd.DataFrame({"id": [key, 3, 4, 5, 6, 7], "y": 9, "h": 1}) for key in (0, 1)]
    proposed = propose_study(EXACT["many with one"][0], [MANY, ONE], epsilon=1)
    assert measure_distance(proposed, [[liar, table] for table in tables]) == pytest.approx(ALLOWED / 2, rel=1e-3)


def test_each_protected_owner_adds_its_own_noise_only_to_the_sums_over_its_rows():
    def study(a, b, c):
        return a["age"].sum(), b["age"].sum(), qs.concat([b, c])["age"].sum()

    terms = explain(propose_study(study, [PLAIN] * 3, epsilon=1)).noise
    assert [term.owner for term in terms] == ["b", "b", "c"]
    assert [term.variances for term in terms] == pytest.approx(np.array([2, 2, 1]) * (110 / ALLOWED) ** 2, rel=1e-4)


def test_noise_that_is_wider_than_an_input_is_split_exactly():
    term = NoiseTerm(0, "b", (500,), 2**160)
    parts = term.draw(Random(1).randrange)
    assert all(one.low <= part.min() and part.max() <= one.high for one, part in zip(term.inputs, parts, strict=True))
    whole = sum(part.astype(object) << LIMB_BITS * at for at, part in enumerate(parts))
    assert whole.astype(float).std() == pytest.approx(2**80, rel=0.1)


def tamper(proposed, **changes):
    outline = replace(proposed.outline, **changes)
    return proposed._replace(outline=outline)


def test_an_owner_declines_a_plan_with_other_noise_than_it_derives(tmp_path):
    study, expected, _ = pooled(lambda t: t["cost"].sum())
    weak, plain = propose_study(study, expected, epsilon=100), propose_study(study, expected)
    for proposed in (weak, plain):
        with pytest.raises(BadProposal, match="does not follow from the study's outline"):
            open_proposal(tmp_path, tamper(proposed, noise=StudyNoise(1000, ("b",))))
    three = propose_study(lambda a, b, c: qs.concat([a, b, c])["cost"].sum(), [PLAIN] * 3, epsilon=1)
    outline = replace(three.outline, noise=StudyNoise(1000, ("b",)))
    columns = three.columns | {"c": three.columns["c"][:1]}
    unprotected = three._replace(
        plan=expand(outline, three.list_owned_columns()).plan, outline=outline, columns=columns
    )
    with pytest.raises(BadProposal, match="must protect each owner except the proposer"):
        open_proposal(tmp_path, unprotected)
    with pytest.raises(BadPlan, match="does not fit its edition"):
        explain(tamper(weak, edition=1))


def test_a_join_must_enforce_the_declared_rows_and_keep_its_flag_closed():
    proposed = propose_study(EXACT["many with one"][0], [MANY, ONE], epsilon=1)
    steps = [replace(s, attributes=(12, 12)) if s.operation == "lookup" else s for s in proposed.outline.steps]
    with pytest.raises(RevealingPlan, match="does not enforce the declared rows"):
        explain(tamper(proposed, steps=tuple(steps)))
    for expected in ([MANY, ONE], [OTHER, ONE]):
        flagged = propose_study(lambda a, b: a.merge(b, on="id")["y"].sum(), expected)
        with pytest.raises(RevealingPlan, match="opens whether a key is repeated"):
            explain(tamper(flagged, noise=StudyNoise(1000, ("b",))))
