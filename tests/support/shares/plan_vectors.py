"""Writes tests/vectors/plans.json: plans with their costs, or without if they must be refused. A reader of the receipt
of a job on shares has to compute these. `closed` says whether several owners may use the plan."""

from __future__ import annotations

import json
import struct
from collections.abc import Iterator
from itertools import chain
from math import prod
from random import Random

from msgspec.structs import replace
from tests.support.repository import ROOT
from tests.support.shares.share_runs import packed, plan_of, signed

from quorate.errors import BadPlan
from quorate.model.job_parts.mpc_plan import OPERATIONS, Plan, PlanConstant, PlanInput, PlanOperation, PlanStep
from quorate.model.serialization.codec import encode
from quorate.mpc.plans.checker import _OPERATIONS, check
from quorate.mpc.plans.cost import cost_of
from quorate.mpc.plans.several_owners import require_closed

PATH = ROOT / "tests" / "vectors" / "plans.json"
SHAPES = ((3,), (3, 3), (2, 3), (3, 1), (3000, 3))


def cost(plan: Plan) -> dict[str, int] | None:
    try:
        found = cost_of(check(plan))
    except BadPlan:
        return None
    return {"rounds": found.rounds, "sent_bytes": found.sent_bytes, "fuel": found.fuel}


def is_closed(plan: Plan) -> bool:
    try:
        require_closed(check(plan))
    except BadPlan:
        return False
    return True


def _study_plans() -> Iterator[Plan]:
    """Random steps seldom reach `permute`, the limits of these three operations, or the rule for several owners."""
    checks = ("check_range", (0,)), ("check_range", (1,))
    for bits, rows in ((1, 1), (2, 5), (4, 700), (5, 8192), (7, 16384), (8, 16385), (40, 50_000), (64, 3)):
        inputs = [signed(bits, rows), signed(3, rows, 2)]
        yield plan_of(inputs, *checks, ("rank", (2,)), ("permute", (4, 3), 0), ("permute", (4, 5), 1))
        yield plan_of(inputs, ("rank", (0,)), ("absolute", (1,)), checks[1], ("permute", (2, 3), 1), ("shift", (3,), 1))
    for low, high in ((0, 0), (5, 20), (5, 21), (2**59, 2**59 + 1)):
        yield from (plan_of([PlanInput((4,), low, high)], (operation, (0,))) for operation in ("check_range", "rank"))
    yield from (plan_of([signed(2, rows), signed(2, 1 << 23)], *checks) for rows in (1 << 23, (1 << 23) + 1))
    yield from (plan_of([signed(bits, 4)], ("multiply", (0, 0)), ("rank", (1,))) for bits in (34, 35))
    # The values are two vectors, a matrix, a scalar, a constant, the checked first vector, and its ranks.
    inputs = [signed(4, 4), signed(4, 4), signed(4, 3, 4), signed(4)]
    for steps in (
        *([("check_range", (at,))] for at in (3, 4, 5)),
        *([("rank", (at,))] for at in (1, 2, 3, 4, 6)),
        *([("permute", (6, at), 0)] for at in (1, 2, 3, 4, 6)),
        *([("permute", (6, 5), attribute)] for attribute in (-1, 1, 2)),
        *([("permute", (6, at), 0), ("less", (7, 5))] for at in (1, 4, 5)),
        *([("less", (5, at))] for at in (0, 1, 6)),
        [("permute", (5, 1), 0)],
        [("reshape", (6,), 4), ("permute", (7, 1), 0)],
        [("multiply", (5, 1)), ("shift", (7,), 2)],
    ):
        yield plan_of(inputs, checks[0], ("rank", (5,)), *steps, constants=[[3, 1, 2, 0]])


def _packed_plans() -> Iterator[Plan]:
    """The limits of the packed engine's gates, its clamps, and the checks that bound its memory."""
    for bits in (2, 3, 32, 33, 58, 59, 60, 61, 64):
        yield from (plan_of([signed(bits, rows)], ("less", (0, 1)), constants=[0]) for rows in (1, 64, 65, 100_000))
        yield from (plan_of([signed(bits, 9)], ("shift", (0,), dropped)) for dropped in (1, 57, 58, 62, 63))
    for bits, floor, ceiling in ((9, 0, 5), (9, 5, 5), (9, [[0], [1]], 5), (59, 0, 5), (60, 0, 5), (9, 0, 2**59)):
        for first in ((0, 1), (1, 0)):
            yield plan_of([signed(bits, 4)], ("maximum", first), ("minimum", (3, 2)), constants=[floor, ceiling])
    for rows in (5000, 14_563, 14_564, 300_000):
        turns = ([("absolute", (at,)), ("multiply", (at + 1, 0)), ("shift", (at + 2,), 20)] for at in range(0, 21, 3))
        yield plan_of([signed(20, rows)], *chain.from_iterable(turns))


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
    both = [*plans(seed, turns), *_study_plans(), *_packed_plans()]
    rows = (
        json.dumps({"cost": cost(plan), "closed": is_closed(plan), "plan": encode(plan).hex()})
        for plan in (*both, *map(packed, both))
    )
    return "[\n" + ",\n".join(rows) + "\n]\n"


if __name__ == "__main__":
    PATH.write_text(text())
