"""Caches *stamps*, the signatures that each cover a batch of statements. A node needs a statement's stamp to verify it,
and to forward it to others as evidence.

A hostile peer cannot evict a needed stamp. The node's own stamps have a separate cache. A received stamp is dropped at
the end of the event loop's turn unless it has verified a statement. It then counts towards the quota of the node that
sent it, since a node can create many signing keys but has only one certificate. Stamps of saved states are on disk.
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

OWN_MAX = 512  # cached stamps of this node
VERIFIED_MAX = 2_048
"""The maximum number of cached stamps from other signers. Each takes about 4 KB."""

_key_of = lru_cache(maxsize=16)(value_digest)
"""Computes a stamp's digest, with a cache because all jobs of a batch carry the same few stamps."""


class BatchSignatures:
    """A cache of stamps by digest. `fetch` loads a stamp from disk."""

    def __init__(self, fetch: Callable[[Digest], Stamp | None]) -> None:
        self._fetch = fetch
        self._own = FIFOCache[Digest, Stamp](OWN_MAX)
        self._verified: FairShareCache[NodeId, Digest, Stamp] = FairShareCache(VERIFIED_MAX)
        self._unverified: dict[Digest, tuple[NodeId, Stamp]] = {}

    def add_own(self, stamp: Stamp) -> Digest:
        """Add a stamp that this node has just created, and return its digest."""
        key = value_digest(stamp)
        self._own[key] = stamp
        return key

    def add(self, stamp: Stamp, sender: NodeId | None = None) -> Digest:
        """Add a stamp that is verified or comes from a trusted sender, and return its digest."""
        key = value_digest(stamp)
        self._verified.put(sender or stamp.signer, key, stamp)
        return key

    def add_unverified(self, stamps: Iterable[Stamp], sender: NodeId) -> None:
        """Hold stamps that arrived with messages until they verify a statement or the turn ends."""
        for stamp in stamps:
            self._unverified[_key_of(stamp)] = sender, stamp

    def proved(self, key: Digest) -> None:
        """Keep the stamp with the digest `key`, because it has verified a statement."""
        unverified = self._unverified.pop(key, None)
        if unverified is not None:
            self._verified.put(unverified[0], key, unverified[1])

    def drop_unverified(self) -> None:
        """Drop the received stamps that verified nothing. Call this at the end of each turn of the event loop."""
        if self._unverified:
            self._unverified = {}

    def find(self, key: Digest) -> Stamp | None:
        unverified = self._unverified.get(key)
        return self._verified.get(key) or self._own.get(key) or (unverified[1] if unverified else self._fetch(key))

    def get(self, key: Digest) -> Stamp:
        """Return the stamp with this digest. Raise BadSignature if it is unknown."""
        stamp = self.find(key)
        if stamp is None:
            raise BadSignature(
                "a statement from another node cannot be verified, because the batch signature that covers it is "
                "missing",
                field="stamp",
            )
        return stamp

    def of(self, signed: Iterable[Signed]) -> tuple[Stamp, ...]:
        """Return the stamps of these statements. Raise BadSignature if one is missing."""
        return tuple(self.get(key) for key in dict.fromkeys(item.stamp for item in signed))

    def known_of(self, signed: Iterable[Signed]) -> tuple[Stamp, ...]:
        """Return the known stamps of these statements. A receiver rejects only the statements that lack their stamp."""
        found = (self.find(key) for key in dict.fromkeys(item.stamp for item in signed))
        return tuple(stamp for stamp in found if stamp is not None)
