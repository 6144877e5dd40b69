"""Reduces the money held for a job to fit the user's balance, if the user has set neither a budget nor fuel."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable

from quorate.api import endpoints
from quorate.api.endpoints.channels import channels
from quorate.client.draft import Draft
from quorate.client.drafting.defaults import Fitted, within_balance
from quorate.client.transport.api_client import ApiClient
from quorate.errors import QuorateError
from quorate.model.responses.views import Quote
from quorate.model.units import NodeId

BALANCE_TIMEOUT_S = 5
"""The timeout for reading the balance. It is short because a payment channel can pay while the ledger is down."""


def may_shrink(draft: Draft) -> bool:
    """Return whether the money held for the job may be reduced to fit the user's balance.

    It may not if the user set a budget (the hold is "named"). Padded jobs (`step_ms`) must all look alike. Jobs on a
    friend's machine or a reserved machine are excluded because the balance does not pay for them.
    """
    is_paid_now = not draft.is_here and (draft.buy is None or draft.buy.way not in ("friend", "reserved"))
    return draft.hold != "named" and "fuel" in draft.left_open and not draft.tier.step_ms and is_paid_now


async def affordable(
    api: ApiClient, user: NodeId, fitting: Awaitable[Fitted], quote: Callable[[Draft], Awaitable[Quote]]
) -> Fitted:
    """Await `fitting`, and reduce the job's fuel if neither a channel nor the user's balance covers its escrow.

    The balance is requested concurrently, so that it adds no latency.
    """
    balance_task = asyncio.ensure_future(_free_micro(api, user))
    try:
        fitted = await fitting
        if fitted.quote.error or await _has_channel(api, user, fitted):
            return fitted
        free_micro = await balance_task
    finally:
        balance_task.cancel()
    if free_micro is None or fitted.quote.escrow_micro <= free_micro:
        return fitted
    draft = within_balance(fitted, free_micro)
    return Fitted(draft, await quote(draft))


async def _free_micro(api: ApiClient, user: NodeId) -> int | None:
    with contextlib.suppress(QuorateError, TimeoutError):
        async with asyncio.timeout(BALANCE_TIMEOUT_S):
            return (await api.ask(endpoints.account, endpoints.AccountName(user.hex()))).balance_micro
    return None


async def _has_channel(api: ApiClient, user: NodeId, fitted: Fitted) -> bool:
    """Return whether an open channel can pay for the job as it is."""
    needs = {one.provider: one.most_micro + one.attempt_micro for one in fitted.quote.offers}
    with contextlib.suppress(QuorateError):
        if fitted.draft.proof.replicas == 1:
            own = (one for one in (await api.ask(channels, None)).channels if one.payer == user.hex())
            return any(one.stage == "open" and one.left_micro >= needs[one.payee] for one in own if one.payee in needs)
    return False
