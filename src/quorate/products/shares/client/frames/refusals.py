"""The errors for what pandas can do and a secret table cannot, with advice that keeps the statistic."""

from __future__ import annotations

import functools
from collections.abc import Callable
from typing import Any, NoReturn, TypeVar, cast

from quorate.errors import NotOnShares
from quorate.products.shares.client.tracing.refusals import require_options
from quorate.products.shares.client.tracing.secret import LikePandas

_Method = TypeVar("_Method", bound=Callable[..., Any])
_BEFOREHAND = "do that on the plain table before you share it"
_ADVICE = {
    "apply map transform eval": "write the formula on whole columns, with np.where for conditions",
    "query": "write the condition as a mask, such as t[t['age'] > 50]",
    "unique nunique mode": "return value_counts(), and take it from there",
    "pivot_table pivot": "use groupby([a, b]), a statistic, and unstack()",
    "head tail item iloc iat at sample nlargest nsmallest idxmax idxmin first last nth iterrows": (
        "single rows are not available; return a summary, or for a table of one row use t[name].values"
    ),
    "sort_values sort_index": "omit the sort, because it changes no summary; rank() gives each row's position",
    "join": "use merge, with the key as a column",
    "skew kurt": "compute it from the means of the powers of x - x.mean()",
    "any all": "return sum() and count(), and compare them afterwards",
}
_FIXES = {name: fix for names, fix in _ADVICE.items() for name in names.split()}


def unavailable(name: str) -> NotOnShares:
    return NotOnShares(f"{name} is not available on secret shares", fix=_FIXES.get(name, _BEFOREHAND))


def checks_options(method: _Method) -> _Method:
    """Make a method or an analysis refuse by name the options of other libraries that it does not have."""

    @functools.wraps(method)
    def checked(*arguments: Any, **keywords: Any) -> Any:
        require_options(method.__name__, method, arguments, keywords)
        return method(*arguments, **keywords)

    return cast(_Method, checked)


class WithoutRows(LikePandas):
    """The base of secret tables and columns. It refuses everything that needs their actual cells."""

    __pandas_priority__ = 5000

    def _refuse(self, *_: object, **__: object) -> NoReturn:
        fix = "use its methods, numpy, qs.cut, qs.concat, qs.glm, or groupby([a, b]).size().unstack() for a crosstab"
        raise NotOnShares("this needs the actual cells of a secret table or column, which nobody knows", fix=fix)

    __bool__ = __array__ = __float__ = __int__ = __str__ = __format__ = _refuse

    def as_array(self) -> Any:
        self._refuse()

    def __getattr__(self, name: str) -> Any:
        raise AttributeError(name) from None if name.startswith("_") else unavailable(name)
