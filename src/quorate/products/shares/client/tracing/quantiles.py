"""The median and other quantiles of secret numbers, by radix selection.

The operators process the numbers bit by bit, from the highest. For each wanted rank they count the candidates with a 0
in that bit. The count decides that bit of the result, and which candidates remain. Bits, counts and candidates are
secret, and the work is the same for all data. The costly part, one comparison per bit and number, serves all ranks.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from typing import Any

import numpy as np

from quorate.errors import BadPlan, NotOnShares
from quorate.model.job_parts.mpc_plan import VALUE_ELEMENTS_MAX
from quorate.products.shares.client.sessions.postprocessing import fraction_of
from quorate.products.shares.client.tracing.arithmetic import coarse
from quorate.products.shares.client.tracing.axes import broadcast_to, gathered, getitem, reduced_shape, reshape
from quorate.products.shares.client.tracing.recorder import Scaled

VALUES_MAX = 250_000
_WEIGHT_STEPS_MAX = 2**52
"""Interpolation between two neighbouring values has at most this many steps, which is the precision of a float."""


def quantile(a: Scaled, q: Any, axis: Any = None, *, method: str = "linear", keepdims: bool = False) -> Scaled:
    """Return the quantiles `q`. The operators also interpolate, so the two neighbouring values stay secret."""
    if method != "linear":
        raise NotOnShares(
            f"quantiles of secret values do not support the method {method!r}", fix="omit the method argument"
        )
    levels = np.asarray(q, float)
    if not levels.size or not np.all((levels >= 0) & (levels <= 1)):
        raise BadPlan(
            "the quantile q is out of range",
            limit="0 to 1, or 0 to 100 for a percentile",
            fix="pass a q within the limit",
        )
    x = gathered(coarse(a), axis)
    count = x.shape[-1]
    positions = [fraction_of(level) * (count - 1) for level in levels.flat]
    ranks = sorted({end(position) for position in positions for end in (math.floor, math.ceil)})
    _require_few(x.gate.size, len(ranks))
    found = _at_ranks(reshape(x, (-1, count)), ranks)
    below, above = (getitem(found, [ranks.index(end(at)) for at in positions]) for end in (math.floor, math.ceil))
    steps = min(math.lcm(*(position.denominator for position in positions)), _WEIGHT_STEPS_MAX)
    weights = np.reshape([round(position % 1 * steps) for position in positions], (-1, 1, 1))
    mixed = below.after("multiply", x.constant(steps - weights))
    mixed = mixed.after("add", above.after("multiply", x.constant(weights)))
    return reshape(mixed.read_as("f", x.unit / steps), (*levels.shape, *reduced_shape(a.shape, axis, keepdims)))


def _require_few(values: int, ranks: int) -> None:
    if values > VALUES_MAX:
        raise BadPlan(
            f"{values:,} values are too many for a quantile on secret shares",
            limit=f"{VALUES_MAX:,}",
            fix="use a sample of the rows, or a histogram",
        )
    if values * ranks > VALUE_ELEMENTS_MAX:
        limit = f"{VALUE_ELEMENTS_MAX // values // 2} for {values:,} values"
        raise BadPlan("too many quantiles were requested at once", limit=limit, fix="request fewer quantiles")


def _at_ranks(x: Scaled, ranks: Sequence[int]) -> Scaled:
    """Return the integers at the positions `ranks` of each row of `x` if it were sorted, in shape (ranks, rows, 1)."""
    each = (len(ranks), *x.shape)
    zero, one = x.constant(0), x.constant(1)
    found = x.constant(x.gate.low)
    rest = x.after("subtract", found)
    rank = x.constant(np.reshape(ranks, (-1, 1, 1)))  # the wanted rank among the remaining candidates
    candidates = one
    for bit in reversed(range(max(rest.gate.high.bit_length(), 1))):
        worth = x.constant(1 << bit)
        has_0 = rest.after("less", worth)
        has_1 = one.after("subtract", has_0)
        rest = rest.after("subtract", has_1.after("multiply", worth))
        lower = reshape(broadcast_to(candidates, each).after("dot", broadcast_to(has_0, each)), (*each[:2], 1))
        is_lower = rank.after("less", lower)
        found = found.after("add", is_lower.after("select", zero, worth))
        rank = rank.after("subtract", is_lower.after("select", zero, lower))
        candidates = candidates.after("multiply", is_lower.after("select", has_0, has_1))
    return found
