"""The gateway that runs inside a node. Until it is first requested, the node opens no port and loads no code for it."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os

from quorate.api.rest import listen_unix
from quorate.errors import InvalidField, QuorateError
from quorate.home.config import GATEWAY_SOCKET, NodeConfig
from quorate.model.nodes.addresses import PORT_MAX
from quorate.node.node import Node
from quorate.products.services.api.gateway_endpoints import GatewayAddress, GatewayHandler

log = logging.getLogger("quorate.gateway")

PORT_VARIABLE = "QUORATE_GATEWAY_PORT"
PORT_FILE = "gateway.port"


class EmbeddedGateway(GatewayHandler):
    def __init__(self, config: NodeConfig, node: Node) -> None:
        self._config, self._node = config, node
        self._address: GatewayAddress | None = None
        self._serving: list[asyncio.Task[None]] = []
        self._held = contextlib.ExitStack()

    def resume(self) -> None:
        """Reopen the gateway if it was open before a restart. If that fails, the node runs without it."""
        try:
            if self._last_port():
                self.open()
        except QuorateError as error:
            log.warning("the gateway could not be reopened: %s", error)

    def open(self) -> GatewayAddress:
        if self._address is not None:
            return self._address
        from quorate.node.deployment.tcp_listener import listen_near, note_port
        from quorate.products.services.api.gateway.app import serve_gateway
        from quorate.products.services.api.gateway.relay import serve_backend
        from quorate.products.services.node.proxy.backend import NetworkBackend

        folder, wanted = self._config.folder, self._configured_port()
        with contextlib.ExitStack() as held:
            listener = held.enter_context(listen_near(wanted, self._last_port(), PORT_VARIABLE))
            inner = held.enter_context(listen_unix(folder / GATEWAY_SOCKET))
            held.callback((folder / GATEWAY_SOCKET).unlink, missing_ok=True)
            port = listener.getsockname()[1]
            if port != self._last_port():
                note_port(folder / PORT_FILE, port)
            self._held = held.pop_all()
        backend = self._node.part(NetworkBackend)
        self._serving = [
            asyncio.create_task(one) for one in (serve_gateway(listener, backend), serve_backend(inner, backend))
        ]
        note = "" if wanted in (0, port) else f"port {wanted} is in use, so the gateway listens on port {port}"
        self._address = GatewayAddress(port, note)
        return self._address

    async def close(self) -> None:
        for task in self._serving:
            task.cancel()
        await asyncio.gather(*self._serving, return_exceptions=True)
        self._held.close()

    def _configured_port(self) -> int:
        text = os.environ.get(PORT_VARIABLE) or str(self._config.gateway_port)
        if not (text.isascii() and text.isdigit() and int(text) <= PORT_MAX):
            fix = "set it to a port number (0 picks a free port), then restart the node"
            raise InvalidField(
                f"{text[:20]!a} is not a port number", field=PORT_VARIABLE, limit=f"0 to {PORT_MAX}", fix=fix
            )
        return int(text)

    def _last_port(self) -> int:
        try:
            return int((self._config.folder / PORT_FILE).read_text()) % (PORT_MAX + 1)
        except (OSError, ValueError):
            return 0
