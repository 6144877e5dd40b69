"""Runs a traced program through three real parties in this process."""

from __future__ import annotations

from typing import Any

from tests.support.shares.share_runs import SEED, ends_of

from quorate.mpc.dealer import join
from quorate.mpc.plans.checker import check
from quorate.mpc.plans.cost import cost_of
from quorate.products.shares.client.sessions.postprocessing import finished
from quorate.products.shares.client.tracing.tracer import Traced


def by_three(traced: Traced) -> Any:
    """The program's value. The parties must have used the rounds and bytes that the plan's cost says."""
    ends, cost = ends_of(traced.plan, traced.arrays), cost_of(check(traced.plan))
    assert {(end.rounds, end.sent_bytes) for end in ends.values()} == {(cost.rounds, cost.sent_bytes)}
    joined = join(traced.plan, SEED, {place: end.result for place, end in ends.items()})
    assert not joined.wrong
    return finished(traced.finish, joined.outputs)


def operations_of(traced: Traced) -> set[str]:
    return {step.operation for step in traced.plan.steps}
