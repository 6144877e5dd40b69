"""The endpoint with which the owner of a provider lists its runs and their pay."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated

from msgspec import Meta

from quorate.api.endpoints.prices import PROVIDER
from quorate.api.endpoints.registry import Caller, Scope
from quorate.api.http_forms import Parameters
from quorate.errors import InvalidField
from quorate.model.responses.earnings_views import EarningsView

if TYPE_CHECKING:
    from quorate.node.roles.provider.role import Provider

LISTED_MAX = 5_000


class LatestWork(Parameters, frozen=True):
    limit: Annotated[int, Meta(ge=1, le=LISTED_MAX, description="The maximum number of runs in the response.")] = 100
    cursor: Annotated[int, Meta(ge=0, description="The `next` value of the previous page.")] = 0
    unpaid: Annotated[bool, Meta(description="Whether to list only runs that earned at most the attempt fee.")] = False


# The runs name the jobs of all users, so no tenant or token may read them.
@PROVIDER.endpoint("GET", "/v1/node/earnings", Scope.OWNER)
async def own_earnings(handler: Provider, caller: Caller, request: LatestWork) -> EarningsView:
    """Lists this provider's runs with their outcomes and pay, newest first, and the totals of all its runs."""
    if not 1 <= request.limit <= LISTED_MAX:
        message = f"{request.limit} runs cannot be listed"
        raise InvalidField(message, field="limit", limit=f"1 to {LISTED_MAX}", fix="choose a number in this range")
    if request.cursor < 0:
        raise InvalidField("the cursor is negative", field="cursor", fix="pass the one that the previous page gave")
    return handler.history.view(request.limit, request.cursor, only_unpaid=request.unpaid)
