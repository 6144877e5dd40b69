"""The endpoint that opens the node's own gateway."""

from __future__ import annotations

from typing import Protocol

import msgspec

from quorate.api.endpoints.registry import ApiRole, Caller, Scope


class GatewayAddress(msgspec.Struct, frozen=True):
    """The service NAME is at http://NAME.localhost:PORT/ on the node's machine. `note` says why the port is not the
    one that was wished for, or is empty."""

    port: int
    note: str

    def url_of(self, name: str) -> str:
        return f"http://{name}.localhost:{self.port}/"


class GatewayHandler(Protocol):
    def open(self) -> GatewayAddress: ...


GATEWAY: ApiRole[GatewayHandler] = ApiRole("gateway")


@GATEWAY.endpoint("POST", "/v1/gateway", Scope.NODE_OPERATE)
async def open_gateway(handler: GatewayHandler, caller: Caller, request: None) -> GatewayAddress:
    """From now on the node shows all services to the browsers of its machine, also after a restart."""
    return handler.open()
