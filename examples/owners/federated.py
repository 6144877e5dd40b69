"""Three owners train one model, and none shows its rows. In each round they average their steps on shares.

    python federated.py logistic    # or: network

For the example, all three are pseudonyms of this machine: `quorate key new site-1`, and so on. In real use, each owner
runs `take_part` on its own machine, with this file as it has read it, and never with code that the proposer sends.
"""

import contextlib
import sys
import tempfile
from pathlib import Path

import numpy as np

import quorate.shares as qs
from quorate.errors import OwnersMissing

SITES = "site-1", "site-2", "site-3"
HIDDEN = 4


def invented_rows(site, model):
    """Each site has other people. No straight line separates the classes of the network."""
    dice = np.random.default_rng(SITES.index(site))
    x = dice.normal(0.4 * SITES.index(site) - 0.4, 1, (200, 2))
    score = x @ [1.5, -2] + 0.5 if model == "logistic" else 6 * (abs(x[:, 0]) - 0.8)
    return np.column_stack([np.ones(200), x]), dice.random(200) < qs.sigmoid(score)


def predicted(weights, x):
    if len(weights) == x.shape[1]:
        return qs.sigmoid(x @ weights), None
    first, second = weights[: 3 * HIDDEN].reshape(3, HIDDEN), weights[3 * HIDDEN :]
    hidden = np.column_stack([np.ones(len(x)), np.tanh(x @ first)])
    return qs.sigmoid(hidden @ second), hidden


def loss(weights, x, y):
    chance = predicted(weights, x)[0]
    return -np.mean(np.log(np.where(y, chance, 1 - chance)))


def gradient(weights, x, y):
    chance, hidden = predicted(weights, x)
    error = (chance - y) / len(x)
    if hidden is None:
        return x.T @ error
    inner = np.outer(error, weights[3 * HIDDEN + 1 :]) * (1 - hidden[:, 1:] ** 2)
    return np.concatenate([(x.T @ inner).ravel(), hidden.T @ error])


def trained(weights, x, y, steps):
    for _ in range(steps):
        weights = weights - gradient(weights, x, y)
    return weights


def first_weights(model):
    return np.zeros(3) if model == "logistic" else np.random.default_rng(9).normal(0, 0.5, 4 * HIDDEN + 1)


def take_part(folder, site, vector=None):
    user = f"client/as/{site}"
    reading = qs.read_proposal(folder, user=user)  # a real owner looks at reading.lines before it agrees
    qs.join(folder, vector, agree=reading.id, wait_s=0, user=user)


def average_on_shares(vectors):
    with tempfile.TemporaryDirectory() as place:
        folder = Path(place, "round")
        qs.propose_average(folder, SITES, len(vectors[0]), range=(-50, 50))
        for site, vector in zip(SITES, vectors, strict=True):
            take_part(folder, site, vector)
        with contextlib.suppress(OwnersMissing):  # nobody waits here: the owners come back for their keys
            qs.gather(folder, wait_s=0)
        for site in SITES:
            take_part(folder, site)
        return qs.gather(folder).value


def main(model, rounds=6, steps=40):
    tables, weights = [invented_rows(site, model) for site in SITES], first_weights(model)
    for _ in range(rounds):
        weights = average_on_shares([trained(weights, *rows, steps) for rows in tables])
    everybody = [np.concatenate(columns) for columns in zip(*tables, strict=True)]
    pooled = trained(first_weights(model), *everybody, rounds * steps)
    print(f"loss {loss(weights, *everybody):.3f}; with all rows in one place {loss(pooled, *everybody):.3f}")


if __name__ == "__main__":
    main(sys.argv[1])
