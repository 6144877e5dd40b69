"""Lets the operators compute with fitted coefficients, such as `fit["coef"]["age"]` in a formula on each row.

The table of a fit exists only on the client. So the steps that select from it are repeated by the real pandas, on a
table whose cells are the operators' own coefficients.
"""

from __future__ import annotations

import operator
from abc import ABC, abstractmethod
from collections.abc import Callable
from typing import Any

from quorate.products.shares.client.frames.summary import Summary
from quorate.products.shares.client.sessions.postprocessing import import_pandas_results
from quorate.products.shares.client.tracing.secret import Secret, mapped

_ARITHMETIC = ("add", "sub", "mul", "truediv")
_METHODS = frozenset({
    "__getitem__", "__neg__", "copy", "drop", "to_dict", "to_list", "to_numpy", "tolist",
    *(f"__{side}{name}__" for name in _ARITHMETIC for side in ("", "r")),
})  # fmt: skip


class FitTable(Summary, ABC):
    """The table of a regression."""

    @abstractmethod
    def list_coefficients(self) -> list[Secret]:
        """Return the coefficients as secrets of the operators, in the order of the table."""


class _Cell:
    """A secret number that pandas can hold. A secret itself would refuse to become an element of an array."""

    def __init__(self, secret: Secret) -> None:
        self.secret = secret

    def __neg__(self) -> _Cell:
        return _Cell(-self.secret)


def _add_operator(name: str, operate: Callable[[Any, Any], Any]) -> None:
    def apply(self: _Cell, other: Any) -> Any:
        other = other.secret if isinstance(other, _Cell) else other
        return _Cell(operate(self.secret, other)) if isinstance(other, Secret | int | float) else NotImplemented

    setattr(_Cell, f"__{name}__", apply)


for _name in _ARITHMETIC:
    _add_operator(_name, _operate := getattr(operator, _name))
    _add_operator(f"r{_name}", lambda x, y, operate=_operate: operate(y, x))  # type: ignore[misc]


def find_on_shares(summary: Summary, label: str | None = None) -> Secret | None:
    """Return a number that is computed from coefficients as a secret, or None for any other summary. With `label`,
    that number is an element of the summary."""
    try:
        found = _repeat(summary)
        found = found if label is None else found[label]
    except (LookupError, TypeError, AttributeError):
        return None
    return found.secret if isinstance(found, _Cell) else None


def _repeat(x: Any) -> Any:
    if isinstance(x, FitTable):
        table = x.sample.map(lambda _: None).astype(object)
        return table.assign(coef=[*map(_Cell, x.list_coefficients())])
    if not isinstance(x, Summary):
        return _Cell(x) if isinstance(x, Secret) and not x.shape else x
    name, arguments = x.value.name, x.value.arguments
    if name != "attribute" and not (name == "method" and arguments[1] in _METHODS):
        raise LookupError(name)
    return import_pandas_results().STEPS[name](*mapped(arguments, _repeat))
