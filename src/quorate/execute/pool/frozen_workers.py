"""Finds workers that were halted from outside: stopped by a signal, or frozen with their group.

Guests and the compiler only compute, so a worker with a task always uses some processor time, even on a busy machine.
Without this check, a provider with halted workers would report for up to a day that it is working, until the time limit
of the run. The check counts polls and not seconds, because a machine that was suspended has missed only one poll.
"""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path


def ticks_of(pid: int) -> int:
    """The processor time of all threads of a process (proc(5), stat fields 14 and 15). -1 if it cannot be read."""
    try:
        fields = Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()
    except OSError:
        return -1
    return int(fields[11]) + int(fields[12])


class Halts:
    """A process counts as halted after `polls` polls in a row without progress."""

    def __init__(self, polls: int) -> None:
        self._polls = polls
        self._seen: dict[int, tuple[int, int]] = {}

    def poll(self, at_work: Iterable[int]) -> frozenset[int]:
        """Returns the halted processes. `at_work` has the ids of all processes that have a task."""
        seen: dict[int, tuple[int, int]] = {}
        for pid in at_work:
            ticks = ticks_of(pid)
            before, still = self._seen.get(pid, (-1, 0))
            seen[pid] = (ticks, still + 1 if ticks == before != -1 else 0)
        self._seen = seen
        return frozenset(pid for pid, (_, still) in seen.items() if still >= self._polls)
