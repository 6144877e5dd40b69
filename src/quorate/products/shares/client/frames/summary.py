"""`Summary` stands for a Series or a DataFrame that the client builds from opened values, such as the means of groups.

What the program does with it is recorded, and the real pandas does it when the job has ended. A sample with made-up
numbers goes through the same steps at once, so that a mistake is reported at its line and before anything is paid.
"""

from __future__ import annotations

import warnings
from collections.abc import Callable, Mapping, Sequence
from typing import Any, NoReturn

import numpy as np

from quorate.errors import NotOnShares
from quorate.products.shares.client.sessions.postprocessing import import_pandas_results
from quorate.products.shares.client.tracing.secret import (
    TRACING,
    ClientObject,
    ClientStep,
    LikePandas,
    Secret,
    mapped,
)

_INDEXERS = ("loc", "iloc", "at", "iat")
_CONVERSIONS = ("to_frame", "to_dict", "to_numpy", "to_list")
_OPERATORS = "add sub mul truediv floordiv mod pow matmul and or"
_AFTERWARDS = "return the summary, and do that with the result"


def record_step(name: str, *arguments: Any, gap: bool = False, kind: type[Summary] | None = None) -> Any:
    """Record a step of `pandas_results`, and return its Summary. With `gap`, its sample is computed from NaN."""
    random = np.random.default_rng(0)

    def make_sample(x: Any) -> Any:
        if isinstance(x, Summary):
            return x.sample
        if isinstance(x, LikePandas) or callable(x):
            raise NotOnShares("a summary can be combined only with numbers and other summaries", fix=_AFTERWARDS)
        return (random.uniform(1, 2, x.shape) * (np.nan if gap else 1))[()] if isinstance(x, Secret) else x

    step = import_pandas_results().STEPS[name]
    samples = mapped(arguments, make_sample)
    try:
        with warnings.catch_warnings(action="ignore"):
            sample = step(*samples)
    except (ValueError, TypeError, LookupError, AttributeError) as error:
        message = f"pandas cannot do that with this summary: {type(error).__name__}: {error}"
        raise NotOnShares(message[:300], fix="correct the call") from None
    found: Any = (kind or Summary)(ClientStep(name, arguments, {}, (), "O", name), sample)
    return tuple(found[at] for at in range(len(sample))) if isinstance(sample, tuple) else found


def _has_rows(operands: Sequence[Any]) -> bool:
    return any(isinstance(x, LikePandas) and not isinstance(x, Summary) for x in operands)


def _forward(name: str) -> Callable[..., Any]:
    def call(self: Summary, *arguments: Any) -> Any:
        if _has_rows(arguments):
            return NotImplemented
        return record_step("method", self, name, arguments, {})

    return call


class Summary(ClientObject):
    """A summary whose numbers are not known yet. `by_column` has them as secrets, if there is one for each column."""

    __array_priority__ = 5000

    def __init__(self, step: ClientStep, sample: Any) -> None:
        tracing = TRACING.get()
        assert tracing is not None
        tracing.client_steps.append(step)
        self.tracing = tracing
        self.value = step
        self.sample = sample
        self.by_column: Mapping[str, Any] = {}

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_") or not hasattr(self.sample, name):
            raise AttributeError(name) from NotOnShares(f"a summary has no attribute {name}", fix="correct the name")
        if name in ("plot", "hist", "boxplot") or (name.startswith("to_") and name not in _CONVERSIONS):
            raise NotOnShares(f"{name} needs the actual numbers, which are not known yet", fix=_AFTERWARDS)
        if name in _INDEXERS or not callable(getattr(self.sample, name)):
            return record_step("attribute", self, name)

        def call(*arguments: Any, **keywords: Any) -> Any:
            if keywords.get("inplace") or name in ("insert", "pop", "update"):
                raise NotOnShares("a summary cannot be changed in place", fix="use the value that a method returns")
            return record_step("method", self, name, arguments, keywords)

        return call

    def __array_ufunc__(self, ufunc: Any, method: str, *operands: Any, **keywords: Any) -> Any:
        if method != "__call__" or _has_rows(operands):
            return NotImplemented
        return record_step("numpy", f"numpy.{ufunc.__name__}", operands, keywords)

    def __array_function__(self, function: Any, types: Any, arguments: Any, keywords: Any) -> Any:
        if function.__module__ not in ("numpy", "numpy.linalg") or function.__name__.startswith(("save", "copyto")):
            self._refuse()
        return record_step("numpy", f"{function.__module__}.{function.__name__}", arguments, keywords)

    def _refuse(self, *_: object, **__: object) -> NoReturn:
        raise NotOnShares("this needs the actual numbers of a summary, which are not known yet", fix=_AFTERWARDS)

    __bool__ = __iter__ = __len__ = __float__ = __int__ = __array__ = __setitem__ = __contains__ = _refuse
    __str__ = __format__ = __hash__ = _refuse


for _name in (*_OPERATORS.split(), *(f"r{one}" for one in _OPERATORS.split()), *["lt", "le", "gt", "ge", "eq", "ne"]):
    setattr(Summary, f"__{_name}__", _forward(f"__{_name}__"))
for _name in _OPERATORS.split():
    setattr(Summary, f"__i{_name}__", Summary._refuse)  # Another name for the same summary would not see the change.
for _name in ("neg", "abs", "invert", "round", "getitem"):
    setattr(Summary, f"__{_name}__", _forward(f"__{_name}__"))
