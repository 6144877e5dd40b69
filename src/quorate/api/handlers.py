"""Builds the API handlers for the roles that a node has."""

from __future__ import annotations

from quorate.api.endpoints.access import REGISTRY, TENANTS
from quorate.api.endpoints.admission import AUTHORITY
from quorate.api.endpoints.channels import CHANNELS
from quorate.api.endpoints.disputes import SCORES
from quorate.api.endpoints.drain import LEAVING
from quorate.api.endpoints.friends import FRIENDS
from quorate.api.endpoints.governance import GOVERNANCE
from quorate.api.endpoints.grants import GRANTS
from quorate.api.endpoints.job_posts import POSTS
from quorate.api.endpoints.keys import KEYS
from quorate.api.endpoints.money import MONEY
from quorate.api.endpoints.prices import PROVIDER
from quorate.api.endpoints.registry import ACCESS, EVERY_NODE, POLICY, REQUESTER, Handlers
from quorate.api.endpoints.reservations import RESERVATIONS
from quorate.api.endpoints.upgrades import RELEASES
from quorate.api.products import PLUGINS
from quorate.node.access.authentication import Authenticator
from quorate.node.access.grants import GrantBook
from quorate.node.access.job_posts import PostBook
from quorate.node.access.tenant_handler import TenantHandler, follow_replacements
from quorate.node.access.tenant_registry import Registry
from quorate.node.friends import Friends
from quorate.node.governance_handler import Governance
from quorate.node.handlers.channel_handler import ChannelHandler
from quorate.node.handlers.drain_handler import DrainHandler
from quorate.node.handlers.peer_versions import Releases
from quorate.node.handlers.policy_handler import PolicyHandler
from quorate.node.ledger_queries.key_handler import KeyHandler
from quorate.node.ledger_queries.ledger_client import LedgerClient
from quorate.node.ledger_queries.score_reader import ScoreReader
from quorate.node.node import Node
from quorate.node.roles.authority.role import AuthorityRole
from quorate.node.roles.provider.role import Provider
from quorate.node.roles.requester.job_handler import JobHandler
from quorate.node.roles.requester.role import Requester


def handlers_of(node: Node) -> Handlers:
    handlers = Handlers()
    handlers[EVERY_NODE] = node
    handlers[MONEY] = ledger = node.part(LedgerClient)
    handlers[ACCESS] = gate = Authenticator(node)
    handlers[REGISTRY] = registry = Registry(node, gate)
    handlers[FRIENDS] = node.part(Friends)
    if authority := node.role(AuthorityRole):
        handlers[AUTHORITY] = authority
    if provider := node.role(Provider):
        handlers[PROVIDER] = provider
    if requester := node.role(Requester):
        handlers[RESERVATIONS] = requester.reservations
        handlers[GRANTS] = grants = GrantBook(node, registry)
        handlers[REQUESTER] = JobHandler(requester, grants.sealed, grants.data_spaces)
        handlers[POSTS] = PostBook(node, registry, grants, handlers[REQUESTER])
        handlers[TENANTS] = TenantHandler(requester, registry, ledger)
    follow_replacements(node, registry, handlers.get(GRANTS))
    node.telemetry.read["quorate_door_refusals_total"] = lambda: gate.refusals
    handlers[CHANNELS] = channels = ChannelHandler(node, ledger)
    handlers[GOVERNANCE] = node.part(Governance)
    handlers[RELEASES] = node.part(Releases)
    handlers[KEYS] = node.part(KeyHandler)
    handlers[POLICY] = PolicyHandler(node, gate.log, handlers.get(REQUESTER))
    handlers[SCORES] = ScoreReader(node, ledger)
    handlers[LEAVING] = DrainHandler(node, ledger, channels)
    for plugin in PLUGINS:
        if plugin.add_handlers:
            plugin.add_handlers(node, handlers)
    return handlers
