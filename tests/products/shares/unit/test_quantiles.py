"""Medians and quantiles of secrets equal those of numpy, and open nothing else."""

from __future__ import annotations

import numpy as np
import pytest
from tests.support.shares.share_runs import ends_of, outputs_of

import quorate.shares as qs
from quorate.errors import BadPlan, NotOnShares
from quorate.mpc.plans.checker import check
from quorate.mpc.plans.several_owners import require_closed
from quorate.products.shares.client.owners.propose import study_of
from quorate.products.shares.client.tracing.quantiles import VALUES_MAX

LEVELS = [0, 0.1, 1 / 3, 0.5, np.pi / 4, 0.999, 1]


@pytest.mark.parametrize(
    "values", [[7], [0, 0], [8, 8, 0, 8], [-4, 4, -4, 3, 0], [1.25, -0.5, 9.75, 1.25], [-(2**63), 2**63 - 1, 5, 2**62]]
)
def test_ties_signs_and_the_ends_of_the_range(values: list[float]) -> None:
    found = qs.library.quantile.preview(np.array(values), LEVELS)
    assert list(found.values()) == pytest.approx(np.quantile(np.array(values, float), LEVELS), 1e-12)


@pytest.mark.slow
def test_axes_and_shapes_are_those_of_numpy() -> None:
    cube = np.random.default_rng(5).integers(-7, 8, (3, 4, 5))
    for function in (
        lambda x: np.median(x, 1),
        lambda x: np.percentile(x, [2.5, 99.9], axis=(0, 2), keepdims=True),
        lambda x: qs.quantile(x, q=[0.3], axis=-1),
        lambda x: qs.median(abs(x - qs.median(x))),
        lambda x: np.percentile(x.std(0), [10, 50]),
    ):
        np.testing.assert_allclose(qs.program(function).preview(cube), function(cube), 1e-12, strict=True)


@pytest.mark.slow
def test_three_parties_open_the_median_and_not_its_neighbours() -> None:
    one, other = (qs.library.median.trace(qs.secret(x, range=(0, 7))) for x in ([6, 0, 7, 1], [3, 3, 4, 5]))
    assert one.plan == other.plan
    for traced in (one, other):
        assert outputs_of(traced.plan, ends_of(traced.plan, traced.arrays)) == [7]  # in halves


def test_refusals() -> None:
    with pytest.raises(BadPlan, match=r"250,001 values are too many .*; limit: 250,000"):
        qs.library.median.trace(np.zeros(VALUES_MAX + 1, int))
    with pytest.raises(BadPlan, match="0 to 1"):
        qs.library.quantile.trace(np.arange(3), 50)
    with pytest.raises(NotOnShares, match="do not support the method 'nearest'"):
        qs.program(lambda x: np.percentile(x, 50, method="nearest")).trace(np.arange(3))
    each = qs.expect(10, {"x": (0, 3)})
    study = study_of(qs.program(lambda a=each, b=each: np.median(np.append(a["x"], b["x"]))))
    require_closed(check(study.plan))
    assert [step.operation for step in study.plan.steps[:2]] == ["check_range"] * 2
