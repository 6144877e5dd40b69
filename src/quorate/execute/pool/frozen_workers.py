"""Detects workers that were halted from outside: stopped by a signal, or frozen with their cgroup.

Guests and the compiler never block, so a worker with a task always uses some processor time, even on a busy machine.
Without this check, a provider with halted workers would report that it is working until the run's time limit, up to a
day. The check counts polls instead of seconds, so that suspending the machine costs only one poll.
"""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path


def ticks_of(pid: int) -> int:
    """Return a process's CPU time in clock ticks (proc(5), stat fields 14 and 15), or -1 if it is unreadable."""
    try:
        fields = Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()
    except OSError:
        return -1
    return int(fields[11]) + int(fields[12])


class Halts:
    """Detects halted processes: those that used no processor time in `polls` consecutive polls."""

    def __init__(self, polls: int) -> None:
        self._polls = polls
        self._seen: dict[int, tuple[int, int]] = {}

    def poll(self, busy_pids: Iterable[int]) -> frozenset[int]:
        """Return the ids of the halted processes among `busy_pids`, which must list all processes with a task."""
        seen: dict[int, tuple[int, int]] = {}
        for pid in busy_pids:
            ticks = ticks_of(pid)
            before, stalls = self._seen.get(pid, (-1, 0))
            seen[pid] = (ticks, stalls + 1 if ticks == before != -1 else 0)
        self._seen = seen
        return frozenset(pid for pid, (_, stalls) in seen.items() if stalls >= self._polls)
