"""A member's store for the content-addressed chunks ("pieces") of one service.

New chunks of the state stay in memory ("loose"), because most are soon replaced. A restarted member recomputes them
from its last snapshot and the history. A native app's calls cannot be repeated, so their chunks are stored with the
block (the agreed batch of messages). A draft is a batch that members run before they agree on it.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from quorate.crypto.digests import blob_digest
from quorate.hosting.merkle_dag import EMPTY_FOLDER, EMPTY_FOLDER_PIECE, Branch, walk_chunks
from quorate.model.units import Digest
from quorate.products.services.node.host.rows import PIECE, PIECE_NAME, ServiceRows


class ChunkStore:
    """`loose_bytes` were added to memory since the last snapshot, and `stored_bytes` to disk since the last sweep."""

    def __init__(self, rows: ServiceRows) -> None:
        self.loose_bytes = self.stored_bytes = 0
        self._rows = rows
        self._loose: dict[Digest, bytes] = {}
        self._drafted: set[Digest] = set()

    def get(self, digest: Digest) -> bytes | None:
        if digest == EMPTY_FOLDER:
            return EMPTY_FOLDER_PIECE
        return self._loose.get(digest) or self._rows.load(PIECE, self._name(digest))

    def has(self, digest: Digest) -> bool:
        return digest in self._loose or digest == EMPTY_FOLDER or self._rows.has(PIECE_NAME, self._name(digest))

    def put(self, piece: bytes) -> Digest:
        self._loose[digest := blob_digest(piece)] = piece
        self.loose_bytes += len(piece)
        self._drafted.discard(digest)
        return digest

    def put_drafted(self, piece: bytes) -> Digest:
        """Keep a chunk in memory that so far only the current draft needs."""
        if (digest := blob_digest(piece)) not in self._loose:
            self._loose[digest] = piece
            self.loose_bytes += len(piece)
            self._drafted.add(digest)
        return digest

    def drop_drafted(self) -> None:
        """Drop the chunks of earlier drafts that were not saved with a block."""
        for digest in self._drafted:
            self._loose.pop(digest, None)
        self._drafted.clear()

    def store(self, piece: bytes) -> Digest:
        name = self._name(digest := blob_digest(piece))
        self._rows.put(PIECE, name, piece)
        self._rows.put(PIECE_NAME, name, b"")
        self.stored_bytes += len(piece)
        return digest

    def persist(self, roots: Sequence[Branch], *, is_whole: bool) -> None:
        """Move the chunks under `roots` from memory to disk. See `snapshot` for `is_whole`."""
        loose = self._loose
        for digest in list(walk_chunks(self, roots, self.has if is_whole else loose.__contains__)):
            if digest in loose:
                self.store(loose.pop(digest))

    def snapshot(self, roots: Sequence[Branch], recent: Iterable[Branch], *, is_whole: bool) -> None:
        """Save the chunks under `roots`, and keep in memory only those under `recent`. With `is_whole`, also descend
        into chunks on disk: those received from other nodes may refer to chunks that are only in memory."""
        self.persist(roots, is_whole=is_whole)
        loose = self._loose
        self._loose = {one: loose[one] for one in walk_chunks(self, recent, loose.__contains__) if one in loose}
        self.loose_bytes = 0

    def sweep(self, roots: Iterable[Branch], spared: Iterable[Digest]) -> None:
        """Delete from disk all chunks that are neither under `roots` nor in `spared`."""
        needed = {self._name(digest) for digests in (walk_chunks(self, roots, self.has), spared) for digest in digests}
        for name in self._rows.saved_names(PIECE_NAME):
            if name not in needed:
                self._rows.put(PIECE, name, None)
                self._rows.put(PIECE_NAME, name, None)
        self.stored_bytes = 0

    def _name(self, digest: Digest) -> bytes:
        """Return a keyed hash as the row name, since the plain digest could confirm a guess of the content."""
        return self._rows.key.keyed("piece name", digest)


class DraftChunks:
    """The chunk store for one run of a draft. It discards the previous run's chunks, and counts `made_bytes`."""

    def __init__(self, chunks: ChunkStore) -> None:
        chunks.drop_drafted()
        self.made_bytes = 0
        self._chunks = chunks

    def get(self, digest: Digest) -> bytes | None:
        return self._chunks.get(digest)

    def has(self, digest: Digest) -> bool:
        return self._chunks.has(digest)

    def put(self, piece: bytes) -> Digest:
        self.made_bytes += len(piece)
        return self._chunks.put_drafted(piece)
