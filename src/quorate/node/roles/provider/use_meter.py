"""Measures a guest while it runs, because one that is killed cannot say what it has used (docs/adr/jobs.md)."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from msgspec.structs import replace

from quorate.execute.engine import Execution, Glimpse
from quorate.market.pricing import billed_fuel
from quorate.market.unfinished_runs import within_time
from quorate.model.claim import ClaimBody
from quorate.model.job import JobCore
from quorate.model.run_use import RunUse
from quorate.model.trap import RunStatus
from quorate.model.units import Digest
from quorate.privacy.claims import claim

POLL_S_MIN = 0.1
POLL_SHARE = 1 / 32
"""Polls become rarer as the run goes on. At most this share of a long run goes unseen."""


class UseMeter:
    """`glimpse` looks at a guest that had not begun before `began_s`."""

    def __init__(self, core: JobCore, glimpse: Callable[[], Glimpse | None], began_s: float) -> None:
        self._core, self._glimpse, self._began_s = core, glimpse, began_s
        self._loop = asyncio.get_running_loop()
        self._cpu_ms = self._fuel = self._run_ms = 0
        self._next: asyncio.TimerHandle | None = None
        self._poll()

    def look(self) -> Glimpse | None:
        """The live log is read through this, so nothing is shown that is not counted."""
        seen = self._glimpse()
        if self._next is not None:
            self._run_ms = int(1000 * (self._loop.time() - self._began_s))
        if seen is not None and seen.cpu_ms >= self._cpu_ms:
            self._cpu_ms, self._fuel = seen.cpu_ms, seen.fuel
        return seen

    def _poll(self) -> None:
        self._next = self._loop.call_later(max(POLL_S_MIN, POLL_SHARE * self._run_ms / 1000), self._poll)
        self.look()

    def stop(self) -> None:
        if self._next is not None:
            self.look()
            self._next.cancel()
            self._next = None

    def measured(self, failed: Execution) -> Execution:
        """The failure with what was seen of its run, unless the engine has counted its fuel."""
        if failed.status is RunStatus.NATIVE_STACK_OVERFLOW and 0 < failed.fuel_used < self._core.limits.fuel:
            return replace(failed, cpu_ms=max(1, failed.cpu_ms))
        return replace(
            failed,
            fuel_used=min(self._fuel, self._core.fuel_most),
            counts_fuel=bool(self._fuel),
            cpu_ms=max(1, self._cpu_ms, failed.cpu_ms),
        )

    def use(self, body: ClaimBody | None = None) -> RunUse:
        """The use in the claim `body`. Without one, what was seen, rounded as a claim would round it."""
        if body is None:
            stopped, no_tag = self.measured(Execution(status=RunStatus.CANCELLED)), Digest(bytes(32))
            body = claim(stopped, (no_tag, no_tag), (b"", b""), has_fine_time=self._core.program.has_fine_time)
        return within_time(RunUse(billed_fuel([body]), self._run_ms), self._core, self._run_ms)
