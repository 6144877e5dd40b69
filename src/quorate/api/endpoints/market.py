"""The endpoint that shows the market."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Annotated

from msgspec import Meta

from quorate.api.endpoints.registry import REQUESTER, Caller, Scope
from quorate.api.http_forms import Parameters
from quorate.errors import InvalidField
from quorate.model.market_views import MarketFilter, MarketOrder, MarketView

if TYPE_CHECKING:
    from quorate.node.roles.requester.job_handler import JobHandler

_WORD = r"[^,*\x00-\x1f]{1,64}"
_ONE, _SOME = f"^({_WORD})?$", f"^({_WORD}(,{_WORD}){{0,7}})?$"


class MarketQuery(Parameters, frozen=True):
    kind: Annotated[str, Meta(pattern=_ONE, description="A kind of program, such as wasm, or a capability.")] = ""
    function: Annotated[str, Meta(pattern=_ONE, description="The name of a function.")] = ""
    privacy: Annotated[str, Meta(pattern=_SOME, description="Tiers, with commas between. All must be served.")] = ""
    region: Annotated[str, Meta(pattern=_SOME, description="Stated regions, with commas between. One will do.")] = ""
    by: Annotated[MarketOrder, Meta(description="The order of the offers.")] = "near"
    pays_micro: Annotated[int, Meta(ge=0, description="Only auctions that may pay so much for a run.")] = 0


@REQUESTER.endpoint("GET", "/v1/market", Scope.JOBS_READ, weight=10)
async def market(handler: JobHandler, caller: Caller, request: MarketQuery) -> MarketView:
    """Who offers what, the median prices, and the open auctions. The node asks the mesh for them."""
    for field, form in (("kind", _ONE), ("function", _ONE), ("privacy", _SOME), ("region", _SOME)):
        if not re.fullmatch(form, text := getattr(request, field)):
            limit = "64 characters" if form is _ONE else "8 names of 64 characters"
            raise InvalidField(repr(text[:70]), field=field, limit=limit, fix="quorate market lists the names")
    tiers, regions = (tuple(sorted(set(names.split(",")) - {""})) for names in (request.privacy, request.region))
    return await handler.market(
        MarketFilter(request.kind, request.function, tiers, regions, request.pays_micro), request.by
    )
