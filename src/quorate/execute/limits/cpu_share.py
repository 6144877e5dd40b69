"""Limits processes to a share of the processor, without root and without a control group (docs/adr/market.md).

Each process has a token bucket of processor time, and is paused with SIGSTOP while the bucket is overdrawn.
"""

from __future__ import annotations

import os
import signal
import threading
import time

from quorate.execute import linux_calls
from quorate.execute.limits.token_bucket import TokenBucket

WHOLE_CORE = 1000  # in thousandths of a core
POLL_S = 0.02
BURST_S = 0.2


class CpuAccount:
    """The processor time budget of a process or group. `used_s` is the time already used, which is not charged."""

    def __init__(self, per_mille: int, used_s: float = 0.0) -> None:
        self._bucket = TokenBucket(per_mille / WHOLE_CORE, BURST_S, time.monotonic())
        self._used_s = used_s

    def rest_s(self, used_s: float) -> float:
        """Charge the usage up to the total `used_s`, and return the number of seconds to pause."""
        now_s = time.monotonic()
        self._bucket.spend(used_s - self._used_s, now_s)
        self._used_s = used_s
        return self._bucket.rest_s(now_s)


def cpu_s_of(pid: int) -> float:
    """Return a process's processor time (see clock_getcpuclockid(3)). Raise OSError once the process is gone."""
    return time.clock_gettime(~pid << 3 | 2)


class _Governed:
    """A throttled process. Signals use its pidfd, so they never reach a later process with the same id."""

    def __init__(self, pid: int, per_mille: int) -> None:
        self._pid, self._per_mille = pid, per_mille
        self.descriptor = linux_calls.pidfd_open(pid)
        self._account: CpuAccount | None = None
        self._is_stopped = False

    def poll(self) -> None:
        used_s = cpu_s_of(self._pid)
        self._account = self._account or CpuAccount(self._per_mille, used_s)
        must_rest = self._account.rest_s(used_s) > 0
        if must_rest or self._is_stopped:
            linux_calls.pidfd_send_signal(self.descriptor, signal.SIGSTOP if must_rest else signal.SIGCONT)
        self._is_stopped = must_rest


class Governor:
    """Throttles each worker to `per_mille` thousandths of a core, once `begin` is called. It polls in its own thread,
    so that the limit also applies while the node's event loop is busy. The thread ends with the last worker."""

    def __init__(self, per_mille: int) -> None:
        self.per_mille = per_mille
        self._governed: list[_Governed] = []
        self._lock = threading.Lock()
        self._has_begun = self._is_polling = False

    def hold(self, pid: int) -> None:
        """Add a child process to throttle. It must not have been reaped yet."""
        with self._lock:
            self._governed.append(_Governed(pid, self.per_mille))
            self._wake()

    def begin(self) -> None:
        with self._lock:
            self._has_begun = True
            self._wake()

    def _wake(self) -> None:
        if self._has_begun and not self._is_polling:
            self._is_polling = True
            threading.Thread(target=self._govern, name="governor", daemon=True).start()

    def _govern(self) -> None:
        while self._poll():
            time.sleep(POLL_S)

    def _poll(self) -> bool:
        with self._lock:
            for process in list(self._governed):
                try:
                    process.poll()
                except OSError:
                    self._governed.remove(process)
                    os.close(process.descriptor)
            self._is_polling = bool(self._governed)
            return self._is_polling
