"""The authority of a world, and newcomers who reach its admission endpoint without a socket."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from functools import partial
from random import Random

from tests.world.simulation.clock import START_MS, VirtualClock
from tests.world.simulation.genesis import FOUNDER
from tests.world.simulation.world import World

from quorate.adapters.transport.limits import check_room
from quorate.api.endpoints.admission import AUTHORITY
from quorate.crypto.signing import Identity
from quorate.crypto.tls_certificates import AUTHORITY_MS, Authority, Lifetime, TlsKey
from quorate.errors import NoNetwork
from quorate.model.networks.admission import MemberRole, Welcome
from quorate.model.signing.identity import Suite
from quorate.model.units import Millis
from quorate.node.admission.invitation import Invitation
from quorate.node.admission.newcomer import join_through
from quorate.node.admission.requests import Newcomer
from quorate.node.role import Role
from quorate.node.roles.authority.admission_handler import answer
from quorate.node.roles.authority.role import AuthorityRole, AuthoritySettings

CERTIFIER = Authority.create("world", Lifetime(Millis(START_MS), AUTHORITY_MS), Random("authority").randbytes)
OFFICE = AuthoritySettings(
    CERTIFIER, "founder.example:7700", ("founder.example:7701",), partial(check_room, hubs=False)
)
WITH_AUTHORITY: dict[str, Callable[..., Role]] = {FOUNDER: partial(AuthorityRole, office=OFFICE)}
"""The `roles` of a cast."""


def newcomer(name: str, role: MemberRole = "provider", keys: str = "") -> Newcomer:
    """The same `keys` (default: the name) give the same keys."""
    draw = Random(f"newcomer {keys or name}").randbytes
    identity, user = (Identity.generate(Suite.ED25519, draw) for _ in range(2))
    return Newcomer(name, role, identity, TlsKey.generate(draw), user if role == "requester" else None)


async def ask_desk(world: World, question: bytes) -> bytes:
    """A question dies with the founder's node, as a connection would."""
    founder = world.computers[FOUNDER]
    if founder.up and founder.node.ports.store is founder.disk.store:
        asked = founder.life.begin(answer(founder.handlers[AUTHORITY], question))
        await asyncio.wait([asked])
        if not asked.cancelled():
            return asked.result()
    raise NoNetwork("no answer")


async def join(world: World, line: str, who: Newcomer, ahead_ms: int = 0) -> Welcome:
    return await join_through(partial(ask_desk, world), Invitation.parse(line), who, VirtualClock(ahead_ms).now_ms)
