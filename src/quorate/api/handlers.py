"""What the endpoints of each role get as their handler."""

from __future__ import annotations

from quorate.api.endpoints.registry import (
    ACCESS,
    ANCHORS,
    CHANNELS,
    EVERY_NODE,
    FRIENDS,
    GRANTS,
    ISSUER,
    KEYS,
    LEAVING,
    NOTES,
    POLICY,
    PURSE,
    REGISTRY,
    RELEASES,
    RESERVATIONS,
    SCORES,
    SERVICES,
    TENANTS,
    Handlers,
)
from quorate.node.access.authentication import Authenticator
from quorate.node.access.grants import GrantBook
from quorate.node.access.key_revocation import follow_replacements
from quorate.node.access.tenant_handler import TenantHandler
from quorate.node.access.tenant_registry import Registry
from quorate.node.channel_handler import ChannelHandler
from quorate.node.channels import ChannelSide
from quorate.node.drain_handler import DrainHandler
from quorate.node.friends import Friends
from quorate.node.key_handler import KeyHandler
from quorate.node.ledger_client import LedgerClient
from quorate.node.node import Node
from quorate.node.policy_handler import PolicyHandler
from quorate.node.releases import Releases
from quorate.node.roles.requester.job_handler import JobHandler
from quorate.node.roles.requester.role import Requester
from quorate.node.score_reader import ScoreReader
from quorate.products.anonymity.node.holder_access import HolderGate
from quorate.products.anonymity.node.note_handler import NoteHandler
from quorate.products.anonymity.node.ticket_issuer import Issuer
from quorate.products.clauses.node.anchor_handler import AnchorHandler
from quorate.products.services.node.handler import ServiceHandler


def handlers_of(node: Node) -> Handlers:
    """A role is its own handler, except the requester's."""
    handlers: dict[str, object] = {role.name: role for role in node.roles}
    ledger, gate = node.part(LedgerClient), Authenticator(node)
    registry = Registry(node, gate)
    friends: Friends = getattr(handlers.get("provider"), "friends", None) or Friends(node)
    grants: GrantBook | None = None
    holders: HolderGate | None = None
    for role in node.roles:
        if isinstance(role, Requester):
            handlers[RESERVATIONS] = role.reservations
            role.friends, friends.on_tab = friends.own_debts, role.offers.follow
            handlers[GRANTS] = grants = GrantBook(node, registry)
            handlers[role.name] = jobs = JobHandler(role, grants.sealed)
            jobs.data.granted = grants.data_spaces
            handlers[TENANTS] = tenants = TenantHandler(role, registry, ledger)
            holders = HolderGate(node, ledger, registry, tenants.tenant_usage)
            handlers[ISSUER] = Issuer(node, ledger, holders)
    follow_replacements(node, registry, grants)
    sides = [part for role in node.roles for part in vars(role).values() if isinstance(part, ChannelSide)]
    channels = ChannelHandler(node, ledger, sides)
    node.telemetry.read["quorate_door_refusals_total"] = lambda: gate.refusals
    return {
        EVERY_NODE: node,
        ACCESS: gate,
        REGISTRY: registry,
        PURSE: ledger,
        RELEASES: node.part(Releases),
        KEYS: node.part(KeyHandler),
        NOTES: NoteHandler(node, ledger, holders),
        POLICY: PolicyHandler(node, gate.log, handlers.get("requester")),
        FRIENDS: friends,
        CHANNELS: channels,
        SCORES: ScoreReader(node, ledger),
        SERVICES: ServiceHandler(node, ledger),
        ANCHORS: AnchorHandler(node, ledger),
        LEAVING: DrainHandler(node, ledger, channels),
        **handlers,
    }
