"""`JobHook`: the steps at which a product takes part in a job. `products.py` says which hook applies to which job."""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol

from quorate.client.checks.draw_verifier import Drawn
from quorate.client.draft import Draft
from quorate.client.results.result import FetchBlob, Result
from quorate.model.outcome import Outcome
from quorate.model.units import JobId
from quorate.privacy.tier import JobKeys, SealedJob

ATTEMPTS = 3
OnSubmitted = Callable[[str, tuple[str, ...]], None]
"""Hears of each attempt: its job and its operators."""


class RunsJobs(Protocol):
    async def submit(self, draft: Draft) -> str: ...

    async def wait(self, job: str, *, final: bool = True) -> Result: ...


class JobHook(Protocol):
    """The methods are in the order of a job. `prepare` and the two that save may be called in a worker thread."""

    async def run(self, client: RunsJobs, draft: Draft, attempts: int, submitted: OnSubmitted | None) -> Result:
        """Stands in for the one submission and wait of `Client.run`."""

    def prepare(self, draft: Draft) -> Draft:
        """The draft as it is quoted and sealed."""

    def save_sealed(self, draft: Draft, sealed: SealedJob) -> None:
        """Saves what `finish` will need, before the job is sent."""

    def save_draw(self, job: JobId, drawn: Drawn) -> None:
        """Gets a draw that has been verified. If this raises, no key is wrapped."""

    async def finish(self, outcome: Outcome, keys: JobKeys, fetch: FetchBlob) -> Result:
        """Opens the result, perhaps in another process than the one that submitted the job."""
