"""Counts the failed runs of jobs whose state is `completed`.

Providers vote on an array as a whole, and the status of each run is inside the sealed result. So only a client can
count them. It saves each count, which lets a list show it without opening the result again.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Sequence

from cachetools import TTLCache
from msgspec.structs import replace

from quorate.client.keys.keyring import Keyring
from quorate.client.results.array_elements import Element
from quorate.client.results.result import Result
from quorate.errors import MalformedBytes, QuorateError
from quorate.guest.chunks import ENDS
from quorate.model.responses.views import JobView
from quorate.model.units import JobId

LISTING_S = 2.0
"""How long a list waits for results that this client has never opened. The next list continues with the rest."""
OPENED_AT_ONCE = 4
UNREADABLE_MAX = 1_000
UNREADABLE_S = 60
"""A list waits this long before it retries an unreadable result, because a dashboard lists every few seconds."""


class RunCounter:
    """Adds `runs` and `runs_failed` to the views of one client."""

    def __init__(self, keyring: Keyring, open_result: Callable[[JobView], Awaitable[Result]]) -> None:
        self._keyring = keyring
        self._open_result = open_result
        self._unreadable = TTLCache[str, None](UNREADABLE_MAX, UNREADABLE_S)

    def note_result(self, result: Result) -> tuple[int, int] | None:
        """Save and return the numbers of failed runs and of all runs, if the result has several and can be read."""
        if not result.opens or result.status != "success":
            return None
        try:
            elements = result.read_runs()
        except QuorateError:  # Whoever reads the result gets this error.
            return None
        if len(elements) == 1 and ENDS not in elements[0].files:
            return None
        runs = [run for element in elements for run in _list_runs(element)]
        counts = sum(not run.ok for run in runs), len(runs)
        self._keyring.save_run_counts(JobId(result.outcome.job), *counts)
        return counts

    async def count(self, view: JobView) -> JobView:
        """Return the view with its counts. They stay None if this client cannot open the result."""
        view = self._add_saved(view)
        if not view.has_uncounted_runs:
            return view
        counts = None
        with contextlib.suppress(QuorateError):  # The state of a job needs neither its key nor its result.
            counts = self.note_result(await self._open_result(view))
        if counts is None:
            self._unreadable[view.job] = None
            return view
        return replace(view, runs_failed=counts[0], runs=counts[1])

    async def count_all(self, views: Sequence[JobView]) -> tuple[JobView, ...]:
        """Return the views with the counts that are saved, or can be found within `LISTING_S`."""
        found = [self._add_saved(view) for view in views]
        places = [at for at, view in enumerate(found) if view.has_uncounted_runs and view.job not in self._unreadable]
        waiting = iter(places)

        async def count_waiting() -> None:
            for place in waiting:
                found[place] = await self.count(found[place])

        if places:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(LISTING_S):
                    await asyncio.gather(*(count_waiting() for _ in range(OPENED_AT_ONCE)))
        return tuple(found)

    def _add_saved(self, view: JobView) -> JobView:
        if view.state != "completed" or not (counts := self._keyring.run_counts(view.job)):
            return view
        return replace(view, runs_failed=counts[0], runs=counts[1])


def _list_runs(element: Element) -> list[Element]:
    """Return the element, or its calls if it is a chunk of a `map`. A chunk succeeds even if its calls fail."""
    if not element.ok or ENDS not in element.files:
        return [element]
    from quorate.client.results.chunk_ends import read_ends

    try:
        return [Element(place, end[0], end[1], b"") for place, end in enumerate(read_ends(element))]
    except MalformedBytes:  # Any program may write a file of this name.
        return [element]
