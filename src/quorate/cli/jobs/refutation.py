"""Checks with the local node whether a jury has since refuted the job of a valid receipt, or a chain's segment.

The receipt stays valid, because it records only what happened at the time. A node has records only of its own jobs.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from typing import TYPE_CHECKING

from quorate import errors
from quorate.cli.terminal import render
from quorate.client.user_text.user_warnings import build_refutation_field
from quorate.home.paths import has_listener, home_path

if TYPE_CHECKING:
    from quorate.model.responses.views import JobView
    from quorate.receipt.verify import ReceiptCheck

RESPONSE_S = 5
"""A short timeout, so that an unresponsive node does not delay a check that works offline."""


def find_refutation(report: ReceiptCheck) -> dict[str, str]:
    """Return {"refuted_by": the jury's job id} if the local node is running and reports a refutation, or else {}."""
    return find_first_refutation([report.job] if report.job and report.outcome != "invalid" else [])


def find_first_refutation(jobs: Sequence[str]) -> dict[str, str]:
    """Return the field of `find_refutation` for the first of one requester's `jobs` that a jury has refuted."""
    if not jobs or not has_listener(home_path()):
        return {}
    from quorate.cli.terminal import foreground

    for job in jobs:
        try:
            view = foreground.run(partial(_fetch_status, job))
        except errors.UnknownJob:  # the node may have removed the older segments of a chain
            continue
        except (errors.QuorateError, TimeoutError):
            return {}
        if view.refuted_by:
            return build_refutation_field(view.refuted_by)
    return {}


async def _fetch_status(job: str) -> JobView:
    """Request the state of `job` under the identity that submitted it, so that an anonymous job stays anonymous."""
    import asyncio

    from quorate.cli.jobs.job_ids import client_of_job
    from quorate.client.client import aconnect

    async with asyncio.timeout(RESPONSE_S), client_of_job(job) or await aconnect() as client:
        return await client.status(job)


def say_refutation(fields: dict[str, str]) -> None:
    if jury := fields.get("refuted_by"):
        text = f"your node reports that a jury has since refuted this result; the jury's result is in job {jury[:12]}"
        render.say(f"\nREFUTED    {render.printable(text)}")
