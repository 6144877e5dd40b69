"""The published receipts and plans: our own verifier finds what the set says. The SDKs are held to the same set."""

from __future__ import annotations

import json

import pytest
from tests.support.shares import plan_vectors
from tests.support.verification.published_receipts import Case, cases, file_of, finding, unpublished

from quorate.model.job_parts.mpc_plan import OPERATIONS, Plan
from quorate.model.serialization.codec import decode
from quorate.receipt.verify import STEPS

pytestmark = pytest.mark.slow

CASES = cases()


@pytest.mark.parametrize("case", [case for case in CASES if case["step"] < 0], ids=lambda case: case["name"])
def test_each_good_one_has_its_outcome_and_line(case: Case) -> None:
    assert finding(file_of(case), case["network"]) == {"outcome": case["outcome"], "step": -1, "line": case["line"]}


@pytest.mark.parametrize("step", range(len(STEPS)))
def test_each_fails_at_its_step(step: int) -> None:
    found = {case["name"]: finding(file_of(case), case["network"])["step"] for case in CASES if case["step"] == step}
    assert set(found.values()) == {step}, found


def test_every_forgery_of_the_table_is_published() -> None:
    assert not unpublished(), "write them anew: make vectors"


def test_the_published_plans_have_their_costs_and_every_operation() -> None:
    rows = json.loads(plan_vectors.PATH.read_text())
    costs = {decode(bytes.fromhex(row["plan"]), Plan): row["cost"] for row in rows}
    assert costs == {plan: plan_vectors.cost(plan) for plan in costs}, "write them anew: make vectors"
    assert [row["closed"] for row in rows] == [
        plan_vectors.is_closed(decode(bytes.fromhex(row["plan"]), Plan)) for row in rows
    ]
    assert {step.operation for plan, cost in costs.items() if cost for step in plan.steps} == set(OPERATIONS)
