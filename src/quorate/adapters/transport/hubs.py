"""The links of a mesh with hubs. Hubs are Zenoh routers that are linked to each other. Every other node is a *spoke*,
which does not listen, and has a session (a *side*) with each of two hubs. No session changes when a member joins. A
node's *declarations* tell Zenoh what it subscribes to, and include the liveliness *tokens* that show its presence."""

from __future__ import annotations

import asyncio
import logging
import resource
import secrets
import time
from collections import Counter
from collections.abc import Mapping
from math import inf

from quorate.adapters.transport.hub_dialer import HubDialer
from quorate.adapters.transport.mesh_base import Above
from quorate.adapters.transport.mesh_settings import MeshSettings
from quorate.adapters.transport.reachability import RETURN_S
from quorate.adapters.transport.relayed_frames import SIDES, RelayedRoutes
from quorate.adapters.transport.session_options import hub_options, spoke_options
from quorate.crypto.digests import digest
from quorate.model.network_membership import MEMBERS_MAX
from quorate.model.units import NodeId

_LOG = logging.getLogger(__name__)
_POLL_S = 0.25
_STRANGER_S = 3.0
"""How long a non-member may stay connected: it may have just joined, or need to learn of its removal."""
_SETTLE_S = 2.0
"""A link must be up for this long before the other link is dropped."""
_SHUN_S = 30.0
"""A spoke does not switch to a hub whose link failed within this time."""
_REDIAL_S_MAX = 3.0
"""The longest delay between dials. Each dial opens a whole session, so dialling an absent hub backs off."""
_ABSENT_S = 0.4
"""A pause before reopening: Zenoh routers can fail to send declarations to one that appears just after another left."""
_CLOSING_S = 3.0
"""A hub waits this long for its old session to close. Otherwise that session would dial the new one."""
_MUTE_S = 3.0
"""How long a linked hub may lack a liveliness token. It doubles with each repair, as a hub can hide its token."""
_INTERRUPTED_S = 6.0
"""Like `_MUTE_S`, for a hub that lost one of its two connections. If it is down, the other ends within this time."""
_EMPTY_LINK_S = 10.0
"""A spoke drops a link on which its hub's token is missing for this long, since the hub's session may have closed."""
_REPAIR_MEMORY_S = 86_400.0
FOLLOW_ALL_MAX = 16
"""With more members than this, a spoke tracks presence and keys only for the hubs and for the peers that it uses."""
IN_USE_S = 300.0
"""A peer that was unused for this long is no longer tracked after either node has lost its connections."""
_TOKEN_WAIT_S = 3.0
_FILES = 4 * MEMBERS_MAX  # the number of open files that a hub asks to be allowed


def ranked_hubs(node: NodeId, hubs: Mapping[NodeId, str]) -> list[str]:
    """Rank the hubs' addresses for `node` by rendezvous hashing: spokes spread evenly, and few move to a new hub."""
    return [hubs[hub] for hub in sorted(hubs, key=lambda hub: digest("hub rank", node, hub))]


