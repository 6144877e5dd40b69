"""A small job on shares for stories: the inner product of two secret vectors."""

from __future__ import annotations

from typing import Any

import numpy as np
from tests.world.simulation.world import World

from quorate.client.draft import Draft
from quorate.jobs.requester.state import JobState
from quorate.model.job_parts.mpc_plan import Plan, PlanInput, PlanStep
from quorate.model.units import JobId
from quorate.products.shares.client.drafts import draft_of

PLAN = Plan((PlanInput((3,), 0, 100),) * 2, (), (PlanStep("dot", (0, 1), ()),), (2,))
DATA = (np.array([61, 47, 83]), np.array([2, 3, 5]))
ANSWER = b"[678]\n"
THREE = ("operator-0", "operator-1", "operator-2")


def product(**options: Any) -> Draft:
    return draft_of(PLAN, DATA, **{"run_ms": 30_000, **options})


def state_of(world: World, job: str) -> JobState:
    return world.jobs.states[JobId(bytes.fromhex(job))]


def earned(world: World, job: str) -> list[str]:
    """What the members were paid for."""
    payments = world.money.settlements[state_of(world, job).agreement_id].payments
    return [one.reason for one in payments if one.reason != "refund"]
