"""Both sides of the exchange of file chunks ("pieces") between a member, which stores them, and its app's worker."""

from __future__ import annotations

from cachetools import LRUCache

from quorate.crypto.digests import blob_digest
from quorate.errors import WorldError
from quorate.execute import frames
from quorate.execute.parent_channel import ToParent
from quorate.hosting.merkle_dag import Pieces
from quorate.model.units import KIB, MIB, Digest, Hash

BATCH_BYTES = MIB


class PieceWanted(frames.Frame, frozen=True):
    piece: Hash


class PieceFound(frames.Frame, frozen=True):
    piece: bytes


class PiecesMade(frames.Frame, frozen=True):
    pieces: tuple[bytes, ...]


def find_piece(wanted: PieceWanted, pieces: Pieces) -> PieceFound:
    """Return the response to a worker's request for a chunk. Raises WorldError if the member lacks the chunk."""
    if (found := pieces.get(wanted.piece)) is None:
        raise WorldError(
            f"chunk {wanted.piece.hex()[:16]} is missing on this machine, and the service needs it to read its files",
            field="service",
        )
    return PieceFound(found)


class RemoteChunks:
    """A worker's cached view of its parent's chunk store. New chunks are sent to the parent only if `keeps` is set."""

    def __init__(self, parent: ToParent, cache_bytes: int) -> None:
        self._parent = parent
        self._cache: LRUCache[Digest, bytes] = LRUCache(cache_bytes, lambda piece: KIB + len(piece))
        self._made_bytes = 0
        self._made: list[bytes] = []
        self.keeps = True

    def get(self, digest: Digest) -> bytes:
        if digest not in self._cache:
            self._cache[digest] = self._parent.ask(PieceWanted(digest)).piece
        return self._cache[digest]

    def has(self, digest: Digest) -> bool:
        return digest in self._cache

    def put(self, piece: bytes) -> Digest:
        digest = blob_digest(piece)
        if self.keeps:
            if digest not in self._cache:
                self._cache[digest] = piece
            self._made.append(piece)
            self._made_bytes += len(piece)
            if self._made_bytes > BATCH_BYTES:
                self._parent.send(PiecesMade(self.made()))
        return digest

    def made(self) -> tuple[bytes, ...]:
        made = tuple(self._made)
        self._made, self._made_bytes = [], 0
        return made
