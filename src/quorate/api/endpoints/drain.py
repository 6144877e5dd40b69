"""The endpoints with which the owner takes a node out of service, or returns it to service."""

from __future__ import annotations

from typing import TYPE_CHECKING

from quorate.api.endpoints.registry import ApiRole, Caller, Scope
from quorate.model.networks.node_departure import DepartureView, ServiceView

if TYPE_CHECKING:
    from quorate.node.handlers.drain_handler import DrainHandler

LEAVING: ApiRole[DrainHandler] = ApiRole("leaving")


@LEAVING.endpoint("POST", "/v1/node/drain", Scope.NODE_OPERATE)
async def drain(handler: DrainHandler, caller: Caller, request: None) -> ServiceView:
    """Withdraws the node's offers and rejects new jobs, also after a restart. Jobs in progress continue."""
    return await handler.drain()


@LEAVING.endpoint("POST", "/v1/node/resume", Scope.NODE_OPERATE)
async def resume(handler: DrainHandler, caller: Caller, request: None) -> ServiceView:
    """Lets a node accept jobs again after it was drained, or after it left if it is still a member."""
    return await handler.resume()


@LEAVING.endpoint("POST", "/v1/node/leave", Scope.NODE_OPERATE)
async def leave(handler: DrainHandler, caller: Caller, request: None) -> DepartureView:
    """Drains a node that has no jobs, and starts withdrawing its stake. Ends its membership if it has no money."""
    return await handler.leave()
