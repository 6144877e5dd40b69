"""Endpoints for releases and upgrades. Any node can list releases, but only a governor can request an upgrade."""

from __future__ import annotations

from typing import TYPE_CHECKING

from quorate.api.endpoints.registry import ApiRole, Caller, Scope
from quorate.model.responses.upgrade_views import ReleasesView, UpgradeOrder, UpgradeView

if TYPE_CHECKING:
    from quorate.node.handlers.peer_versions import Releases

RELEASES: ApiRole[Releases] = ApiRole("releases")


@RELEASES.endpoint("GET", "/v1/releases", Scope.NODE_OPERATE, weight=10)
async def releases(handler: Releases, caller: Caller, request: None) -> ReleasesView:
    """Returns the current protocol, and the release that each member reports. Waits a few seconds for slow members."""
    return await handler.view()


@RELEASES.endpoint("POST", "/v1/upgrades", Scope.OWNER, weight=10)
async def upgrade_network(handler: Releases, caller: Caller, request: UpgradeOrder) -> UpgradeView:
    """Upgrades the network to a newer protocol, if all members support it. This cannot be undone."""
    return await handler.upgrade(request)
