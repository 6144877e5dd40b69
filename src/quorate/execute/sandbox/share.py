"""Holds all processes of a jail together to their share of the processor. It runs in the warden."""

from __future__ import annotations

import contextlib
import os
import signal

from quorate.execute.cpu_share import CpuAccount
from quorate.execute.sandbox.usage import processes

DEFIANCE_MS = 1_000
"""A program can wake itself with a timer. It is ended once it has computed this long during one rest."""
HELD_ONE_IN = 10


class JailShare:
    """Stops the processes while they are in debt."""

    def __init__(self, per_mille: int) -> None:
        self.is_defied = False
        self._account = CpuAccount(per_mille)
        self._stopped_at_ms: int | None = None
        self._looks = self._rests = 0

    @property
    def was_held(self) -> bool:
        """Whether the share has cost the jail more than a tenth of its time."""
        return self._rests * HELD_ONE_IN > self._looks

    def look(self, cpu_ms: int) -> None:
        self._looks += 1
        if self._account.rest_s(cpu_ms / 1000):
            self._rests += 1
            if self._stopped_at_ms is None:
                self._stopped_at_ms = cpu_ms
            self.is_defied = cpu_ms > self._stopped_at_ms + DEFIANCE_MS
            signal_all(signal.SIGSTOP)
        elif self._stopped_at_ms is not None:
            self._stopped_at_ms = None
            signal_all(signal.SIGCONT)


def signal_all(number: signal.Signals) -> None:
    for pid in processes():
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, number)
