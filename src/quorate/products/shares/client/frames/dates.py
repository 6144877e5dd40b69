"""The arithmetic of dates and durations in a secret table. Both are whole days, so it is that of integers."""

from __future__ import annotations

import datetime
from typing import Any, Literal, TypeAlias

import numpy as np

from quorate.errors import NotOnShares
from quorate.tables.dates import count_days

TimeKind: TypeAlias = Literal["", "date", "duration"]
_COMPARISONS = ("less", "less_equal", "greater", "greater_equal", "equal", "not_equal")
_KINDS: tuple[TimeKind, ...] = ("date", "duration")
_RESULTS: dict[tuple[str, ...], TimeKind] = {
    ("subtract", "date", "date"): "duration",
    ("subtract", "date", "duration"): "date",
    ("add", "date", "duration"): "date",
    ("add", "duration", "date"): "date",
    ("add", "duration", "duration"): "duration",
    ("subtract", "duration", "duration"): "duration",
    ("negative", "duration"): "duration",
    ("absolute", "duration"): "duration",
    ("divide", "duration", "duration"): "",
    **{(name, kind, kind): "" for name in _COMPARISONS for kind in _KINDS},
    **{(name, kind, kind): kind for name in ("minimum", "maximum", "where") for kind in _KINDS},
}
_FIX = "use whole days, as in pd.Timestamp('2024-01-31') and pd.Timedelta(days=30), or compute with .dt.days"


def read_time(x: Any) -> tuple[Any, TimeKind]:
    """Return a public date or duration in days, with its kind. Anything else is returned as it is."""
    if (day := count_days(x)) is not None:
        return day, "date"
    if isinstance(x, datetime.timedelta | np.timedelta64):
        days = x / (datetime.timedelta(1) if isinstance(x, datetime.timedelta) else np.timedelta64(1, "D"))
        if float(days).is_integer():
            return int(days), "duration"
    return x, ""


def find_result_kind(name: str, kinds: list[TimeKind]) -> TimeKind:
    """Return whether a function of operands of these kinds gives dates, durations or numbers. Raises NotOnShares."""
    if (name, *kinds) not in _RESULTS:
        operands = " and ".join(f"a {kind}" if kind else "another value" for kind in kinds)
        raise NotOnShares(f"{name} of {operands} is not available on secret shares", fix=_FIX)
    return _RESULTS[name, *kinds]
