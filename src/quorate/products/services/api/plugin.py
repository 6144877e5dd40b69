"""The API plugin of services. The gateway starts only in a real process, not in a simulated node."""

from contextlib import AsyncExitStack

from quorate.api.endpoints.registry import EVERY_NODE, Handlers
from quorate.api.plugin import ApiPlugin
from quorate.home.config import NodeConfig
from quorate.node.ledger_queries.ledger_client import LedgerClient
from quorate.node.node import Node
from quorate.products.services.api import endpoints, gateway_endpoints
from quorate.products.services.api.embedded_gateway import EmbeddedGateway
from quorate.products.services.node.handler import ServiceHandler


def _add_handlers(node: Node, handlers: Handlers) -> None:
    handlers[endpoints.SERVICES] = ServiceHandler(node, node.part(LedgerClient))


def _start(config: NodeConfig, handlers: Handlers, closing: AsyncExitStack) -> None:
    handlers[gateway_endpoints.GATEWAY] = gateway = EmbeddedGateway(config, handlers[EVERY_NODE])
    gateway.resume()
    closing.push_async_callback(gateway.close)


SERVICES_API = ApiPlugin((endpoints, gateway_endpoints), _add_handlers, _start)
