"""What a newcomer does first must not show data, and a refusal must lead somewhere."""

from __future__ import annotations

from pathlib import Path

import pytest

pytest.importorskip("numpy", reason="needs the extra [shares]")

import numpy as np

import quorate.shares as qs
from quorate.errors import BadTable, NotOnShares

AGE, COST = np.random.default_rng(1).integers(1, 100, (2, 17))
PATIENTS = qs.table({"age": AGE, "cost": COST})
MISTAKES = {
    "list": lambda x, given: x @ given,
    "array from outside": lambda x, _: (COST * x).sum(),
    "values of a table": lambda x, _: x @ PATIENTS["cost"].values,
    "mask": lambda x, _: x[COST > 50].sum(),
    "list to look for": lambda x, given: np.isin(x, given).sum(),
    "inside a list": lambda x, given: qs.stack([x, given]).sum(),
    "keyword": lambda x, given: np.average(x, weights=given),
    "mixed with a public array": lambda x, _: x @ (qs.public(AGE) * COST),
}


@pytest.mark.parametrize("mistake", MISTAKES)
def test_a_column_does_not_become_public_by_mistake(mistake: str) -> None:
    with pytest.raises(NotOnShares, match=r"mistakes.py, line \d+: 17 values .*qs.secret.*qs.public"):
        qs.program(MISTAKES[mistake]).draft(AGE, COST.tolist())


@pytest.mark.parametrize("mark", [qs.secret, qs.public])
def test_both_marks_work_inside_and_outside(mark) -> None:
    inside, outside = qs.program(lambda x: x @ mark(COST)), qs.program(lambda x, y: x @ (y[::-1] - y.sum()))
    assert inside.preview(AGE) == AGE @ COST
    assert outside.preview(AGE, mark(COST.tolist())) == AGE @ (COST[::-1] - COST.sum())
    assert bool(inside.trace(AGE).plan.constants) == (mark is qs.public)


@pytest.mark.parametrize("y", [COST[:16], np.ones(17), np.arange(17), np.linspace(0, 0.7, 17), 3 * np.eye(17)])
def test_few_values_and_patterns_need_no_mark(y) -> None:
    assert qs.program(lambda x: x @ y).preview(AGE[: len(y)]) == pytest.approx(AGE[: len(y)] @ y)


def test_a_histogram_takes_many_edges() -> None:
    assert sum(qs.library.histogram.preview(AGE, [n * n for n in range(20)]).values()) == 17


def test_refusals_of_tables_lead_somewhere() -> None:
    with pytest.raises(BadTable, match="pass the whole table"):
        PATIENTS[["age", "cost"]]


def test_the_image_of_a_provider_installs_the_extra() -> None:
    lines = (Path(__file__).parents[4] / "deploy" / "Containerfile").read_text().splitlines()
    copied, installed = (line for line in lines if "requirements-shares.lock" in line)
    assert copied.startswith("COPY")
    assert "--require-hashes" in installed
