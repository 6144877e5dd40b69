"""Binds direct links to identities, by the keys of pairs that hubs need too (docs/adr/networks.md).

From protocol 10 on, seals are required: a node asks each peer for a key, and neither writes nor takes a plain frame.
Before, it seals only for a peer that has asked, because release 0.2.0 cannot. So a node that has not yet heard of the
upgrade is still told of it, and nothing that a peer says brings plain frames back.
"""

from __future__ import annotations

import os
import time
from collections.abc import Callable, Iterable

from quorate.adapters.transport.key_names import Channel
from quorate.adapters.transport.mesh_settings import MeshSettings
from quorate.adapters.transport.relayed_frames import ASK_AGAIN_S_MAX, ASK_AGAIN_S_MIN, FRESH_KEY_S, Grants, read_note
from quorate.crypto.pair_keys import ASK, GRANT, SEALED, PairKeys
from quorate.errors import BadSeal
from quorate.model.units import NodeId


class DirectSeals:
    """`carry` puts bytes on the link. `proved` hears the run and the address that a peer has just signed."""

    def __init__(
        self,
        settings: MeshSettings,
        run: str,
        carry: Callable[[NodeId, Channel, bytes], None],
        proved: Callable[[NodeId, str, str], None],
    ) -> None:
        self.are_required = False
        self.notes: dict[NodeId, tuple[str, str]] = {}
        """The run and the address of each peer whose key this node has."""
        self._keys = PairKeys(settings.identity, settings.network, f"{run} {settings.listen}".encode(), os.urandom)
        self._grants = Grants(self._keys)
        self._carry, self._proved = carry, proved
        self._granted_at: dict[NodeId, float] = {}
        self._asking: dict[NodeId, tuple[float, float]] = {}
        """When a peer was last asked, and how long it has to answer."""

    def announce(self, run: str, listen: str) -> None:
        """Sign this address in all further handshakes."""
        self._keys.note = f"{run} {listen}".encode()

    def put(self, peer: NodeId, channel: Channel, frame: bytes) -> None:
        if peer in self.notes:
            self._carry(peer, channel, self._keys.seal(peer, channel, frame))
        elif not self.are_required:
            self._carry(peer, channel, frame)

    def open(self, peer: NodeId, channel: Channel, payload: bytes) -> bytes | None:
        """The frame, or None for a part of a handshake. Raises QuorateError for bytes that may be of somebody else."""
        kind = payload[:1]
        if kind == SEALED:
            return self._keys.open(peer, channel, payload)
        if kind == ASK:
            grant, note = self._grants.answer(peer, payload)
            self._carry(peer, Channel.MESSAGES, grant)
            # A peer also asks when it hears nothing. It rejects this node's key once a second copy of this node has
            # used a newer one, and only a new key ends that.
            if not self.has_key(peer, read_note(note)[0]) or time.monotonic() > self._granted_at[peer] + FRESH_KEY_S:
                self.want_key(peer)
        elif kind == GRANT:
            self.notes[peer] = read_note(self._keys.accept(peer, payload))
            self._asking.pop(peer, None)
            self._granted_at[peer] = time.monotonic()
            self._proved(peer, *self.notes[peer])
        elif self.are_required:
            raise BadSeal(
                "a peer sent a message that is not sealed (encrypted for this node), although the protocol requires it",
                field="message",
            )
        else:
            return payload
        return None

    def has_key(self, peer: NodeId, run: str) -> bool:
        return peer in self.notes and self.notes[peer][0] == run

    def want_key(self, peer: NodeId) -> None:
        if peer in self._asking:
            self._asking[peer] = self._asking[peer][0], ASK_AGAIN_S_MIN
        else:
            self._ask(peer, ASK_AGAIN_S_MIN)

    def _ask(self, peer: NodeId, wait_s: float) -> None:
        self._asking[peer] = time.monotonic(), wait_s
        self._carry(peer, Channel.MESSAGES, self._keys.ask(peer))

    def tick(self, silent: Iterable[NodeId]) -> None:
        """A `silent` peer may have a new process, which the old key does not reach."""
        self._grants.tick()
        now = time.monotonic()
        for peer in silent:
            if peer in self.notes:
                self._asking.setdefault(peer, (now, ASK_AGAIN_S_MAX))
        for peer, (asked_at, wait_s) in list(self._asking.items()):
            if now >= asked_at + wait_s:
                self._ask(peer, min(2 * wait_s, ASK_AGAIN_S_MAX))

    def stop_asking(self, peer: NodeId) -> None:
        self._asking.pop(peer, None)

    def forget(self, peer: NodeId) -> None:
        self.stop_asking(peer)
        self.notes.pop(peer, None)
        self._granted_at.pop(peer, None)
        self._grants.forget(peer)
