"""The endpoint that shows the market."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Annotated

from msgspec import Meta

from quorate.api.endpoints.registry import REQUESTER, Caller, Scope
from quorate.api.http_forms import Parameters
from quorate.errors import InvalidField
from quorate.model.responses.market_views import MarketFilter, MarketOrder, MarketView

if TYPE_CHECKING:
    from quorate.node.roles.requester.job_handler import JobHandler

_WORD = r"[^,*\x00-\x1f]{1,64}"
_ONE, _SOME = f"^({_WORD})?$", f"^({_WORD}(,{_WORD}){{0,7}})?$"


class MarketQuery(Parameters, frozen=True):
    kind: Annotated[str, Meta(pattern=_ONE, description="A kind of program, such as wasm, or a capability.")] = ""
    function: Annotated[str, Meta(pattern=_ONE, description="The name of a function.")] = ""
    privacy: Annotated[
        str, Meta(pattern=_SOME, description="Comma-separated privacy tiers. A provider must support all of them.")
    ] = ""
    region: Annotated[
        str,
        Meta(pattern=_SOME, description="Comma-separated regions, as stated by providers. Any one of them matches."),
    ] = ""
    by: Annotated[MarketOrder, Meta(description="The sort order of the offers.")] = "near"
    pays_micro: Annotated[
        int, Meta(ge=0, description="Only auctions that may pay at least this many micro-credits for a run.")
    ] = 0


@REQUESTER.endpoint("GET", "/v1/market", Scope.JOBS_READ, weight=10)
async def market(handler: JobHandler, caller: Caller, request: MarketQuery) -> MarketView:
    """Returns the offers, the median prices and the open auctions. The node collects them from its peers."""
    for field, form in (("kind", _ONE), ("function", _ONE), ("privacy", _SOME), ("region", _SOME)):
        if not re.fullmatch(form, text := getattr(request, field)):
            limit = "64 characters" if form is _ONE else "8 names of 64 characters"
            raise InvalidField(
                f"{text[:70]!r} is not a valid filter for {field}",
                field=field,
                limit=limit,
                fix="use a name that quorate market shows",
            )
    tiers, regions = (tuple(sorted(set(names.split(",")) - {""})) for names in (request.privacy, request.region))
    return await handler.market(
        MarketFilter(request.kind, request.function, tiers, regions, request.pays_micro), request.by
    )
