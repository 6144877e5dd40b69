"""Parties that lie. Each runs the real party and wraps its `exchange`, so it works in a real provider too.

They need a plan with a product of secrets. Those in NEED_A_MASK also need a comparison.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

import numpy as np

from quorate.model.job_parts.mpc_plan import Plan
from quorate.mpc import field
from quorate.mpc.plans.checker import check
from quorate.mpc.plans.circuit import PRIMES
from quorate.mpc.plans.schedule import order_of
from quorate.mpc.rounds import Exchange
from quorate.mpc.sharing import weight

Messages = Mapping[int, bytes]
Liar = Callable[[Plan, int, Exchange], Exchange]
Moment = Callable[[Plan, str], bool]
"""Gets a letter for each round up to this one: p for a product, o for an opening, - for an empty round."""


def neighbours(place: int) -> tuple[int, int]:
    """The following and the previous place."""
    return place % 3 + 1, (place + 1) % 3 + 1


def letter(messages: Messages) -> str:
    return "-po"[sum(map(bool, messages.values()))]


def moved(message: bytes, errors: Any, factor: int = 1, lanes: int = 1) -> bytes:
    """Adds the errors, times the factor, to the first elements."""
    words = np.frombuffer(message, field.WORD).reshape(lanes, -1).copy()
    for lane, prime in zip(words, PRIMES, strict=False):
        lane[: len(errors)] = (lane[: len(errors)].astype(object) + np.array(errors, object) * factor) % prime
    return words.tobytes()


def first_product(_: Plan, letters: str) -> bool:
    return letters.endswith("p")


def first_coin_of_a_check(_: Plan, letters: str) -> bool:
    return letters.endswith("-o")


def first_masked_opening(plan: Plan, letters: str) -> bool:
    """It follows the two openings of the check of the parts, or the three that end a check of products."""
    if plan.is_packed:
        return letters.endswith("o") and letters.count("o") == 3
    return letters == "ooo" or letters.endswith("-oooo")


def first_product_of_bits(plan: Plan, letters: str) -> bool:
    return letters.endswith("p") and first_masked_opening(plan, letters[:-1])


def once(moment: Moment, lie: Callable[[Plan, int, Exchange, Messages], Messages]) -> Liar:
    """A party that lies in the first round that fits, and is honest otherwise."""

    def liar(plan: Plan, place: int, exchange: Exchange) -> Exchange:
        letters, has_lied = "", False

        def lying(messages: Messages) -> Messages:
            nonlocal letters, has_lied
            letters += letter(messages)
            if has_lied or not moment(plan, letters):
                return exchange(messages)
            has_lied = True
            return lie(plan, place, exchange, messages)

        return lying

    return liar


def adding(errors: Any, moment: Moment = first_product, lanes: int | None = None) -> Liar:
    """Adds errors to products. The liar moves its own share too, so the three shares still lie on a line."""

    def lie(plan: Plan, place: int, exchange: Exchange, messages: Messages) -> Messages:
        (following, previous), used = neighbours(place), lanes or _lanes_of_first_product(plan)
        sent, kept = (weight(0, (0, following), at) for at in (previous, place))
        heard = exchange({**messages, previous: moved(messages[previous], errors, sent, used)})
        return {**heard, following: moved(heard[following], errors, kept, used)}

    return once(moment, lie)


def _lanes_of_first_product(plan: Plan) -> int:
    circuit = check(plan)
    for group in order_of(circuit).groups:
        if group.kind == "products":
            break
        if any(circuit.gates[at].kind == "negative" for at in group.gates):
            return 1
    return circuit.primes


def to_one(plan: Plan, place: int, exchange: Exchange, messages: Messages) -> Messages:
    _, previous = neighbours(place)
    return exchange({**messages, previous: moved(messages[previous], [1])})


def to_both(plan: Plan, place: int, exchange: Exchange, messages: Messages) -> Messages:
    return exchange({peer: moved(message, [1]) for peer, message in messages.items()})


TRAP_A_ERROR = field.MODULUS >> 20
"""So large that its product with a secret stands out above every mask."""
NEED_A_MASK = ("masked_opening", "trap_b")
LIARS: dict[str, Liar] = {
    "additive_error": adding([1]),
    "inconsistent_resharing": once(first_product, to_one),
    "different_shares": once(first_coin_of_a_check, to_one),
    "masked_opening": once(first_masked_opening, to_both),
    "trap_a": adding([TRAP_A_ERROR]),
    # An error of -1/4 in a b adds 1/2 to a xor b. No mask is made of products here, so it tries the adder's bits.
    "trap_b": adding([field.ratio(-1, 4)], first_product_of_bits, lanes=1),
}


def wrong_result(result: bytes) -> bytes:
    return moved(result, [1])
