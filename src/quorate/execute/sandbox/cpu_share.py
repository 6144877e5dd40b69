"""Holds all processes of a jail together to their share of the processor. It runs in the supervisor."""

from __future__ import annotations

import contextlib
import os
import signal

from quorate.execute.cpu_share import CpuAccount
from quorate.execute.sandbox.usage import processes

DEFIANCE_MS = 1_000
"""A program can wake itself with a timer. It is ended once it has computed this long during one rest."""
HELD_ONE_IN = 10
PASSES = 4


class JailShare:
    """Stops the processes while they are in debt."""

    def __init__(self, per_mille: int) -> None:
        self.is_defied = False
        self._account = CpuAccount(per_mille)
        self._stopped_at_ms = 0
        self._polls = self._rests = self._rests_in_a_row = 0

    @property
    def was_held(self) -> bool:
        """Whether the share has cost the jail more than a tenth of its time."""
        return self._rests * HELD_ONE_IN > self._polls

    def poll(self, cpu_ms: int) -> None:
        self._polls += 1
        if self._account.rest_s(cpu_ms / 1000):
            self._rests += 1
            self._rests_in_a_row += 1
            if self._rests_in_a_row <= 2:  # the jail still ran during the first poll, which may have been slow
                self._stopped_at_ms = cpu_ms
            self.is_defied = cpu_ms > self._stopped_at_ms + DEFIANCE_MS
            signal_all(signal.SIGSTOP)
        elif self._rests_in_a_row:
            self._rests_in_a_row = 0
            signal_all(signal.SIGCONT)


def signal_all(number: signal.Signals) -> None:
    """A process may fork before its signal comes. Its child would compute on, and seem to defy the share."""
    reached: set[int] = set()
    for _ in range(PASSES):
        for pid in sorted(set(processes()) - reached):
            reached.add(pid)
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, number)
