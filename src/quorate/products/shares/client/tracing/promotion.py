"""Has the operators compute a step that would otherwise run on the client, such as a division or a logarithm.

The client computes such steps for free and exactly, but only on values that it may see. So a step is *promoted* to the
operators only when they need its result, as for the mean of a logarithm.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from typing import Any

import numpy as np

from quorate.products.shares.client.tracing import refusals, row_functions
from quorate.products.shares.client.tracing.public_numbers import scaled_of
from quorate.products.shares.client.tracing.recorder import Scaled
from quorate.products.shares.client.tracing.secret import ClientStep, Secret, Tracing, apply, mapped, secrets_in

_REWRITES: dict[str, Callable[[Secret], Any]] = {
    "log2": lambda x: np.log(x) * (1 / math.log(2)),
    "log10": lambda x: np.log(x) * (1 / math.log(10)),
    "log1p": lambda x: np.log(x + 1),
    "exp2": lambda x: np.exp(x * math.log(2)),
    "expm1": lambda x: np.exp(x) - 1,
    "tanh": lambda x: 2 * apply("sigmoid", 2 * x) - 1,
}


def promote(x: Any) -> Any:
    """Return x as a value of the operators. Raises NotOnShares if they cannot compute it."""
    if not (isinstance(x, Secret) and isinstance(step := x.value, ClientStep)):
        return x
    tracing = x.tracing
    if step not in tracing.promoted:
        tracing.depth += 1
        try:
            found = _compute(step)
            if step in tracing.bounds:
                low, high = tracing.bounds[step]
                found = np.clip(found, math.floor(low), math.ceil(high))
            tracing.promoted[step] = found
        finally:
            tracing.depth -= 1
    return Secret(tracing, tracing.promoted[step].value, x.raw)


def _compute(step: ClientStep) -> Secret:
    first, *others = step.arguments
    if step.name in _REWRITES:
        return promote(_REWRITES[step.name](first))  # type: ignore[no-any-return]
    if step.name == "divide" and isinstance(others[0], Secret):
        if (exponent := _match_sigmoid(others[0])) is not None:
            return promote(first * apply("sigmoid", -exponent))  # type: ignore[no-any-return]
        return _divide(promote(first), promote(others[0]))
    if step.name in row_functions.UNARY:
        x = promote(first)
        return _approximate(x.tracing, row_functions.UNARY[step.name](x.value, _choose_check(x)), x.raw)
    if step.name == "power" and np.isscalar(others[0]) and not (others[0] >= 0 and others[0] % 1 == 0):
        return promote(_rewrite_power(first, others[0]))  # type: ignore[no-any-return]
    found: Secret = apply(step.name, *mapped(step.arguments, promote), **step.keywords)
    if isinstance(found.value, ClientStep):
        raise refusals.only_on_client(step.name)
    return found


def _rewrite_power(x: Secret, exponent: Any) -> Any:
    """Return a power with a negative or fractional exponent in terms of the functions that the operators have."""
    if exponent == 0.5:
        return np.sqrt(x)
    return 1 / x ** -int(exponent) if exponent in range(-8, 0) else np.exp(np.log(x) * exponent)


def _match_sigmoid(divisor: Secret) -> Any:
    """Return z if the divisor is 1 + exp(z). The sigmoid accepts any z, whereas exp would overflow."""
    if not (isinstance(divisor.value, ClientStep) and divisor.value.name == "add"):
        return None
    terms = divisor.value.arguments
    step = secrets_in(terms)[0].value
    has_one = any(np.isscalar(term) and term == 1 for term in terms)
    return step.arguments[0] if has_one and isinstance(step, ClientStep) and step.name == "exp" else None


def _divide(x: Any, y: Any) -> Secret:
    dividend: Any = x.value if isinstance(x, Secret) else scaled_of(y.tracing.recording, x)
    quotient = row_functions.divide(dividend, y.value, _choose_check(y))
    return _approximate(y.tracing, quotient, any(one.raw for one in secrets_in((x, y))))


def _approximate(tracing: Tracing, value: Scaled, raw: bool) -> Secret:
    value.recording.approximate.add(value.at)
    return Secret(tracing, value, raw)


def _choose_check(x: Secret) -> row_functions.Check:
    """Return a check at run time only for a summary. For rows, its verdict would reveal something about single ones."""
    return None if x.tracing.has_rows(x) else x.tracing.require_none
