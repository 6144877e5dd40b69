"""Counts the work whose live log an account could read, and for which it then paid only attempt fees (ADR 0067)."""

from __future__ import annotations

from quorate.model.units import DAY_MS, HOUR_MS, Millis, NodeId

UNPAID_MS_MAX = HOUR_MS
RUN_MS_MAX = UNPAID_MS_MAX // 3
"""One run counts for no more. Whoever gives up a long run still gets the log of the next try."""
ACCOUNTS_MAX = 4_096


class UnpaidWork:
    """Processor time for each account, in memory. It is forgotten a day after the account's last unpaid run."""

    def __init__(self) -> None:
        self._owed: dict[NodeId, tuple[int, int]] = {}

    def is_too_much(self, account: NodeId, now: Millis) -> bool:
        return self._owed_ms(account, now) > UNPAID_MS_MAX

    def add(self, account: NodeId, cpu_ms: int, now: Millis) -> None:
        self._owed[account] = self._owed_ms(account, now) + min(cpu_ms, RUN_MS_MAX), now + DAY_MS
        if len(self._owed) > ACCOUNTS_MAX:
            del self._owed[min(self._owed, key=lambda other: self._owed_ms(other, now))]

    def make_up(self, account: NodeId, paid_ms: int) -> None:
        owed_ms, until_ms = self._owed.pop(account, (0, 0))
        if owed_ms > paid_ms:
            self._owed[account] = owed_ms - paid_ms, until_ms

    def _owed_ms(self, account: NodeId, now: Millis) -> int:
        owed_ms, until_ms = self._owed.get(account, (0, 0))
        return owed_ms if now < until_ms else 0
