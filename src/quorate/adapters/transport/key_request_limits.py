"""Bounds the work of answering asks for pair keys. Behind a hub, any member can repeat the asks of others, unseen."""

from __future__ import annotations

from quorate.crypto.digests import blob_digest
from quorate.crypto.pair_keys import PairKeys
from quorate.errors import PeerError
from quorate.model.units import Digest, NodeId

NEW_A_TICK = 32
"""A new grant takes about 2 ms, so most of a tick stays for messages."""
_KEPT_A_PEER = 4


class Grants:
    """In one tick, an ask gets one answer and a peer gets one new grant. An honest peer asks again in a later tick."""

    def __init__(self, keys: PairKeys) -> None:
        self._keys = keys
        self._kept: dict[NodeId, dict[Digest, tuple[bytes, bytes]]] = {}
        self._answered: set[Digest] = set()
        self._served: set[NodeId] = set()

    def answer(self, peer: NodeId, ask: bytes) -> tuple[bytes, bytes]:
        """Like `PairKeys.grant`. A repeated or forged ask does not use up the turn of the peer that it names."""
        name, kept = blob_digest(ask), self._kept.get(peer, {})
        is_spent = peer in self._served or len(self._served) >= NEW_A_TICK
        if name in self._answered or (is_spent and name not in kept):
            raise PeerError("too many at once", field="ask")
        if name not in kept:
            self._kept[peer] = dict([*kept.items(), (name, self._keys.grant(peer, ask))][-_KEPT_A_PEER:])
            self._served.add(peer)
        self._answered.add(name)
        return self._kept[peer][name]

    def tick(self) -> None:
        self._answered.clear()
        self._served.clear()

    def forget(self, peer: NodeId) -> None:
        self._kept.pop(peer, None)
