"""Publishes the credentials that this node presents: their digests in its offer, and their content as blobs."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from functools import partial

from quorate.crypto.digests import blob_digest
from quorate.errors import QuorateError
from quorate.home.trust_store import TrustStore
from quorate.model.offer import CREDENTIALS_MAX
from quorate.model.units import Digest
from quorate.model.users.grant import did_of
from quorate.node.node import Node
from quorate.node.roles.provider.blob_readers import ANYBODY, add_reader
from quorate.node.roles.provider.offer_publisher import OfferPublisher

POLL_S = 1.0


class CredentialPublisher:
    def __init__(self, node: Node, folder: TrustStore) -> None:
        self._node = node
        self._folder = folder
        self._stored: tuple[tuple[Digest, ...], int] = (), 0  # the digests, and the offer's date

    async def digests(self, offer_ms: int = 0) -> tuple[Digest, ...]:
        """Store the credentials, again for each new offer so they do not expire. On error, return the last digests."""
        with suppress(QuorateError):
            shown = [one.encode() for one in self._folder.shown(did_of(self._node.node_id))[:CREDENTIALS_MAX]]
            digests = tuple(map(blob_digest, shown))
            if shown and (digests, offer_ms) != self._stored:
                await self._node.ports.blobs.put_many(shown)
                add_reader(self._node.expiry_index, ANYBODY, digests)
            self._stored = digests, offer_ms
        return self._stored[0]

    async def watch(self, publisher: OfferPublisher) -> None:
        while True:
            await asyncio.sleep(POLL_S)
            if (digests := await self.digests(publisher.offer.issued_ms)) != publisher.offer.credentials:
                self._node.put(partial(publisher.offer_credentials, digests))
