"""The drain state: whether a node accepts new work. Its owner may drain it or make it leave the network.

    serving ◀──resume / drain──▶ drained ──leave──▶ left ──resume──▶ serving

A node that was restored from a backup is `recovering` until the ledger has nothing open for it. A node that is not
serving asks the ledger for its open obligations, and its roles close them (docs/adr/networks.md). A `Turn` is one
iteration of the node's loop.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Awaitable
from functools import partial
from typing import Literal, Protocol

from quorate.errors import NoNetwork, NotServing
from quorate.messaging.envelopes import Message, Outgoing
from quorate.model.networks.node_departure import AskObligations, Obligations
from quorate.model.serialization.codec import decode
from quorate.model.signing.signed_statements import Hello, ServiceState
from quorate.model.units import Digest, NodeId
from quorate.node.loop.loop_turn import Turn, in_turn
from quorate.node.peers.peer_requests import PeerRequests, RequestingNode
from quorate.node.role import Role
from quorate.ports import Chain, Entropy, Row, Store

log = logging.getLogger("quorate.node")

RequestedState = Literal["serving", "drained", "left"]
RESTORED = Row("service", b"restored", b"yes")
"""Marks a restored store, which may lack the node's latest actions."""
OLD_ACCESS = Row("service", b"old access", b"yes")
"""Marks a restored store, whose user roles, tokens and grants may have been revoked since the backup."""
BACKUP_MARKS = (RESTORED, OLD_ACCESS)
_REQUESTED_ROW = ("service", b"wish")
_REQUESTED_STATES: dict[bytes | None, RequestedState] = {b"drained": "drained", b"left": "left"}

ASK_AGAIN_S = 1.0
ANSWER_S = 15.0  # the timeout for the ledger's response
_REFUSALS = {
    "drained": ("this node is drained and accepts no new jobs", "run quorate node resume"),
    "left": ("this node has left the network", "run quorate node resume"),
    "recovering": (
        "this node was restored from a backup, and the ledger is still closing the jobs that were open",
        "wait until quorate node status shows serving",
    ),
}


class ServedNode(RequestingNode, Protocol):
    """The part of a node that `DrainState` uses."""

    network: Digest
    roles: list[Role]

    def peers(self) -> frozenset[NodeId]: ...

    def to_notify(self, peers: frozenset[NodeId]) -> list[NodeId]: ...

    def hello(self) -> Hello: ...

    def spawn(self, work: Awaitable[None]) -> None: ...


class DrainState:
    """A node's drain state. `wish` is the state that the owner last requested; it is saved across restarts."""

    def __init__(self, node: ServedNode, store: Store, chain: Chain, entropy: Entropy) -> None:
        self._chain = chain
        self._entropy = entropy
        self._node = node
        self.wish = _REQUESTED_STATES.get(store.load(*_REQUESTED_ROW), "serving")
        self.is_recovering = store.load(RESTORED.kind, RESTORED.key) is not None
        self._requests = PeerRequests[Obligations](node, ASK_AGAIN_S)

    @property
    def state(self) -> ServiceState:
        return "recovering" if self.is_recovering else self.wish

    @property
    def takes_work(self) -> bool:
        return self.state == "serving"

    def require_serving(self) -> None:
        if not self.takes_work:
            why, fix = _REFUSALS[self.state]
            raise NotServing(why, field="node", fix=fix)

    def begin(self, turn: Turn) -> None:
        if not self.takes_work:
            self._node.spawn(self._wind_up())

    async def change(self, wish: RequestedState) -> None:
        """Set the requested state, and return once it is on disk."""
        await in_turn(self._node.put, partial(self._change, wish))

    def _change(self, state: RequestedState, turn: Turn) -> None:
        took_work = self.takes_work
        self.wish = state
        turn.save(*_REQUESTED_ROW, state.encode())
        self._notify_peers(turn)
        if self.takes_work != took_work:
            self._notify_roles(turn)

    def _notify_peers(self, turn: Turn) -> None:
        hello = self._node.hello()
        for peer in self._node.to_notify(self._node.peers()):
            turn.send(peer, hello, after_save=True)

    def _notify_roles(self, turn: Turn) -> None:
        log.info("this node is now %s", self.state)
        for role in self._node.roles:
            role.on_drain_state_changed(turn)

    async def _wind_up(self) -> None:
        """Poll the ledger until no obligations are left. `answered` passes each response to the roles."""
        while not self.takes_work:
            with contextlib.suppress(NoNetwork):
                if _has_no_obligations(await self.obligations()):
                    break
            await asyncio.sleep(ASK_AGAIN_S)

    def _finish_recovery(self, turn: Turn) -> None:
        self.is_recovering = False
        turn.save(RESTORED.kind, RESTORED.key, None)
        self._notify_peers(turn)
        self._notify_roles(turn)

    async def obligations(self) -> Obligations:
        """Fetch this node's current obligations from the ledger. Raise NoNetwork if it does not respond."""
        request = AskObligations(network=self._node.network, nonce=self._entropy.draw(32))
        message = Outgoing(self._chain.address, request)
        if found := await self._requests.ask_ledger(self._chain, message, request.nonce, ANSWER_S, after_save=True):
            return found
        fix = "try again when quorate node status shows that it is connected"
        raise NoNetwork(f"the ledger did not respond; this node is {self.state}", field="ledger", fix=fix)

    def answered(self, message: Message, turn: Turn) -> None:
        found = decode(message.body, Obligations)
        if not self._requests.answered(message.sender, found.nonce, found):
            return
        if not self.takes_work:
            for role in self._node.roles:
                role.wind_up(found, turn)
        # any request's response can end the recovery, including that of a node that is leaving
        if self.is_recovering and _has_no_obligations(found):
            self._finish_recovery(turn)


def _has_no_obligations(found: Obligations) -> bool:
    return not found.agreements and not found.offered_ms
