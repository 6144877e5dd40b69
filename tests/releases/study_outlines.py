"""Small studies that together use each routine and each rule of the suppression, and the form in which they are frozen.

An owner accepts a proposal only if its own expansion of the outline is the proposed plan. The studies here may change,
because each release has its own copy of their outlines.
"""

from __future__ import annotations

from collections.abc import Callable
from datetime import date
from hashlib import sha256
from typing import Any

import msgspec
import numpy as np
from tests.support.shares.studies import propose_study

import quorate.shares as qs
from quorate.model.job_parts.mpc_plan import Plan, PlanInput
from quorate.model.proposal_files import ProposalSheet
from quorate.model.serialization.codec import decode, encode
from quorate.products.shares.client.owners.propose import Proposed
from quorate.products.shares.client.studies.expansion import expand
from quorate.products.shares.client.studies.operations import OwnedColumn

SPECIMEN = "studies/outlines.json"
BUDGET_SPECIMEN = "studies/budget.tar.xz"
COLUMNS = {"age": (18, 90), "days": (1, 400), "died": (0, 1), "visits": (0, 6), "share": (0, 1), "pay": (1, 10**9)}
PATIENTS = qs.expect(40, COLUMNS | {"ward": ["a", "b", "c"], "person": str}, places={"share": 2}, missing=["age"])
NUMBERS = qs.expect(40, COLUMNS, key="person")
MODEL = qs.expect(1, {"weight": (-3, 3)}, places={"weight": 2})
STAYS = qs.expect(90, {"person": str, "day": (date(2020, 1, 1), date(2024, 12, 31))}, rows_per_key={"person": 4})
FIT = {"covariates": ["age", "ward"], "iterations": 4}
OF_POOLED_ROWS: dict[str, Callable[[Any], Any]] = {
    "quotients": lambda t: ((t["age"] / t["days"]).mean(), (t["pay"] / t["days"]).sum(), (1 / -t["pay"]).sum()),
    "roots and logarithms": lambda t: [f(t[name]).mean() for f in (np.sqrt, np.log) for name in ("days", "pay")],
    "exp and sigmoid": lambda t: (np.exp(t["share"]).mean(), qs.sigmoid(t["days"] - 50).mean()),
    "groups": lambda t: t.groupby(["ward", "died"])["age"].agg(["count", "mean", "std", "max"]),
    "ranks": lambda t: (t["days"].rank() * t["died"]).sum(),
    "quantiles": lambda t: (t["age"].quantile([0.25, 0.9]), t.groupby("ward")["days"].median()),
    "conditions": lambda t: t["days"].where(t["visits"] > 2, 7)[(t["age"] >= 65) | t["age"].isna()].sum(),
    "covariances": lambda t: t[["age", "days", "died"]].cov(),
    "linear": lambda t: qs.glm(t[t["visits"] > 0], "days", **FIT),
    "logistic": lambda t: qs.glm(t, "died", family="binomial", **FIT),
    "logistic with weights": lambda t: qs.glm(t, "died", family="binomial", weights="visits", **FIT),
    "logistic of proportions": lambda t: qs.glm(t, "share", family="binomial", **FIT),
    "logistic of counts": lambda t: qs.glm(t, ["visits", "days"], family="binomial", **FIT),
    "poisson": lambda t: qs.glm(t, "visits", ["age"], family="poisson"),
    "poisson with weights": lambda t: qs.glm(t, "days", family="poisson", offset="share", weights="visits", **FIT),
    "cox with Efron's ties": lambda t: qs.cox(t, "days", "died", **FIT),
    "cox with Breslow's ties": lambda t: qs.cox(t, "days", "died", ["age"], ties="breslow"),
    "cox with strata": lambda t: qs.cox(t, "days", "died", strata="visits", **FIT),
    "cox with strata and Breslow's ties": lambda t: qs.cox(t, "days", "died", strata="visits", ties="breslow", **FIT),
    "survival": lambda t: [qs.kaplan_meier(t, "days", "died", at=[30, 365], by=by) for by in (None, "ward")],
    "survival with entries": lambda t: qs.kaplan_meier(t, "days", "died", at=[30], by="ward", entry="visits"),
    "logrank": lambda t: qs.logrank(t, "days", "died", "ward"),
    "a second group": lambda t: (t.groupby(["ward", "died"])["days"].sum(), t.groupby("ward")["days"].sum()),
    "linear in rows": lambda t: qs.glm(t, "days", **FIT).predict(t).var(),
    "logistic in rows": lambda t: use_fit(qs.glm(t, "died", family="binomial", weights="share", **FIT), t),
    "poisson in rows": lambda t: use_fit(qs.glm(t, "visits", family="poisson", weights="days", **FIT), t),
    "cox in rows": lambda t: use_fit(qs.cox(t, "days", "died", **FIT), t),
}


