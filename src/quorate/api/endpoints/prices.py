"""The verbs with which an operator sees and sets the price of a provider."""

from __future__ import annotations

from typing import TYPE_CHECKING

from quorate.api.endpoints.registry import Caller, Scope, verb
from quorate.model.price_views import PriceOrder, PriceView

if TYPE_CHECKING:
    from quorate.node.roles.provider.role import Provider


@verb("GET", "/v1/node/price", Scope.NODE_OPERATE, role="provider")
async def own_price(desk: Provider, caller: Caller, ask: None) -> PriceView:
    """The standing price of this provider and its floor, for a million of fuel."""
    return desk.prices.view()


@verb("POST", "/v1/node/price", Scope.NODE_OPERATE, role="provider")
async def set_price(desk: Provider, caller: Caller, ask: PriceOrder) -> PriceView:
    """Changes floor, standing price, its rule, or the price of proofs. Earlier offers stay binding."""
    return await desk.prices.change(ask)
