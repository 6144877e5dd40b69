"""What the verbs of each role get as their desk."""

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
    Desks,
)
from quorate.node.access.authentication import Gatekeeper
from quorate.node.access.grants import GrantBook
from quorate.node.access.key_revocation import follow_replacements
from quorate.node.access.tenant_handler import TenantDesk
from quorate.node.access.tenant_registry import Registry
from quorate.node.channel_handler import ChannelDesk
from quorate.node.channels import ChannelSide
from quorate.node.drain_handler import LeavingDesk
from quorate.node.friends import Friends
from quorate.node.key_handler import KeyDesk
from quorate.node.ledger_client import Purse
from quorate.node.node import Shell
from quorate.node.policy_handler import PolicyDesk
from quorate.node.releases import Releases
from quorate.node.roles.requester.job_handler import JobDesk
from quorate.node.roles.requester.role import Requester
from quorate.node.score_reader import ScoreReader
from quorate.products.anonymity.node.holder_access import HolderGate
from quorate.products.anonymity.node.note_handler import NoteDesk
from quorate.products.anonymity.node.ticket_issuer import Issuer
from quorate.products.clauses.node.anchor_handler import AnchorDesk
from quorate.products.services.node.handler import ServiceDesk


def desks_of(node: Shell) -> Desks:
    """A role is its own desk, except the requester's."""
    desks: dict[str, object] = {role.name: role for role in node.roles}
    purse, gate = node.part(Purse), Gatekeeper(node)
    registry = Registry(node, gate)
    friends: Friends = getattr(desks.get("provider"), "friends", None) or Friends(node)
    grants: GrantBook | None = None
    holders: HolderGate | None = None
    for role in node.roles:
        if isinstance(role, Requester):
            desks[RESERVATIONS] = role.reservations
            role.friends, friends.on_tab = friends.own_debts, role.offers.follow
            desks[GRANTS] = grants = GrantBook(node, registry)
            desks[role.name] = jobs = JobDesk(role, grants.sealed)
            jobs.data.granted = grants.data_spaces
            desks[TENANTS] = tenants = TenantDesk(role, registry, purse)
            holders = HolderGate(node, purse, registry, tenants.belongings)
            desks[ISSUER] = Issuer(node, purse, holders)
    follow_replacements(node, registry, grants)
    sides = [part for role in node.roles for part in vars(role).values() if isinstance(part, ChannelSide)]
    channels = ChannelDesk(node, purse, sides)
    node.telemetry.read["quorate_door_refusals_total"] = lambda: gate.refusals
    return {
        EVERY_NODE: node,
        ACCESS: gate,
        REGISTRY: registry,
        PURSE: purse,
        RELEASES: node.part(Releases),
        KEYS: node.part(KeyDesk),
        NOTES: NoteDesk(node, purse, holders),
        POLICY: PolicyDesk(node, gate.log, desks.get("requester")),
        FRIENDS: friends,
        CHANNELS: channels,
        SCORES: ScoreReader(node, purse),
        SERVICES: ServiceDesk(node, purse),
        ANCHORS: AnchorDesk(node, purse),
        LEAVING: LeavingDesk(node, purse, channels),
        **desks,
    }