class HubRoutes(RelayedRoutes):
    """A hub's links. It reopens its session only for a new certificate, to ban a non-member, or to repair its link to
    another hub."""

    def __init__(self, settings: MeshSettings, above: Above) -> None:
        super().__init__(settings, above)
        self._strangers: dict[NodeId, float] = {}
        self._banned: set[NodeId] = set()
        self._stale = False
        self._mute_since: dict[NodeId, float] = {}
        self._repairs: dict[NodeId, list[float]] = {}

    async def start(self) -> None:
        soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, min(hard, _FILES)), hard))
        await self._open(0, self._options(), "0")
        self.spawn(self._guard())

    def renew(self) -> None:
        self._stale = True

    def set_members(self, members: frozenset[NodeId]) -> None:
        self._strangers = {node: since for node, since in self._strangers.items() if node not in members}
        super().set_members(members)

    def _overdue(self) -> set[NodeId]:
        return {node for node, since in self._strangers.items() if time.monotonic() > since + _STRANGER_S}

    def _options(self) -> dict[str, str]:
        self._stale, self._banned = False, self._overdue()
        return hub_options(self.settings, self._dialable().values(), self._banned)

    def _check_hubs(self, links: Mapping[NodeId, str]) -> None:
        """Schedule a new session if a linked hub's declarations have not arrived, or some may have been lost."""
        now = time.monotonic()
        hubs = (node for node, address in links.items() if node in self._addresses or address in self.settings.connect)
        mute = {node: wait_s for node in hubs if self.admits(node) and (wait_s := self._repair_after_s(node)) < inf}
        begins = now + secrets.randbelow(16) * _POLL_S  # so that the hubs seldom reopen at once
        self._mute_since = {node: self._mute_since.get(node, begins) for node in mute}
        for node, since in self._mute_since.items():
            repairs = [at for at in self._repairs.get(node, ()) if at > now - _REPAIR_MEMORY_S]
            if now > since + mute[node] * 2 ** len(repairs):
                _LOG.info("hub %s is connected, but its announcements may be lost; reconnecting", node.hex()[:8])
                self._repairs[node] = [*repairs, now]
                self._stale = True

    def _repair_after_s(self, hub: NodeId) -> float:
        if hub not in self._peers or not self._peers[hub].tokens:
            return _MUTE_S
        return _INTERRUPTED_S if self._sessions[0].is_interrupted(hub) else inf

    async def _pause(self, side: int, patience_s: float = _CLOSING_S) -> None:
        await super()._pause(side, patience_s)
        await asyncio.sleep(_ABSENT_S)

    async def _guard(self) -> None:
        while True:
            await asyncio.sleep(_POLL_S)
            links = await self._sessions[0].links()
            self._check_hubs(links)
            linked = set(links)
            for node in linked - self.settings.members:
                # Each hub adds a random delay, so that spokes seldom lose both links at once.
                self._strangers.setdefault(node, time.monotonic() + secrets.randbelow(8) * _POLL_S)
            if self._stale or linked & (self._overdue() - self._banned) or self._banned & self.settings.members:
                await self._reopen(self._options, "0")
                self._mute_since.clear()
                await asyncio.sleep(_SETTLE_S)


