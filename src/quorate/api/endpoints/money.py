"""Endpoints for accounts and stakes, which every node serves."""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from quorate.api.endpoints.registry import ApiRole, Caller, Scope
from quorate.api.http_forms import Parameters
from quorate.model.payments.money import WHY, AccountView, Holdings, LeavingView, MoneyOrder, Movement, MovementView

if TYPE_CHECKING:
    from quorate.node.ledger_queries.ledger_client import LedgerClient

MONEY: ApiRole[LedgerClient] = ApiRole("purse")


class AccountName(Parameters, frozen=True):
    """The full id of an account, or the name of a member."""

    account: str


@MONEY.endpoint("GET", "/v1/accounts/{account}", Scope.SIGNED_IN, weight=5)
async def account(handler: LedgerClient, caller: Caller, request: AccountName) -> AccountView:
    """Returns the credits and the stake of an account. Every member can read them on the ledger."""
    return _view(await handler.holdings(handler.named(request.account)))


@MONEY.endpoint("POST", "/v1/moves", Scope.JOBS_SUBMIT, weight=10)
async def move(handler: LedgerClient, caller: Caller, request: MoneyOrder) -> AccountView:
    """Sends credits, adds stake or withdraws stake. The response arrives when the ledger has applied it. Repeating the
    request moves nothing.
    """
    return _view(await handler.move(request))


@MONEY.endpoint("POST", "/v1/accounts", Scope.OWNER, status=204)
async def open_account(handler: LedgerClient, caller: Caller, request: MoneyOrder) -> None:
    """Opens an empty account for a key that has signed its own `register`. Repeating the request changes nothing."""
    await handler.register(request)


def _view(holdings: Holdings) -> AccountView:
    fields = msgspec.structs.asdict(holdings)
    fields["account"] = holdings.account.hex()
    fields["leaving"] = tuple(LeavingView(part.amount_micro, part.due_ms) for part in holdings.leaving)
    fields["movements"] = tuple(map(_movement_view, holdings.movements))
    return AccountView(**fields)


def _movement_view(moved: Movement) -> MovementView:
    line = WHY.get(moved.why, "{why}").format(why=moved.why, other=moved.other.hex()[:8], count=moved.count)
    return MovementView(moved.amount_micro, moved.why, line, moved.job.hex(), moved.other.hex(), moved.time_ms)
