"""The endpoints with which an operator sees and sets a provider's *standing* (posted) price and its minimum."""

from __future__ import annotations

from typing import TYPE_CHECKING

from quorate.api.endpoints.registry import ApiRole, Caller, Scope
from quorate.model.responses.provider_price_views import PriceOrder, PriceView

if TYPE_CHECKING:
    from quorate.node.roles.provider.role import Provider

PROVIDER: ApiRole[Provider] = ApiRole("provider")


@PROVIDER.endpoint("GET", "/v1/node/price", Scope.NODE_OPERATE)
async def own_price(handler: Provider, caller: Caller, request: None) -> PriceView:
    """Returns this provider's standing price and price floor, per million fuel."""
    return handler.prices.view()


@PROVIDER.endpoint("POST", "/v1/node/price", Scope.NODE_OPERATE)
async def set_price(handler: Provider, caller: Caller, request: PriceOrder) -> PriceView:
    """Changes the floor, the standing price, its rule, or the price of proofs. Earlier offers stay binding."""
    return await handler.prices.change(request)
