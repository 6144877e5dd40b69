"""A small job on shares, and parties that lie in it. The world and the rogue provider of a real network share them."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import numpy as np
from msgspec.structs import replace
from tests.support.shares.share_liars import LIARS, Liar, wrong_result

from quorate.client.draft import Draft
from quorate.execute.parties.process import attempt
from quorate.execute.parties.task import PartyEnded, PartyRound, RunParty
from quorate.model.job_parts.mpc_plan import Plan, PlanInput, PlanStep
from quorate.model.serialization.codec import decode
from quorate.mpc.failures import Abort
from quorate.mpc.frames import GREETING, head_of
from quorate.mpc.plans.checker import check
from quorate.mpc.plans.cost import cost_of
from quorate.products.shares.client.drafts import draft_of

Talk = Callable[[PartyRound], PartyRound]
X, Y = np.array([3, -4, 5, 0]), np.array([7, 2, -1, 6])
PRODUCT = PlanStep("multiply", (0, 1), ())


def plan_of(*steps: PlanStep, size: int = 4, high: int = 7) -> Plan:
    """Two inputs. Each step is an output."""
    return Plan((PlanInput((size,), -high, high),) * 2, (), steps, tuple(range(2, 2 + len(steps))))


PLAN = plan_of(PRODUCT, PlanStep("less", (2, 0), ()))
ROUNDS = cost_of(check(replace(PLAN, is_packed=True))).rounds
"""Under the newest protocol. The unpacked engine takes a few more."""
ANSWER = [(X * Y).tolist(), (X * Y < X).tolist()]
MOMENTS = ("greeting", "slot", 0, 1, 2, ROUNDS // 3, ROUNDS // 2, ROUNDS - 1, "claim", "delivery")
"""When a provider is killed: just before it would do that, or send the frames of that round."""
AFTER_THE_WORK = MOMENTS[-2:]


def small_job(**options: Any) -> Draft:
    return draft_of(PLAN, [X, Y], **options)


def answer_of(result: Any) -> list[Any]:
    return [array.tolist() for array in result.arrays()]


def number_of(frame: bytes) -> int | None:
    """None for a greeting."""
    head = head_of(frame)
    return head.number if head and head.kind != GREETING else None


def is_moment(moment: str | int, frame: bytes) -> bool:
    if number_of(frame) is None:
        return moment == "greeting" or (moment == "slot" and b"ready" in frame)
    return number_of(frame) == moment


def lying(liar: Liar) -> Callable[[RunParty, Talk], PartyEnded]:
    def run(order: RunParty, talk: Talk) -> PartyEnded:
        def exchange(messages: Any) -> Any:
            if heard := talk(PartyRound(dict(messages))).messages:
                return heard
            raise Abort("gone")

        false = liar(decode(order.plan, Plan), order.place, exchange)
        return attempt(order, lambda said: PartyRound(dict(false(said.messages))))

    return run


def with_a_wrong_result(order: RunParty, talk: Talk) -> PartyEnded:
    ended = attempt(order, talk)
    return replace(ended, result=ended.result and wrong_result(ended.result))


ATTEMPTS = {name: lying(liar) for name, liar in LIARS.items()} | {"wrong_result": with_a_wrong_result}
FRAME_FAULTS: dict[str, Callable[[bytes], list[bytes]]] = {
    "cut": lambda frame: [frame[:-1]],
    "cut_in_the_head": lambda frame: [frame[:35]],
    "repeated": lambda frame: [frame, frame],
    "altered": lambda frame: [frame[:-1] + bytes([frame[-1] ^ 1])],
}