class SpokeRoutes(RelayedRoutes):
    """A spoke's links. It first dials the addresses in its settings, and then moves to the hubs that it ranks first."""

    def __init__(self, settings: MeshSettings, above: Above) -> None:
        super().__init__(settings, above)
        self._dialer = HubDialer(settings, self.spawn)
        self._using: dict[int, str] = {}
        self._found: dict[str, NodeId] = {}
        """The hub that authenticated at each address. One hub may have several addresses."""
        self._failed_at: dict[str, float] = {}
        self._failed_dials: Counter[str] = Counter()
        self._announced_at: dict[int, float] = {}
        """When each side was opened, or last had its hub's token."""
        self._empty_link_s = dict.fromkeys(SIDES, _EMPTY_LINK_S)
        self._changed_at = -inf
        self._stale: set[int] = set()
        self._used_at: dict[NodeId, float] = {}
        self._followed_since: dict[NodeId, float] = {}

    def use(self, peer: NodeId) -> None:
        if not self.admits(peer):
            return
        now = time.monotonic()
        if not self._is_in_use(peer) and not self._is_known_absent(peer):
            self._followed_since[peer] = now
        self._used_at[peer] = now
        for session in self._sessions.values():
            session.follow(peer)

    def _is_known_absent(self, peer: NodeId) -> bool:
        has_token = peer in self._peers and self._peers[peer].tokens
        return not has_token and any(session.follows(peer) for session in self._sessions.values())

    def is_awaited(self, peer: NodeId) -> bool:
        has_token = peer in self._peers and self._peers[peer].tokens
        until = self._followed_since.get(peer, -inf) + (RETURN_S if has_token else _TOKEN_WAIT_S)
        is_proved = peer in self._peers and self._peers[peer].proved_at >= self._followed_since.get(peer, inf)
        return time.monotonic() < until and not is_proved and peer not in self.attendance

    def set_members(self, members: frozenset[NodeId]) -> None:
        super().set_members(members)
        for node in self._list_followed():
            for session in self._sessions.values():
                session.follow(node)

    def _is_in_use(self, node: NodeId) -> bool:
        is_recent = time.monotonic() < self._used_at.get(node, -inf) + IN_USE_S
        return is_recent or node in self._addresses or len(self.settings.members) <= FOLLOW_ALL_MAX

    def _list_followed(self) -> list[NodeId]:
        """Return the members in use, and this node itself, since tokens under its id reveal a second copy of it."""
        return [node for node in self.settings.members if node == self.settings.node or self._is_in_use(node)]

    async def start(self) -> None:
        for side in SIDES:
            self.spawn(self._keep_linked(side))

    def renew(self) -> None:
        self._stale = set(SIDES)

    async def _keep_linked(self, side: int) -> None:
        while True:
            address = self._next_address(side)
            if address is None:
                await asyncio.sleep(_POLL_S)
                continue
            self._using[side] = address
            if not await self._use(side, address):
                self._failed_at[address] = time.monotonic()
            del self._using[side]

    async def _use(self, side: int, address: str) -> bool:
        """Connect to a hub and keep the link while it works. Return True if it was dropped by choice, not failure."""
        self._stale.discard(side)
        if not await self._dialer.dial(
            address, lambda at: self._open(side, spoke_options(self.settings, at), str(side))
        ):
            self._failed_dials[address] += 1
            return False
        del self._failed_dials[address]
        self._changed_at = self._announced_at[side] = time.monotonic()
        while (good := await self._is_good(side, address)) and not self._should_move(side, address):
            await asyncio.sleep(_POLL_S)
        self._changed_at = time.monotonic()
        await self._pause(side)
        return good

    async def _is_good(self, side: int, address: str) -> bool:
        for hub in await self._sessions[side].links():
            self._found[address] = hub
            self.use(hub)
            if self._sessions[side].has_lost_link:
                return False  # Zenoh has reconnected by itself, and may have lost declarations in either direction
            if hub in self._peers and (self._sessions[side], 0) in self._peers[hub].tokens:
                self._announced_at[side] = time.monotonic()
                self._empty_link_s[side] = _EMPTY_LINK_S
            elif time.monotonic() > self._announced_at[side] + self._empty_link_s[side]:
                self._empty_link_s[side] *= 2  # a busy hub announces late, and reconnecting makes it busier
                _LOG.info("hub %s is connected but has not announced itself; reconnecting", hub.hex()[:8])
                return False
            return hub in self.settings.members and not (side and self._is_taken(side, address))
        return False

    def _should_move(self, side: int, address: str) -> bool:
        if time.monotonic() < self._changed_at + _SETTLE_S:
            return False
        best = [self._found.get(hub) for hub in self._best()]
        is_outranked = len(best) == len(self._sessions) == len(SIDES) and self._found[address] not in best
        # A hub may be online, as seen through other hubs, and still be blocked by this node's firewall.
        free = (hub for hub in self._best() if not self._is_taken(side, hub))
        return side in self._stale or (is_outranked and any(map(self._dialer.is_reachable, free)))

    def _best(self) -> list[str]:
        now = time.monotonic()
        alive = {node: address for node, address in self._dialable().items() if node in self.attendance}
        # A hub that listens on a wildcard address is known only by the address at which it was dialled.
        alive |= {node: address for address, node in self._found.items() if node in self.attendance}
        usable = {node: hub for node, hub in alive.items() if now > self._failed_at.get(hub, -inf) + _SHUN_S}
        return ranked_hubs(self.settings.node, usable)[: len(SIDES)]

    def _next_address(self, side: int) -> str | None:
        """Return the best hub that the other side is not using, or else the address that failed least recently."""
        known = [*ranked_hubs(self.settings.node, self._dialable()), *self.settings.connect]
        known.sort(key=lambda address: self._failed_at.get(address, -inf))
        return next(
            (one for one in (*self._best(), *known) if self._is_due(one) and not self._is_taken(side, one)), None
        )

    def _is_due(self, address: str) -> bool:
        is_stranger = address in self._found and self._found[address] not in self.settings.members
        pause_s = min(_POLL_S * (1 + self._failed_dials[address] // 3), _REDIAL_S_MAX)
        return time.monotonic() > self._failed_at.get(address, -inf) + (_SHUN_S if is_stranger else pause_s)

    def _is_taken(self, side: int, address: str) -> bool:
        other = self._using.get(1 - side, "")
        return self._found.get(address, address) == self._found.get(other, other)
