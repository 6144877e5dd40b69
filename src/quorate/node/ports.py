"""The interfaces through which a node reaches the outside world."""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from quorate.node.transfers.blob_fetcher import BlobStore
from quorate.ports import Chain, Chunks, Clock, Copies, Entropy, Store, Transport


class Ports(NamedTuple):
    """The ports of one node. `lacking` returns why the disk is too full for new work, or an empty string."""

    clock: Clock
    entropy: Entropy
    transport: Transport
    chain: Chain  # the connection to the ledger
    store: Store
    blobs: BlobStore
    chunks: Chunks  # the storage of data sets
    lacking: Callable[[], str] = lambda: ""
    copies: Copies | None = None  # remote copies of the blobs
