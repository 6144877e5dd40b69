"""Audits a study with noise from outside: how well do its opened integers tell two neighbouring tables apart?"""

from random import Random

import numpy as np
import pandas as pd
from scipy import stats
from tests.support.shares.studies import encode_tables, explain, list_inputs

from quorate.client.gaussian_noise import scale_for
from quorate.mpc.plans.checker import check
from quorate.mpc.plans.reference import evaluate
from quorate.products.shares.client.owners.noise import DELTA
from quorate.products.shares.client.studies.study_tracing import Proposed

DOUBT = 1e-4
"""The chance with which each of the two error rates may exceed its bound."""


def find_allowed_distance(epsilon: float) -> float:
    """Return how many standard deviations apart two Gaussians are that have exactly this epsilon."""
    return 1 / scale_for(epsilon, DELTA)


def sample_outputs(proposed: Proposed, tables: list[pd.DataFrame], count: int, seed: int, divisor: int) -> np.ndarray:
    """Return what the operators open in `count` runs. The noise is divided by `divisor`, and is left out for 0."""
    circuit, encoded, below = check(proposed.plan), encode_tables(proposed, tables), Random(seed).randrange
    terms = explain(proposed).noise

    def draw(term):
        if not divisor:
            return [np.zeros(given.shape, np.int64) for given in term.inputs]
        return term._replace(variances=term.variances // divisor**2).draw(below)

    def run():
        outputs = evaluate(circuit, list_inputs(encoded, [(term.owner, draw(term)) for term in terms]))
        return np.concatenate([np.ravel(x) for x in outputs]).astype(float)

    return np.array([run() for _ in range(count)])


def audit(proposed: Proposed, neighbours: list[list[pd.DataFrame]], count: int, divisor: int = 1) -> float:
    """Return a lower bound of the distance, in the sense of Gaussian differential privacy, between the two results.

    The attacker knows both exact results, learns the spread of each number from other runs, and then guesses.
    """
    first, second = (sample_outputs(proposed, tables, 1, 0, 0)[0] for tables in neighbours)
    spread = sample_outputs(proposed, neighbours[0], 50, 0, divisor).std(0)
    weights = (second - first) / np.maximum(spread, 1e-9) ** 2
    rates = []
    for seed, tables in enumerate(neighbours, 1):
        is_second = (sample_outputs(proposed, tables, count, seed, divisor) - (first + second) / 2) @ weights > 0
        errors = int(np.count_nonzero(is_second != (seed == 2)))
        rates.append(stats.beta.ppf(1 - DOUBT, errors + 1, count - errors) if errors < count else 1)
    return float(-stats.norm.ppf(rates).sum())


def measure_distance(proposed: Proposed, neighbours: list[list[pd.DataFrame]]) -> float:
    """Return that distance exactly, for a study that opens each sum once and unchanged, and has one protected owner."""
    first, second = (sample_outputs(proposed, tables, 1, 0, 0)[0][:-1] / 2 for tables in neighbours)
    outline, terms = proposed.outline, {term.value: term for term in explain(proposed).noise}
    count = sum(column.role != "noise" for own in proposed.columns.values() for column in own) + len(outline.constants)
    sources = {}
    for step in outline.steps:
        sources[count] = step.operands[0]
        count += len(step.operands) if step.operation == "lookup" else 1
    variances = []
    for at in outline.outputs:
        while at not in terms:
            at = sources[at]
        variances.append(np.broadcast_to(np.array(terms[at].variances, float), terms[at].shape).ravel())
    return float(np.sqrt(((second - first) ** 2 / np.concatenate(variances)).sum()))
