"""Rate limits and quotas: how much a caller and a tenant may use."""

from __future__ import annotations

from functools import partial

from quorate.errors import QuotaReached, TooFast
from quorate.market.amount_formatting import in_credits
from quorate.model.responses.access_views import Quotas, QuotaUse
from quorate.model.units import DAY_MS

BURST_S = 5
"""A caller that has been idle may spend this many seconds' worth of rate points at once."""
SOON_S = 5  # the wait that is advised if a quota may be free again before the day ends
_WORDS = {
    "jobs_open": ("open jobs", "wait for a job to end", "--jobs-open"),
    "spend_day_micro": ("credits a day (UTC)", "pass a smaller --budget, or wait", "--spend-day"),
    "upload_day_bytes": ("bytes a day (UTC)", "upload less, or wait", "--upload-day"),
    "streams": ("open streams", "close a stream", "--streams"),
}


class RateBucket:
    """A token bucket for one caller, stored as the time up to which the caller's points are already spent."""

    __slots__ = ("_spent_until_us", "refused_ms")

    def __init__(self) -> None:
        self._spent_until_us = 0
        self.refused_ms: int | None = None

    def take(self, weight: int, rate: int, now_ms: int) -> None:
        """Spend `weight` of the caller's `rate` points a second, or raise TooFast and spend none. A request costs at
        most a full bucket."""
        now_us, burst_us = now_ms * 1000, BURST_S * 1_000_000
        until_us = max(self._spent_until_us, now_us) + min(weight * 1_000_000 // rate, burst_us)
        if (early_us := until_us - now_us - burst_us) > 0:
            wait_s = -(-early_us // 1_000_000)
            limit = f"{rate:,} points a second; this endpoint costs {weight}"
            raise TooFast("you sent too many requests", field="rate", limit=limit, fix=f"wait {wait_s} s").after(wait_s)
        self._spent_until_us = until_us


def require_within(quotas: Quotas, used: QuotaUse, more: QuotaUse, now_ms: int) -> None:
    """Raise QuotaReached if adding `more` to `used` would exceed a quota."""
    for field, (unit, fix, option) in _WORDS.items():
        limit = getattr(quotas, field)
        has = getattr(used, field)
        extra = getattr(more, field)
        if extra and limit is not None and has + extra > limit:
            # An open job counts at its maximum price, most of which is usually refunded, so a retry may soon succeed.
            is_daily = field == "upload_day_bytes" or (field == "spend_day_micro" and not used.jobs_open)
            shown = partial(in_credits, unit=False) if field == "spend_day_micro" else "{:,}".format
            raise QuotaReached(
                f"the tenant's quota would be exceeded: it has used {shown(has)}, and this needs {shown(extra)} more",
                field=field,
                limit=f"{shown(limit)} {unit}",
                fix=f"{fix}; the node's owner can increase the quota with quorate tenant set {option}",
            ).after((DAY_MS - now_ms % DAY_MS) // 1000 + 1 if is_daily else SOON_S)
