"""Exact sums of products, for columns whose squares would overflow a share.

The client splits each number into an upper and a lower half before sharing it. The operators sum the products of the
halves, and the client combines those sums in fractions.
"""

from __future__ import annotations

from collections.abc import Sequence
from fractions import Fraction
from typing import Any

import numpy as np

from quorate.products.shares.client.tracing.secret import Secret, on_client, shared
from quorate.tables import Column

HALF_BITS = 32


def sums_of_products(secrets: Sequence[Secret]) -> Any:
    """Return `x.T @ x`, where `x` is a column of ones and then `secrets`, or None if one is computed, not an input."""
    inputs = {secret.value: column for column, secret in secrets[0].tracing.columns.items()}
    if not all(secret.value in inputs for secret in secrets):
        return None
    halves = []
    worths = np.full((len(secrets) + 1, 2 * len(secrets) + 1), Fraction(0))
    worths[0, 0] = Fraction(1)
    for at, secret in enumerate(secrets, 1):
        column = inputs[secret.value]
        upper, lower = np.divmod(column.integers.ravel(), 2**HALF_BITS)
        low, high = max(column.low, -(2**63)), min(column.high, 2**63)
        halves.append(shared(Column(column.name, upper, 0, low >> HALF_BITS, high >> HALF_BITS)))
        halves.append(shared(Column(column.name, lower, 0, 0, 2**HALF_BITS - 1)))
        worths[at, 2 * at - 1] = Fraction(2**HALF_BITS, 10**column.places)
        worths[at, 2 * at] = Fraction(1, 10**column.places)
    x = np.stack([halves[0] * 0 + 1, *halves])
    left = on_client("matmul", (worths.tolist(), x @ x.T), {})
    return on_client("matmul", (left, worths.T.tolist()), {})
