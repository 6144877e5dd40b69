"""Errors for operations that a program cannot apply to a secret, with advice on what to write instead."""

from __future__ import annotations

import inspect
from collections.abc import Callable, Mapping, Sequence
from functools import cache
from typing import Any

from quorate.errors import NotOnShares, SecretInPython

_INSTEAD = {
    "histogram": "unique bincount digitize value_counts histogram2d mode",
    **{name: f"nan{name}" for name in ("median", "mean", "sum", "min", "std", "var", "quantile", "percentile")},
    "max": "sort partition sort_values nanmax",
    "argmax": "argsort argpartition idxmax",
    "where": "nonzero argwhere flatnonzero select choose compress extract piecewise heaviside loc groupby apply map",
    "matmul": "einsum tensordot inner vdot vecdot fft cross",
    "linalg.solve": "lstsq pinv polyfit svd eig eigh qr cholesky",
    "concatenate": "pad insert block",
    "less": "searchsorted isclose allclose between",
    "multiply": "left_shift",
    "sigmoid": "expit",
    "divide": "right_shift reciprocal",
}
_NEAREST = {name: instead for instead, names in _INSTEAD.items() for name in names.split()}
_OF_PANDAS = {
    "corr": "np.corrcoef(x, y)[0, 1] for two columns, or np.corrcoef(x, rowvar=False) for a matrix",
    "count": "len(x), because a secret column has no missing values",
    "describe": "x.mean(axis=0), x.std(axis=0, ddof=1) and x.quantile([0, 0.25, 0.5, 0.75, 1], axis=0)",
    "rank": "(x.values[:, None] > x.values).sum(axis=1) + 1, in which equal values share their lowest rank",
}
"""Advice for pandas methods."""
_PREFIXES = {
    **dict.fromkeys(("lookup", "one_hot", "sigmoid", "rescale"), "qs"),
    **dict.fromkeys(("solve", "inv", "det", "norm"), "np.linalg"),
    "sliding_window_view": "np.lib.stride_tricks",
}
_signature = cache(inspect.signature)


def unsupported(name: str) -> NotOnShares:
    """Return the error for an unknown function. A similar spelling is no advice: arctan is not arctanh."""
    if name in _OF_PANDAS:
        fix = f"write {_OF_PANDAS[name]}"
    elif nearest := _NEAREST.get(name):
        fix = f"use the closest supported function, {_PREFIXES.get(nearest, 'np')}.{nearest}"
    else:
        fix = "apply it to the program's result, or to the plain data before you share it"
    return NotOnShares(f"{name} does not work on secret values", fix=fix)


def require_options(name: str, function: Callable[..., Any], given: Sequence[Any], named: Mapping[str, Any]) -> None:
    signature = _signature(function)
    try:
        signature.bind(*given, **named)
    except TypeError as error:
        fix = f"call {name}({', '.join(one for one in signature.parameters if one != 'self')})"
        raise NotOnShares(f"{name} does not accept these arguments on secret values: {error}", fix=fix) from None


def needs_value(what: str, instead: str = "return the value to see it") -> SecretInPython:
    return SecretInPython(
        f"{what} needs the actual value of a secret, which nobody knows while the program runs",
        fix=f"choose with qs.where(condition, a, b), or {instead}",
    )


def from_pandas() -> NotOnShares:
    fix = (
        "use qs.concat for pd.concat, qs.cut for pd.cut, comparisons with quantile() for pd.qcut, and "
        "groupby([a, b]).size().unstack() for pd.crosstab"
    )
    return NotOnShares("the functions of pandas do not accept a secret table or column", fix=fix)


def only_on_client(name: str) -> NotOnShares:
    """Return the error for a step that the operators would need, but that only the client can compute."""
    fix = {
        "solve": "fit the model with qs.glm or qs.cox, or solve only after the last sum",
        "floor_divide": "form the classes with qs.cut or with comparisons",
    }.get(name, "compute it as a column of the plain data, before you share that")
    return NotOnShares(f"the operators cannot compute {name}, and a later summary needs its result", fix=fix)


def too_early(step: str, name: str) -> NotOnShares:
    return NotOnShares(
        f"{step} runs on your machine after the operators have finished, so they cannot compute {name} of its result",
        fix=f"use {step} after {name}, or on the plain data before you share it",
    )
