"""Gives a provider's free slots to the user who holds the fewest, so that one user's sweep does not delay the others.

The engine starts its tasks in order of arrival. So jobs wait here instead, and enter the engine only if a slot is free
or their user holds less than an equal share. The second case lets the job take the next free slot, and keeps a job that
is still being compiled from delaying another user.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from typing import NamedTuple

from quorate.market.slots import choose_next_user


class _Waiter(NamedTuple):
    user: bytes
    admitted: asyncio.Future[None]


class UserTurns:
    """The jobs of a provider with `slots` slots that have entered its engine, and those that wait for their turn."""

    def __init__(self, slots: int) -> None:
        self._slots = slots
        self._entered: dict[bytes, bytes] = {}
        """The user of each job that has entered, by the job's key."""
        self._waiters: dict[bytes, _Waiter] = {}
        self._queues: dict[bytes, dict[bytes, None]] = {}
        """The keys of each user's waiting jobs, in order of arrival. The user who was served last comes last."""

    async def enter(self, key: bytes, user: bytes) -> bool:
        """Wait for the turn of the job `key`. Return False if `leave` was called for it meanwhile."""
        waiter = self._waiters[key] = _Waiter(user, asyncio.get_running_loop().create_future())
        self._queues.setdefault(user, {})[key] = None
        self._admit()
        await waiter.admitted
        return self._waiters.pop(key, None) is not None

    def is_waiting(self, key: bytes) -> bool:
        return key in self._waiters

    def list_entered(self) -> list[bytes]:
        """Return the keys of the jobs that have had their turn, in that order."""
        return list(self._entered)

    def list_queues(self) -> dict[bytes, list[bytes]]:
        """Return the keys of each user's waiting jobs. The user who was served last comes last."""
        return {user: list(queue) for user, queue in self._queues.items()}

    def leave(self, key: bytes) -> None:
        """Free the job's slot, or end its wait."""
        self._entered.pop(key, None)
        if waiter := self._waiters.pop(key, None):
            self._queues.get(waiter.user, {}).pop(key, None)
            _wake(waiter)
        self._admit()

    def _admit(self) -> None:
        while (user := self._choose_user()) is not None:
            queue = self._queues[user] = self._queues.pop(user)
            key = next(iter(queue))
            del queue[key]
            self._entered[key] = user
            _wake(self._waiters[key])

    def _choose_user(self) -> bytes | None:
        """Return the user whose next job may enter now, if there is one."""
        self._queues = {user: queue for user, queue in self._queues.items() if queue}
        return choose_next_user(self._slots, Counter(self._entered.values()), self._queues.keys())


def _wake(waiter: _Waiter) -> None:
    if not waiter.admitted.done():
        waiter.admitted.set_result(None)
