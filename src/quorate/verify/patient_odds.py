"""Estimates how often patient colluders win a run of a batch, whose jobs are drawn again if they lose their providers.

*Patient* colluders lie only if they hold enough places to win, so no vote ever exposes them. With fewer places they
work honestly, or block the job to get another draw. docs/security/jobs.md has the limits of this model.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import cache
from math import ceil
from typing import NamedTuple

REDRAWS_MAX = 3
"""How many further jobs a batch gives a run whose job has lost its providers."""
DRIFT_FACTOR = 0.5
"""Scores rise with each accepted result, so operators that are seldom drawn fall further behind during a batch. Those
below the median weight are assumed to keep only this share of theirs."""


class Vote(NamedTuple):
    """A job has up to `rounds` rounds of `size` members, of which `needed` must agree."""

    size: int
    needed: int
    rounds: int


def count_two_thirds(operators: int) -> int:
    """Return the fewest of these operators with which a batch goes on."""
    return -(-2 * operators // 3)


def estimate_patient_ppb(weights: Sequence[int], colluders: int, absent: int, vote: Vote) -> int:
    """Return the odds that a run gets a wrong result in any of its draws, in parts per 10^9.

    `weights` are those of all operators in the draw, lowest first. Each of the `colluders` is assumed to have the
    highest. `absent` honest operators are missing from every draw.
    """
    if colluders < vote.needed:
        return 0
    honest = _remove_absent([weight / weights[-1] for weight in weights[: len(weights) - colluders]], absent)
    below_median = (len(honest) + colluders - 1) // 2
    drifted = [DRIFT_FACTOR * weight for weight in honest[:below_median]] + honest[below_median:]
    honest_weights = _list_remaining_weights(drifted)
    vote = vote._replace(rounds=min(vote.rounds, (len(honest) + colluders) // vote.size))
    chance = 0.0
    for _ in range(1 + REDRAWS_MAX):
        chance = _compute_job_chance(honest_weights, colluders, vote, redraw_chance=chance)
    return min(10**9, ceil(chance * 10**9))


def _remove_absent(weights: Sequence[float], absent: int) -> list[float]:
    """Return the ascending weights that remain if the absent operators are of all sizes alike."""
    present = len(weights) - absent
    return [weights[(2 * place + 1) * len(weights) // (2 * present)] for place in range(present)]


def _list_remaining_weights(weights: Sequence[float]) -> list[float]:
    """Return the expected total weight of the operators that are left after 0, 1, 2 and so on of them were drawn.

    Heavy operators tend to be drawn first, so the total falls faster than their number.
    """
    chances = [1.0] * len(weights)  # that each operator is still left
    totals = []
    for _ in weights:
        total = sum(chance * weight for chance, weight in zip(chances, weights, strict=True))
        totals.append(total)
        chances = [chance * max(0.0, 1 - weight / total) for chance, weight in zip(chances, weights, strict=True)]
        if not any(chances):
            break
    return [*totals, 0.0]


def _compute_job_chance(honest_weights: Sequence[float], colluders: int, vote: Vote, redraw_chance: float) -> float:
    """Return the colluders' chance to win a run, if blocking its job would leave them the chance `redraw_chance`.

    `honest_weights` is the result of `_list_remaining_weights`, on a scale on which a colluder has the weight 1.
    """

    @cache
    def draw(honest_drawn: int, colluders_left: int, held: int, places_left: int, rounds_left: int) -> float:
        """Fill the remaining places of a round in which the colluders have `held` places so far."""
        if held >= vote.needed:
            return 1.0
        if not places_left:
            return choose(honest_drawn, colluders_left, held, rounds_left)
        honest_weight = honest_weights[min(honest_drawn, len(honest_weights) - 1)]
        share = colluders_left / (colluders_left + honest_weight) if colluders_left else 0.0
        chance = (1 - share) * draw(honest_drawn + 1, colluders_left, held, places_left - 1, rounds_left)
        if share:
            chance += share * draw(honest_drawn, colluders_left - 1, held + 1, places_left - 1, rounds_left)
        return chance

    def choose(honest_drawn: int, colluders_left: int, held: int, rounds_left: int) -> float:
        """Return the best chance of colluders with too few places, who may block the job or force another round."""
        if held <= vote.size - vote.needed:  # the others reach a result without them
            return 0.0
        if not rounds_left:
            return redraw_chance
        return max(redraw_chance, draw(honest_drawn, colluders_left, 0, vote.size, rounds_left - 1))

    return draw(0, colluders, 0, vote.size, vote.rounds - 1)
