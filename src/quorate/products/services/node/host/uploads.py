"""Limits the chunks that a member accepts for a release that is not agreed yet, since nobody pays for them."""

from __future__ import annotations

from collections.abc import Sequence

from quorate.errors import TooLarge
from quorate.model.units import HOUR_MS, MIB, Digest, NodeId
from quorate.node.node import Node
from quorate.node.organisation_caps import UPLOADS, OrganisationCaps
from quorate.products.services.node.host.chunk_store import ChunkStore

UPLOAD_BYTES_MAX = 1024 * MIB
"""The hourly limit for one service. Chunks from other members count too, as the owner may operate one of them."""
UPLOAD_OVERHEAD_BYTES = 512


class ServiceUploads:
    """A service's uploaded chunks. Those of this hour and the previous one are `spared` from garbage collection. When
    older ones expire, `is_due` requests a collection, which must run even if no message arrives."""

    def __init__(self, node: Node, chunks: ChunkStore, owner: NodeId) -> None:
        self._owner = owner
        self.is_due = False
        self._node, self._chunks = node, chunks
        self._newer, self._older = set[Digest](), set[Digest]()
        self._hour, self._size_bytes = -1, 0

    @property
    def spared(self) -> set[Digest]:
        return self._newer | self._older

    def age(self) -> None:
        if (hour := self._node.now() // HOUR_MS) != self._hour:
            self.is_due |= bool(self._older)
            self._hour = hour
            self._size_bytes = 0
            self._older = self._newer
            self._newer = set()

    def store(self, pieces: Sequence[bytes]) -> None:
        """Store chunks and charge them to the limits. Raises DiskFull, QuotaReached or TooLarge."""
        self._node.disk.require_room()
        self.age()
        if allowance := self._node.part(OrganisationCaps).allowance(UPLOADS, self._owner):
            allowance.require()
        size_bytes = sum(UPLOAD_OVERHEAD_BYTES + len(piece) for piece in pieces)
        self._size_bytes += size_bytes
        if self._size_bytes > UPLOAD_BYTES_MAX:
            raise TooLarge(
                f"more than {UPLOAD_BYTES_MAX // MIB} MiB of files were uploaded within an hour; try again later",
                field="files",
            )
        if allowance:
            allowance.spend(size_bytes)
        self._newer.update(self._chunks.store(piece) for piece in pieces if piece)
