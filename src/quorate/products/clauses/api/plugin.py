"""The API plugin for clauses. The node handles anchors (log roots on the ledger), and relays the rest to its agent."""

from contextlib import AsyncExitStack
from pathlib import Path

from quorate.api.endpoints.registry import REQUESTER, Handlers
from quorate.api.plugin import ApiPlugin
from quorate.home.config import NodeConfig
from quorate.home.paths import AGENT_SOCKET, AGENTS, MAIN_AGENT
from quorate.node.ledger_queries.ledger_client import LedgerClient
from quorate.node.node import Node
from quorate.products.clauses.api import audits, clauses, credentials, exports, logs, policies, witnesses
from quorate.products.clauses.api.agent_relay import RELAY, AgentRelay
from quorate.products.clauses.node.anchor_handler import AnchorHandler


def _add_handlers(node: Node, handlers: Handlers) -> None:
    handlers[logs.ANCHORS] = AnchorHandler(node, node.part(LedgerClient))


def _start(config: NodeConfig, handlers: Handlers, closing: AsyncExitStack) -> None:
    if REQUESTER in handlers:
        handlers[RELAY] = AgentRelay(Path(config.home) / AGENTS / MAIN_AGENT / AGENT_SOCKET)


CLAUSES_API = ApiPlugin((audits, clauses, credentials, exports, logs, policies, witnesses), _add_handlers, _start)
