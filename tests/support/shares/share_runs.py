"""Writes small plans by hand, and runs three parties on them in this process."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any

import numpy as np
from msgspec.structs import replace

from quorate.crypto.digests import digest
from quorate.model.job_parts.mpc_plan import Plan, PlanInput, PlanStep
from quorate.mpc import dealer, local_parties
from quorate.mpc.plans.arrays import constant_of
from quorate.mpc.rounds import Exchange

SEED = digest("test", b"deal")


def signed(bits: int, *shape: int) -> PlanInput:
    return PlanInput(shape, -(1 << bits - 1), (1 << bits - 1) - 1)


def plan_of(inputs: Sequence[PlanInput], *steps: tuple, constants: Sequence[Any] = (), outputs: int = 1) -> Plan:
    """A step is its operation, its operands, and then its attributes. The last values are the outputs."""
    made = tuple(PlanStep(operation, operands, tuple(attributes)) for operation, operands, *attributes in steps)
    count = len(inputs) + len(constants) + len(steps)
    return Plan(tuple(inputs), tuple(map(constant_of, constants)), made, tuple(range(count - outputs, count)))


def packed(plan: Plan) -> Plan:
    return replace(plan, is_packed=True)


def inputs_for(plan: Plan, seed: int = 0) -> list[np.ndarray]:
    random = np.random.default_rng(seed)
    return [random.integers(given.low, given.high, given.shape, endpoint=True) for given in plan.inputs]


def secrets_of(attempt: int = 0) -> dict[tuple[int, int], bytes]:
    return {pair: digest("test", f"{pair} {attempt}".encode()) for pair in ((1, 2), (1, 3), (2, 3))}


def ends_of(
    plan: Plan, inputs: Sequence[np.ndarray], wraps: Mapping[int, Callable] | None = None, attempt: int = 0
) -> dict[int, Any]:
    """How each place ends. `wraps` has a liar or a listener for some places."""

    def wrap(place: int, exchange: Exchange) -> Exchange:
        return wraps[place](plan, place, exchange) if wraps and place in wraps else exchange

    return local_parties.run_three(plan, dealer.deal(plan, inputs, SEED), secrets_of(attempt), wrap)


def outputs_of(plan: Plan, ends: Mapping[int, Any]) -> list[Any]:
    """What the client accepts, as lists."""
    joined = dealer.join(plan, SEED, {place: end.result for place, end in ends.items()})
    return [output.tolist() for output in joined.outputs]


class Listener:
    """Keeps what one party said and heard, round by round."""

    def __init__(self) -> None:
        self.said: list[Mapping[int, bytes]] = []
        self.heard: list[Mapping[int, bytes]] = []

    def __call__(self, plan: Plan, place: int, exchange: Exchange) -> Exchange:
        def listening(messages: Mapping[int, bytes]) -> Mapping[int, bytes]:
            self.said.append(messages)
            self.heard.append(exchange(messages))
            return self.heard[-1]

        return listening
