"""Fetches the credential presentations that offers list, and determines which claims of a provider are proven.

A presentation counts only for the node that it is about, so a provider gains nothing by listing another node's. A
missing or unverifiable presentation proves nothing. Presentations are kept in memory; each is at most 4 KiB.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection
from contextlib import suppress
from typing import NamedTuple

from quorate.credentials.token_parser import CREDENTIAL_BYTES_MAX
from quorate.credentials.verify import IssuersClaims, TrustFiles, claims_of, holding
from quorate.crypto.digests import blob_digest
from quorate.errors import BadCredential, QuorateError
from quorate.home.trust_store import TrustStore
from quorate.model.market.discovery import KNOWN_MAX
from quorate.model.offer import CREDENTIALS_MAX, Offer
from quorate.model.units import Digest, NodeId
from quorate.model.users.grant import did_of
from quorate.node.node import Node

AT_ONCE = 16  # the maximum number of concurrent downloads
PAUSES_S = (0.2, 1.0, 5.0)
"""The pauses after incomplete download attempts. After the last, the next job that needs the claims retries."""
KEPT_MAX = 2 * CREDENTIALS_MAX
"""The number of presentations kept per provider: enough for its newest offer and the previous one."""
CLAIMS_CACHE_MS = 60_000


class _CachedClaims(NamedTuple):
    about: tuple[object, ...]
    from_ms: int
    until_ms: int
    claims: IssuersClaims


class Presentations:
    def __init__(self, node: Node, folder: TrustStore | None) -> None:
        self.folder = folder
        self._node = node
        self._texts: dict[NodeId, dict[Digest, str]] = {}
        self._wanted: dict[NodeId, tuple[Digest, ...]] = {}
        self._claims_cache: dict[NodeId, _CachedClaims] = {}
        self._semaphore = asyncio.Semaphore(AT_ONCE)

    def fetch(self, offer: Offer) -> None:
        """Start downloading the offer's missing presentations, with at most one task per provider."""
        provider, is_fetching = offer.provider, offer.provider in self._wanted
        is_missing = not self._texts.get(provider, {}).keys() >= set(offer.credentials)
        if is_missing and (is_fetching or len(self._wanted) < KNOWN_MAX):
            self._wanted[provider] = offer.credentials
            if not is_fetching:
                self._node.spawn(self._fetch_all(provider))

    async def _fetch_all(self, provider: NodeId) -> None:
        for pause_s in PAUSES_S:
            for digest in self._missing(provider):
                await self._fetch_one(provider, digest)
            if not self._missing(provider):
                break
            await asyncio.sleep(pause_s)
        del self._wanted[provider]

    def _missing(self, provider: NodeId) -> list[Digest]:
        return [digest for digest in self._wanted[provider] if digest not in self._texts.get(provider, {})]

    async def _fetch_one(self, provider: NodeId, digest: Digest) -> None:
        data = None
        with suppress(QuorateError):
            async with self._semaphore:
                if provider == self._node.node_id:
                    data = await self._node.ports.blobs.read_range(digest, 0, CREDENTIAL_BYTES_MAX)
                else:
                    data = await self._node.fetcher.ranges.fetch(provider, digest, 0, CREDENTIAL_BYTES_MAX)
        if data is None or len(data) > CREDENTIAL_BYTES_MAX or blob_digest(data) != digest:
            return
        texts = self._texts.pop(provider, {}) | {digest: data.decode("ascii", "replace")}
        wanted_last = sorted(texts.items(), key=lambda pair: pair[0] in self._wanted[provider])
        self._texts[provider] = dict(wanted_last[-KEPT_MAX:])
        self._claims_cache.pop(provider, None)
        if len(self._texts) > KNOWN_MAX:
            del self._texts[oldest := next(iter(self._texts))]
            self._claims_cache.pop(oldest, None)

    def of(self, offer: Offer) -> list[str]:
        texts = self._texts.get(offer.provider, {})
        return [texts[digest] for digest in offer.credentials if digest in texts]

    def proven(self, issuers: Collection[str], now_ms: int) -> Callable[[Offer], IssuersClaims]:
        """Return a function that gives an offer's proven claims by issuer. The trust files are read only once."""
        trust, named = TrustFiles(), frozenset(issuers)
        with suppress(BadCredential):
            trust = self.folder.trust() if self.folder and named else trust
        return lambda offer: self._claims(offer, trust, named, now_ms) if offer.credentials and named else {}

    def _claims(self, offer: Offer, trust: TrustFiles, issuers: frozenset[str], now_ms: int) -> IssuersClaims:
        about, known = (offer.credentials, trust, issuers), self._claims_cache.get(offer.provider)
        if known and known.about == about and known.from_ms <= now_ms < known.until_ms:
            return known.claims
        held = holding(texts := self.of(offer), did_of(offer.provider), trust, issuers, now_ms).values()
        claims = claims_of(held, "node")
        if len(texts) < len(offer.credentials):
            self.fetch(offer)
        else:
            until_ms = min([now_ms + CLAIMS_CACHE_MS, *(one.expires_ms for one in held)])
            self._claims_cache[offer.provider] = _CachedClaims(about, now_ms, until_ms, claims)
        return claims
