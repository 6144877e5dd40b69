"""Keeps the stamps that a node needs, so that others can verify the statements that it quotes.

Strangers cannot push out a stamp that is needed. The node's own stamps are kept apart. A stamp that arrives with a
message is forgotten at the end of the turn unless it has verified a statement. Then it counts towards the share of the
node that sent it, since a node can make many keys but has only one certificate. Stamps that a saved state quotes are in
the store.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import lru_cache

from cachetools import FIFOCache

from quorate.crypto.digests import value_digest
from quorate.errors import BadSignature
from quorate.messaging.fair_share_cache import FairShareCache
from quorate.model.signing.signature import Stamp
from quorate.model.signing.signed_statements import Signed
from quorate.model.units import Digest, NodeId

OWN_MAX = 512
VERIFIED_MAX = 2_048
"""About 4 KB each."""

_key_of = lru_cache(maxsize=16)(value_digest)
"""All jobs of a batch bring the same few stamps."""


class BatchSignatures:
    """Stamps by digest. `fetch` finds saved ones."""

    def __init__(self, fetch: Callable[[Digest], Stamp | None]) -> None:
        self._fetch = fetch
        self._own = FIFOCache[Digest, Stamp](OWN_MAX)
        self._verified: FairShareCache[NodeId, Digest, Stamp] = FairShareCache(VERIFIED_MAX)
        self._unverified: dict[Digest, tuple[NodeId, Stamp]] = {}

    def add_own(self, stamp: Stamp) -> Digest:
        """Adds a stamp that this node has just made."""
        key = value_digest(stamp)
        self._own[key] = stamp
        return key

    def add(self, stamp: Stamp, sender: NodeId | None = None) -> Digest:
        """Adds a stamp that has verified something, or that comes from a trusted sender."""
        key = value_digest(stamp)
        self._verified.put(sender or stamp.signer, key, stamp)
        return key

    def add_unverified(self, stamps: Iterable[Stamp], sender: NodeId) -> None:
        """Adds stamps that arrived with messages. They are not verified yet."""
        for stamp in stamps:
            self._unverified[_key_of(stamp)] = sender, stamp

    def proved(self, key: Digest) -> None:
        """Keeps a stamp, because it has verified a statement."""
        unverified = self._unverified.pop(key, None)
        if unverified is not None:
            self._verified.put(unverified[0], key, unverified[1])

    def drop_unverified(self) -> None:
        """Call this at the end of a turn. It forgets the stamps that arrived and verified nothing."""
        if self._unverified:
            self._unverified = {}

    def find(self, key: Digest) -> Stamp | None:
        unverified = self._unverified.get(key)
        return self._verified.get(key) or self._own.get(key) or (unverified[1] if unverified else self._fetch(key))

    def get(self, key: Digest) -> Stamp:
        """The stamp with this digest. Raises BadSignature if it is not here."""
        stamp = self.find(key)
        if stamp is None:
            raise BadSignature(
                "a statement from another node cannot be verified, because the batch signature that covers it is "
                "missing",
                field="stamp",
            )
        return stamp

    def of(self, signed: Iterable[Signed]) -> tuple[Stamp, ...]:
        """The stamps of these statements. Raises BadSignature if one is missing."""
        return tuple(self.get(key) for key in dict.fromkeys(item.stamp for item in signed))

    def known_of(self, signed: Iterable[Signed]) -> tuple[Stamp, ...]:
        """The stamps of these statements, as far as they are here. A reader refuses only the statements whose stamps
        are missing."""
        found = (self.find(key) for key in dict.fromkeys(item.stamp for item in signed))
        return tuple(stamp for stamp in found if stamp is not None)
