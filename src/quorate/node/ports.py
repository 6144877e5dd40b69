"""The outside world of one node."""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from quorate.node.transfers.blob_fetcher import BlobStore
from quorate.ports import Chain, Chunks, Clock, Copies, Entropy, Store, Transport


class Ports(NamedTuple):
    """The ports of one node. `lacking` says why the disk has too little room for new work, or returns an empty text."""

    clock: Clock
    entropy: Entropy
    transport: Transport
    chain: Chain
    store: Store
    blobs: BlobStore
    chunks: Chunks
    lacking: Callable[[], str] = lambda: ""
    copies: Copies | None = None
