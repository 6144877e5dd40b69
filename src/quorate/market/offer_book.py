"""An in-memory, size-limited cache of the providers' offers (message 1 of docs/spec/protocol.md).

Matching uses each provider's newest offer. Some older offers are kept too, because an offer is binding until it expires
and an agreement refers to it by digest. The caller verifies an offer's signature before adding it.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import NamedTuple

from quorate.crypto.digests import body_digest
from quorate.model.offer import Offer
from quorate.model.signing.signed_statements import Signed
from quorate.model.units import ROSTER_MAX, Digest, Millis, NodeId

HELD_PER_PROVIDER_MAX = 16
"""How many offers of one provider are kept: as many as the ledger allows at a time."""


class Listing(NamedTuple):
    """An offer with its digest and its signed form. The provider's `operator` and its `neighbourhood` (a group of
    related operators) are those that the ledger records, and are empty until the ledger has the offer."""

    digest: Digest
    offer: Offer
    signed: Signed
    operator: str = ""
    neighbourhood: str = ""


class Book:
    """Offers by provider. If the book is full, it drops the provider whose newest offer expires first."""

    def __init__(self, providers_max: int = ROSTER_MAX) -> None:
        self._providers_max = providers_max
        self._held: dict[NodeId, list[Listing]] = {}
        self._by_digest: dict[Digest, Listing] = {}

    def __len__(self) -> int:
        return len(self._held)

    def learn(self, signed: Signed, offer: Offer) -> bool:
        """Add an offer, and return whether it is now the newest one of its provider."""
        listing = Listing(body_digest("offer", signed.body), offer, signed)
        if offer.answers or listing.digest in self._by_digest:  # a bid is valid only for the request that it answers
            return False
        if offer.provider not in self._held and not self._make_room(offer):
            return False
        held = self._held.setdefault(offer.provider, [])
        held.append(listing)
        held.sort(key=_age_key)
        self._by_digest[listing.digest] = listing
        if len(held) > HELD_PER_PROVIDER_MAX:
            del self._by_digest[held.pop(0).digest]
        return held[-1] is listing

    def _make_room(self, newcomer: Offer) -> bool:
        if len(self._held) < self._providers_max:
            return True
        first = min(self._held, key=lambda provider: (self._held[provider][-1].offer.expires_ms, provider))
        if self._held[first][-1].offer.expires_ms >= newcomer.expires_ms:
            return False
        for listing in self._held.pop(first):
            del self._by_digest[listing.digest]
        return True

    def live(self, now_ms: Millis, standing: Mapping[Digest, tuple[str, str]]) -> Iterator[Listing]:
        """Yield each provider's newest offer, sorted by provider, if it is valid on the ledger and has not expired.

        `standing` maps the digest of each offer that is valid on the ledger to its operator and neighbourhood.
        """
        for provider in sorted(self._held):
            listing = self._held[provider][-1]
            admitted = standing.get(listing.digest)
            if listing.offer.expires_ms > now_ms and admitted is not None:
                yield listing._replace(operator=admitted[0], neighbourhood=admitted[1])

    def get(self, provider: NodeId) -> Listing | None:
        """Return the newest offer of `provider`, even if it has expired, or None."""
        held = self._held.get(provider)
        return held[-1] if held else None

    def named(self, offer: Digest) -> Listing | None:
        """Return the offer with this digest, or None."""
        return self._by_digest.get(offer)


def _age_key(listing: Listing) -> tuple[int, Digest]:
    """Return the key that sorts offers oldest first. The digest breaks ties, so that all nodes agree on the newest."""
    return listing.offer.issued_ms, listing.digest
