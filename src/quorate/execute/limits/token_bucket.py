"""A token bucket for work whose amount is known only afterwards: processor time, and bytes that have arrived."""

from __future__ import annotations


class TokenBucket:
    """Gains `rate` tokens per second, up to `burst_s` seconds' worth, and starts empty at `now_s`. The caller may
    overdraw it, and must then pause."""

    def __init__(self, rate: float, burst_s: float, now_s: float) -> None:
        self._rate, self._burst_s = rate, burst_s
        self._empty_s = now_s

    def spend(self, amount: float, now_s: float) -> None:
        self._empty_s = max(self._empty_s, now_s - self._burst_s) + amount / self._rate

    def rest_s(self, now_s: float) -> float:
        """Return the seconds until the bucket is no longer overdrawn."""
        return max(0.0, self._empty_s - now_s)
