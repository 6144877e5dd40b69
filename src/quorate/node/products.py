"""The plugins that products add to the roles of a node. `node/plugins.py` has their interfaces."""

from __future__ import annotations

from collections.abc import Callable

from quorate.node.node import Node
from quorate.node.plugins import ContractPlugin, LocalWorkers, ProviderPlugin
from quorate.products.contracts.node.handler import ContractHandler
from quorate.products.contracts.node.state_retention import StateRetention
from quorate.products.services.node.host.service_host import service_host
from quorate.products.shares.node.engine import party_host

PROVIDER_PLUGINS: tuple[Callable[[Node], ProviderPlugin], ...] = (StateRetention,)

WORKER_PLUGINS: tuple[Callable[[LocalWorkers, Node], ProviderPlugin | None], ...] = (
    party_host,
    service_host,
)
"""Plugins for a provider whose guests run locally, not on Ray. Each may return None if the machine is unsuitable."""

CONTRACT_PLUGIN: Callable[[Node], ContractPlugin] = ContractHandler