def use_fit(fit: Any, t: Any) -> Any:
    return fit.deviance, fit.predict(t, which="linear").mean()


def summarize_stays(a: Any, b: Any) -> Any:
    t = b.merge(a[["person", "days", "ward"]], on="person")
    t["waited"] = (t["day"] - date(2020, 1, 1)).dt.days
    return t.groupby("ward")["waited"].mean(), qs.glm(t, "waited", ["days"])


def summarize_linked_rows(a: Any, b: Any) -> Any:
    b = b.assign(late=b["days"].where(b["visits"] > 2, 1))[["person", "age", "died", "late"]]
    both = [a[["person", "pay"]].merge(b, on="person", how=how) for how in ("inner", "left")]
    return [(t[t["died"] == 1]["pay"].mean(), t["age"].mean(), t["late"].sum()) for t in both]


def summarize_arrays(a: Any, b: Any) -> Any:
    matrix = np.stack([a["age"] + (a["visits"] > 2), b["days"] * b["died"]], axis=1)
    pairs = (a["age"][:, None] < b["days"][None, :]).sum()
    return matrix.T @ matrix, np.cumsum(matrix.sum(axis=0)).sum(), matrix.sum(axis=1).max(), pairs


def compare_with_summaries(a: Any, b: Any) -> Any:
    totals = np.stack([a["visits"].sum(), (b["days"] * b["died"]).sum()])
    matrix = np.stack([np.maximum(a["age"], 30), np.minimum(abs(b["days"] - 9), 99)], axis=1)
    return (matrix[:, 0] > totals @ totals).sum(), (matrix[:, [1, 0]] > totals).sum(axis=0)


def propose_all() -> dict[str, Proposed]:
    pooled = {
        name: propose_study(lambda a, b, study=study: study(qs.concat([a, b])), [PATIENTS] * 2)
        for name, study in OF_POOLED_ROWS.items()
    }
    return pooled | {
        "joins": propose_study(summarize_linked_rows, [PATIENTS] * 2),
        "many rows with one": propose_study(summarize_stays, [PATIENTS, STAYS]),
        "noise after a join": propose_study(summarize_stays, [PATIENTS, STAYS], epsilon=1),
        "wide noise": propose_study(lambda a, b: qs.concat([a, b])["pay"].var(), [PATIENTS] * 2, epsilon=0.5),
        "arrays with a higher minimum": propose_study(summarize_arrays, [NUMBERS] * 2, "numpy", min_rows=11),
        "summaries in conditions": propose_study(compare_with_summaries, [NUMBERS] * 2, "numpy"),
        "parameters": propose_study(lambda a, b: (a["days"] * b["weight"].values > 9).sum(), [PATIENTS, MODEL]),
    }


def digest_plan(plan: Plan) -> str:
    return sha256(encode(plan)).hexdigest()


def record_study(proposed: Proposed) -> dict[str, Any]:
    """Return the sheet as a proposal has it, the owner, table and range of each column, and the plan's digest."""
    owned = proposed.list_owned_columns()
    sheet = ProposalSheet(bytes(32), tuple(one.column for one in owned), proposed.key, 0, 0, proposed.outline)
    inputs = msgspec.json.encode([(one.owner, one.table, one.given) for one in owned]).decode()
    return {"sheet": encode(sheet).hex(), "inputs": inputs, "plan": digest_plan(proposed.plan)}


def expand_recorded(study: dict[str, Any]) -> Plan:
    sheet = decode(bytes.fromhex(study["sheet"]), ProposalSheet)
    inputs = msgspec.json.decode(study["inputs"], type=list[tuple[str, int, PlanInput]])
    pairs = zip(inputs, sheet.columns, strict=True)
    columns = [OwnedColumn(owner, table, column, given) for (owner, table, given), column in pairs]
    return expand(sheet.outline, columns).plan
