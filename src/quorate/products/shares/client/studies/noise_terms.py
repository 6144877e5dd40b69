"""The noise that an owner adds to each sum of a study: its size, its inputs of the plan, and how it is drawn."""

from __future__ import annotations

import math
import secrets
from collections import Counter
from collections.abc import Sequence
from fractions import Fraction
from typing import Any, NamedTuple

import numpy as np

from quorate.client.gaussian_noise import DELTA_PPB, DEVIATIONS_OF_ROOM, Below, gaussian_of_variance, scale_for
from quorate.model.job_parts.mpc_plan import PlanInput
from quorate.model.shares.study_outline import StudyNoise
from quorate.products.shares.client.studies.operations import require
from quorate.products.shares.client.studies.sensitivity import find_sensitivities
from quorate.products.shares.client.studies.survey import Survey

ROUNDING_VARIANCE = 3
"""With this much more variance, discrete noise protects like continuous noise that is rounded afterwards."""
LIMB_BITS = 56
"""Noise can be wider than an input, so it is split into parts of this many bits."""
NUMBERS_MAX = 100_000
_SCALE_STEPS = 1 << 16


class NoiseTerm(NamedTuple):
    """What `owner` adds to the value with this number. `variances` is one integer, or has one for each element."""

    value: int
    owner: str
    shape: tuple[int, ...]
    variances: Any

    @property
    def _limit(self) -> int:
        return DEVIATIONS_OF_ROOM * (math.isqrt(int(np.max(self.variances))) + 1)

    @property
    def inputs(self) -> list[PlanInput]:
        """The ranges of the parts, from the lowest bits to the highest, which have the sign."""
        size, lower = (math.prod(self.shape),), self._limit.bit_length() // LIMB_BITS
        top = (self._limit >> LIMB_BITS * lower) + 1
        return [*[PlanInput(size, 0, (1 << LIMB_BITS) - 1)] * lower, PlanInput(size, -top, top)]

    def draw(self, below: Below = secrets.randbelow) -> list[Any]:
        """Return fresh noise, as the arrays of the `inputs`."""
        each = np.broadcast_to(np.array(self.variances, object), self.shape).flat
        limit = self._limit
        rest = np.array([max(-limit, min(gaussian_of_variance(one, below), limit)) for one in each], object)
        parts = []
        for _ in self.inputs[1:]:
            parts.append(rest % (1 << LIMB_BITS))
            rest = rest >> LIMB_BITS
        return [part.astype(np.int64) for part in (*parts, rest)]


def find_noise_terms(survey: Survey, noise: StudyNoise) -> list[NoiseTerm]:
    """Return the terms in the order of their values. Each of an owner's sums gets an equal part of its epsilon."""
    sensitivities = find_sensitivities(survey, noise.owners)
    counts = Counter(one.owner for one in sensitivities)
    numbers = sum(survey.values[one.value].gate.size for one in sensitivities)
    require(
        numbers <= NUMBERS_MAX, f"the study needs noise for {numbers:,} numbers, which is too many", "use fewer groups"
    )
    # Rounding up keeps the last digits of floating point, which differ between machines, out of the plan.
    scale = Fraction(math.ceil(scale_for(noise.epsilon_milli / 1000, DELTA_PPB / 10**9) * _SCALE_STEPS), _SCALE_STEPS)
    top, bottom = (scale**2).as_integer_ratio()
    return [
        NoiseTerm(
            value,
            owner,
            survey.values[value].gate.shape,
            -(-squares * counts[owner] * top // bottom) + ROUNDING_VARIANCE,
        )
        for value, owner, squares in sensitivities
    ]


def add_variances(terms: Sequence[NoiseTerm]) -> dict[int, Any]:
    """Return the variances of all owners' noise together, by the number of the value."""
    totals: dict[int, Any] = {}
    for term in terms:
        totals[term.value] = totals.get(term.value, 0) + term.variances
    return totals
