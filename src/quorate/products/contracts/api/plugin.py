"""The API plugin of contracts."""

from quorate.api.endpoints.registry import REQUESTER, Handlers
from quorate.api.plugin import ApiPlugin
from quorate.node.node import Node
from quorate.products.contracts.api import endpoints
from quorate.products.contracts.node.handler import ContractHandler


def _add_handlers(node: Node, handlers: Handlers) -> None:
    if REQUESTER in handlers:
        handlers[endpoints.CONTRACTS] = node.part(ContractHandler)


CONTRACTS_API = ApiPlugin((endpoints,), _add_handlers)
