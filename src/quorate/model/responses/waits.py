"""The view of a job's wait for providers that are busy or offline, and the words in which users read it."""

from typing import Literal

import msgspec

from quorate.model.units import MINUTE_MS, Small, format_roughly


class Wait(msgspec.Struct, frozen=True, kw_only=True):
    """What a job waits for, or would wait for if it were submitted now. Estimates are unverified claims of providers.

    Attributes:
        cause: `slot` if too few of its providers have a free slot, `offline` if too few are online, or else empty.
        busy: How many of the `providers` report that they have no free slot for the job.
        providers: The number of the job's providers. In a quote, the number of candidates that have responded.
        limit_ms: How much longer the job may wait before it fails, in milliseconds.
        estimate_ms: In how many milliseconds enough providers will have a slot, or None if that is not known.
        is_by_limits: Whether the estimate assumes that other jobs run until their time limits, so that the wait may be
            much shorter.
    """

    cause: Literal["", "slot", "offline"]
    busy: Small
    providers: Small
    limit_ms: int
    estimate_ms: int | None = None
    is_by_limits: bool = False

    @property
    def length(self) -> str:
        """The expected length of the wait in a few words, such as `about 12 min`."""
        if self.estimate_ms is None:
            return f"length unknown, gives up after {format_roughly(self.limit_ms)}"
        if self.estimate_ms > self.limit_ms:
            chance = "possibly" if self.is_by_limits else "probably"
            return f"{chance} longer than the {format_roughly(self.limit_ms)} after which it gives up"
        if self.estimate_ms < MINUTE_MS:
            return "less than a minute"
        if self.is_by_limits:
            return f"up to {format_roughly(self.estimate_ms)} by time limits"
        return f"about {format_roughly(self.estimate_ms)}"

    @property
    def summary(self) -> str:
        """The busy providers and the expected length, such as `4 of 4 providers busy; about 12 min`."""
        return f"{self.busy} of {self.providers} providers busy; {self.length}"
