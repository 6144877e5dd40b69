"""Writes tests/vectors/plans.json: plans with their costs, or without if they must be refused. A reader of the receipt
of a job on shares has to compute these."""

from __future__ import annotations

import json
import struct
from collections.abc import Iterator
from math import prod
from random import Random

from msgspec.structs import replace
from tests.support.repository import ROOT

from quorate.errors import BadPlan
from quorate.model.job_parts.mpc_plan import OPERATIONS, Plan, PlanConstant, PlanInput, PlanOperation, PlanStep
from quorate.model.serialization.codec import encode
from quorate.mpc.plans.checker import _OPERATIONS, check
from quorate.mpc.plans.cost import cost_of

PATH = ROOT / "tests" / "vectors" / "plans.json"
SHAPES = ((3,), (3, 3), (2, 3), (3, 1), (3000, 3))


def cost(plan: Plan) -> dict[str, int] | None:
    try:
        found = cost_of(check(plan))
    except BadPlan:
        return None
    return {"rounds": found.rounds, "sent_bytes": found.sent_bytes, "fuel": found.fuel}


def _begun(dice: Random) -> Plan:
    highs = [2 ** dice.choice((1, 3, 6, 20, 59)) - 1 for _ in range(2)]
    inputs = [PlanInput(dice.choice(SHAPES), dice.choice((0, -high - 1)), high) for high in highs]
    shape = dice.choice(SHAPES[:3])
    constant = PlanConstant(shape, b"".join(struct.pack("<q", dice.randrange(3)) for _ in range(prod(shape))))
    return Plan((*inputs, PlanInput((3,), 0, 1)), (constant,), (), (0,))


def _longer(plan: Plan, operation: PlanOperation, dice: Random) -> Plan:
    row, count = _OPERATIONS[operation], len(plan.inputs) + len(plan.constants) + len(plan.steps)
    operands = [min(dice.randrange(count + 3), count - 1) for _ in range(row.operands or dice.randint(1, 3))]
    wanted = dice.randint(1, 3) if row.attributes is None else row.attributes
    step = PlanStep(operation, tuple(operands), tuple(dice.randint(-1, 3) for _ in range(wanted)))
    return replace(plan, steps=(*plan.steps, step), outputs=(count,))


def plans(seed: int, turns: int) -> Iterator[Plan]:
    """Each operation begins some plans. A comparison follows in most, because its cost shows the range."""
    dice = Random(seed)
    for turn in range(turns):
        for first in OPERATIONS:
            plan, refused = _begun(dice), []
            for operation in (first, "absolute", *dice.sample(OPERATIONS, 6))[: (1, 2, 5, 8)[turn % 4]]:
                tries = (_longer(plan, operation, dice) for _ in range(40))
                plan = next((each for each in tries if cost(each) or refused.append(each)), plan)
            yield from (plan, *refused[:1])


def text(seed: int = 1, turns: int = 8) -> str:
    rows = (json.dumps({"cost": cost(plan), "plan": encode(plan).hex()}) for plan in plans(seed, turns))
    return "[\n" + ",\n".join(rows) + "\n]\n"


if __name__ == "__main__":
    PATH.write_text(text())
