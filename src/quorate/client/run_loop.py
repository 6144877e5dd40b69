"""Reruns a draft until no file or package is missing. Jobs, local runs, projects, bundles and requests use it."""

from __future__ import annotations

from collections.abc import Callable
from typing import TypeVar

from quorate.client.draft import Draft
from quorate.client.drafting.unsent_files import RunAgain
from quorate.client.local.missing_file_reruns import RunAllowance
from quorate.scripts.request import RunRequest

_Outcome = TypeVar("_Outcome")


def run_until_complete(
    draft: Draft,
    attempt: Callable[[Draft], _Outcome],
    redraft: Callable[[RunRequest, int | None], Draft],
    announce_repeat: Callable[[str], None],
    allowance: RunAllowance,
) -> _Outcome:
    """Return the outcome of the first `attempt` that does not raise RunAgain.

    `redraft` gets the next request, and what is left of the user's budget. Raises UnsentFiles if the `allowance`
    permits no further run.
    """
    while True:
        try:
            return attempt(draft)
        except RunAgain as again:
            request = again.request
            reason = again.reason
        budget_micro = allowance.next_budget(request)
        announce_repeat(reason)
        draft = redraft(request, budget_micro)
