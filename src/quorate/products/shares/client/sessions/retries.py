"""Runs a job to its end, and tries again if its session has failed.

No member of a session can be replaced, because its share would then have two holders. So a new attempt is a new job,
with fresh shares and its own budget. Only the client can make one.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Protocol

from quorate.client.draft import Draft
from quorate.client.results import Result
from quorate.errors import CohortTooLarge, InvalidField, SessionFailed, VerifyTimeout
from quorate.products.shares.client.sessions.results import OwnSessions

ATTEMPTS = 3
RETURN_S = 30
"""How long a new attempt waits for enough operators. One that died may be starting again."""
OnSubmitted = Callable[[str, tuple[str, ...]], None]
"""Hears of each attempt: its job and its operators."""


class RunsJobs(Protocol):
    shares: OwnSessions

    async def submit(self, draft: Draft) -> str: ...

    async def wait(self, job: str, *, final: bool = True) -> Result: ...

    def operators_of(self, job: str) -> tuple[str, ...]: ...


async def attempted(client: RunsJobs, draft: Draft, attempts: int, submitted: OnSubmitted | None) -> Result:
    """The result, once it is paid for. Raises SessionFailed if all attempts fail."""
    if attempts < 1:
        raise InvalidField(str(attempts), field="attempts", limit="at least 1", fix="leave it out")
    job, made = await client.submit(draft), 1
    while True:
        if submitted:
            submitted(job, client.operators_of(job))
        if not draft.tier.is_joint:
            return await client.wait(job)
        try:
            return await _result(client, job)
        except (SessionFailed, VerifyTimeout) as fault:
            what, fix = f"attempt {made} of {attempts}: {fault.message}", f"quorate shares blame {job[:12]}"
        if made == attempts:
            said = await client.shares.reasons(job)
            raise SessionFailed(f"{what} ({said})" if said else what, field="job", fix=fix)
        try:
            job, made = await _again(client, draft), made + 1
        except CohortTooLarge as fault:
            raise SessionFailed(f"{what}; now {fault.message}", field="job", fix=fix) from None


async def _result(client: RunsJobs, job: str) -> Result:
    """A job that has failed may be settled only after a window of the ledger. The next attempt does not wait for it."""
    result = await client.wait(job, final=False)
    result.arrays()
    return result if result.outcome.settlement else await client.wait(job)


async def _again(client: RunsJobs, draft: Draft) -> str:
    for _ in range(RETURN_S):
        try:
            return await client.submit(draft)
        except CohortTooLarge:
            await asyncio.sleep(1)
    return await client.submit(draft)
