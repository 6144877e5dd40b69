"""The endpoints that describe a node and its network."""

from __future__ import annotations

from typing import TYPE_CHECKING

from quorate.api.endpoints.registry import EVERY_NODE, REQUESTER, Caller, Scope
from quorate.api.error_codes import ListedError
from quorate.api.error_codes import listing as listed_errors
from quorate.model.history.history_pin import HistoryClaim, HistoryView
from quorate.model.network import Genesis
from quorate.model.responses.views import LedgerView, NetworkView, NodeView

if TYPE_CHECKING:
    from quorate.node.node import Node
    from quorate.node.roles.requester.job_handler import JobHandler


@REQUESTER.endpoint("GET", "/v1/network", Scope.SIGNED_IN)
async def network(handler: JobHandler, caller: Caller, request: None) -> NetworkView:
    """Returns what this node knows about its network."""
    return handler.overview()


@EVERY_NODE.endpoint("GET", "/v1/node", Scope.SIGNED_IN)
async def node_state(handler: Node, caller: Caller, request: None) -> NodeView:
    """Returns this node's identity, and whether it is working."""
    from quorate.node.handlers.health import condition_of

    return condition_of(handler)


@EVERY_NODE.endpoint("GET", "/v1/ledger", Scope.SIGNED_IN)
async def ledger_state(handler: Node, caller: Caller, request: None) -> LedgerView:
    """Returns who orders the ledger, and whether it is making progress."""
    from quorate.node.handlers.health import ledger_of

    return ledger_of(handler)


@EVERY_NODE.endpoint("POST", "/v1/ledger/history", Scope.SIGNED_IN)
async def compare_history(handler: Node, caller: Caller, request: HistoryClaim) -> HistoryView:
    """Checks whether the current validators vouch for a checkpoint whose signatures the caller has verified."""
    from quorate.node.ledger_queries.history_pin import HistoryPin

    return await handler.part(HistoryPin).compare(request)


@EVERY_NODE.endpoint("POST", "/v1/ledger/clock", Scope.NODE_OPERATE, status=204)
async def confirm_clock(handler: Node, caller: Caller, request: None) -> None:
    """Confirms this node's clock, so that its ledger resumes after a clock jump. Ledger time never goes back."""
    from quorate.node.handlers import health

    await health.confirm_clock(handler)


@EVERY_NODE.endpoint("GET", "/v1/genesis", Scope.PUBLIC)
async def genesis(handler: Node, caller: Caller, request: None) -> Genesis:
    """Returns the genesis, whose digest is the network id."""
    return handler.genesis


@EVERY_NODE.endpoint("GET", "/v1/problems", Scope.PUBLIC)
async def problems(handler: Node, caller: Caller, request: None) -> list[ListedError]:
    """Lists every error with its HTTP status and exit code."""
    return listed_errors()
