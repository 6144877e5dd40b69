"""Serves a requester node's requests about the large result files that a member stores (docs/adr/jobs.md).

All are range requests, so the transport authenticates the sender. The requested name selects the action:
- the agreement's id: return the encoded `ChunkList`, whose digest is the address of the chunks
- `name_release(agreement)`: the node has all chunks, so the member removes its copy
- `name_spare(agreement)`: the node has all chunks, but the member keeps its copy as a backup while it has room
"""

from __future__ import annotations

from quorate.crypto.digests import digest
from quorate.model.nodes.job_copies import COPY_DAYS
from quorate.model.units import DAY_MS, Digest, NodeId
from quorate.node.transfers.data_set_store import DataStore


def name_release(agreement: bytes) -> Digest:
    return digest("large result fetched", agreement)


def name_spare(agreement: bytes) -> Digest:
    return digest("large result spare", agreement)


async def answer_requester(store: DataStore, peer: NodeId, name: Digest, offset: int, size: int) -> bytes | None:
    """Answer one of these requests. Every peer other than the requester's node of that agreement gets None."""
    for agreement in [agreement for agreement, kept in store.kept.items() if kept.reader == peer]:
        if name == agreement:
            return store.load_kept_list(agreement)[offset : offset + size]
        if name == name_release(agreement):
            await store.drop_kept(agreement)
            return b""
        if name == name_spare(agreement):
            await store.keep_as_spare(agreement, COPY_DAYS * DAY_MS)
            return b""
    return None
