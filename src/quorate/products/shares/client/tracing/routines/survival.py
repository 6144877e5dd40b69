"""The Kaplan-Meier estimate and the log-rank test on shares. Neither opens the table of events."""

from __future__ import annotations

from collections.abc import Sequence

from quorate.products.shares.client.tracing.routines.fixed import Fixed, concatenate, multiply_rounded
from quorate.products.shares.client.tracing.routines.nonlinear import divide, log, reciprocal
from quorate.products.shares.client.tracing.routines.regressions import order_by_time

_POINT = 28


def keep_observed(masks: Fixed, time: Fixed, entry: Fixed) -> Fixed:
    """Return the masks without the rows that are never at risk."""
    return masks * entry.less(time).as_column()


def _count_at_risk(masks: Fixed, time: Fixed, event: Fixed, entry: Fixed | None, *, with_ties: bool = False) -> Fixed:
    """Count for each event the rows that are still there, less those that enter at its time or later. Unless
    `with_ties` is set, the tied events that were taken before it are left out."""
    if entry is None:
        sums = order_by_time(time, event).sum(masks)
    else:
        order = order_by_time(concatenate([time, entry]), concatenate([event, event * 0]))
        sums = order.sum(concatenate([masks, -masks]))
    return (sums.inclusive if with_ties else sums.partial).rows(0, time.gate.size).dot(masks)


def count_sparse_events(
    masks: Fixed, time: Fixed, event: Fixed, entry: Fixed, times: Sequence[int], min_rows: int
) -> Fixed:
    """Count the events up to each time, by group, at which fewer than `min_rows` of the observed rows were at risk."""
    is_sparse = _count_at_risk(masks, time, event, entry, with_ties=True).less(min_rows)
    is_until = 1 - time.constant([[one] for one in times]).less(time)
    return is_until @ (masks * event.as_column() * is_sparse.as_column())


def estimate_survival(
    masks: Fixed, time: Fixed, event: Fixed, times: Sequence[int], entry: Fixed | None = None
) -> list[Fixed]:
    """Return the logarithm of the survival, Greenwood's sum, whether the curve has reached 0, and the number of rows
    at risk. The axes of each are the time and the group.

    Tied events are taken one after another. Their factors 1 - 1 / n multiply to the usual 1 - d / n.
    """
    masks = masks if entry is None else keep_observed(masks, time, entry)
    at_risk = _count_at_risk(masks, time, event, entry).clamp(1, time.gate.size)
    left = (at_risk - 1).at_least(1)
    asked = time.constant([[one] for one in times])
    is_until = 1 - asked.less(time)
    is_at_risk = 1 - time.less(asked)
    if entry is not None:
        is_at_risk *= 1 - asked.less(entry)
    events = masks * event.as_column()
    greenwood = reciprocal(at_risk).round(_POINT + 4) * reciprocal(left).round(_POINT + 4)
    terms = (log(left) - log(at_risk), greenwood, at_risk.less(2))
    return [*(is_until @ (events * term.as_column()) for term in terms), is_at_risk @ masks]


def sum_logrank(masks: Fixed, time: Fixed, event: Fixed) -> list[Fixed]:
    """Return the observed minus the expected events of each group, and the two terms of their covariance matrix: its
    diagonal, and the matrix to subtract from that."""
    rows = time.gate.size
    later = order_by_time(time, event).sum(masks)
    at_risk = later.inclusive.sum(1).clamp(1, rows).as_column()
    survivors = later.strict.sum(1).at_most(rows).as_column()
    events = (event * masks.sum(1).at_most(1)).as_column()
    shares = divide(later.inclusive, at_risk).round(_POINT).clamp(0, 1)
    correction = divide(survivors, (at_risk - 1).at_least(1)).round(_POINT).clamp(0, 1)
    weighted = multiply_rounded(shares, correction, _POINT) * events
    return [((masks - shares) * events).sum(), weighted.sum(), weighted.transpose() @ shares]
