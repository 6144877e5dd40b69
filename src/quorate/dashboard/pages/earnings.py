"""The page on which the owner of a provider sees its runs, what they have earned, and its unpaid work."""

from __future__ import annotations

import asyncio
import contextlib
from urllib.parse import urlencode

from quorate.api.endpoints.earnings import LatestWork, own_earnings
from quorate.client.formatting.earnings import OUTCOMES, describe_earned, describe_unpaid
from quorate.dashboard.page import Headline, Page, PageRequest
from quorate.errors import WorldError

ROWS = 25
LEDGER_S = 3.0
"""The timeout for reading the account, so that an unreachable ledger does not hide the runs."""
TONES = {"open": "busy", "paid": "good", "billed": "good", "outvoted": "bad", "cancelled": "plain", "unknown": "plain"}


async def show(request: PageRequest) -> Page:
    shown = "unpaid" if request.text("show") == "unpaid" else ""
    cursor = request.number("cursor") or 0
    view = await request.client.api.ask(own_earnings, LatestWork(ROWS, cursor, unpaid=bool(shown)))
    account = None
    with contextlib.suppress(WorldError, TimeoutError):
        account = await asyncio.wait_for(request.client.account(view.node), LEDGER_S)
    facts = {
        "view": view,
        "account": account,
        "outcomes": {outcome: (TONES.get(outcome, "warn"), words) for outcome, words in OUTCOMES.items()},
        "shown": shown,
        "older": view.next and f"/earnings?{urlencode({'show': shown, 'cursor': view.next})}",
        "newest": cursor and f"/earnings?{urlencode({'show': shown})}",
    }
    if not view.totals:
        return Page("earnings", Headline("plain", "No run yet", "Each job that your node accepts appears here."), facts)
    headline = Headline("good", f"You have earned {describe_earned(view)}", f"Unpaid: {describe_unpaid(view)}.")
    return Page("earnings", headline, facts)
