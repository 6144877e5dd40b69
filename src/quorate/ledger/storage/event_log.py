"""The ledger's event log: an append-only Merkle tree as in RFC 6962 (section 2.1). Every checkpoint contains its root.

The log keeps the digests of all complete subtrees, level by level. So appending costs two hashes on average, and a path
needs hashing only at the right edge. `crypto.merkle` verifies the paths and roots. The log has only digests, not the
bytes of the events.

Each level is divided into tiles of 256 hashes. A full tile never changes. Once it is on disk, it can be removed from
memory, and is loaded again when an old path is needed.

An agent's audit log uses the same tree with other hash functions (`products/clauses/audit/log.py`).
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import NamedTuple

from quorate.crypto.digests import digest
from quorate.crypto.merkle import TreeHashes, node_digest
from quorate.errors import InvalidField
from quorate.model.units import DIGEST_BYTES, Digest

EVENT_DOMAIN = "ledger event"
EMPTY_ROOT = digest("ledger empty log")
TILE_NODES = 256
_TILE_BYTES = TILE_NODES * DIGEST_BYTES


def event_leaf(event: bytes) -> Digest:
    """Return the hash of an encoded ledger event as a leaf of the event log's Merkle tree."""
    return digest(EVENT_DOMAIN, event)


_EVENT_HASHES = TreeHashes(event_leaf, node_digest, EMPTY_ROOT)


class Tile(NamedTuple):
    """A run of 256 consecutive hashes (`nodes`) in one level of the tree. `number` counts tiles from the left."""

    level: int
    number: int
    nodes: bytes


FindTile = Callable[[int, int], bytes]
"""Loads the nodes of an archived tile, by level and number."""


def _reject_missing_tile(level: int, number: int) -> bytes:
    """Raise InvalidField. This is the default tile loader, for a log that has no archive."""
    raise InvalidField(
        f"tile {number} of level {level} of the ledger's event log (a block of its hashes) is not in memory, and the "
        "log has no archive",
        field="index",
        limit="events in memory",
    )


class Journal:
    """An append-only Merkle log of events. `truncate` removes events that could not be saved."""

    def __init__(self, find_tile: FindTile = _reject_missing_tile, hashes: TreeHashes = _EVENT_HASHES) -> None:
        self._hashes = hashes
        self._find_tile = find_tile
        self._levels: list[bytearray] = [bytearray()]
        self._archived: list[int] = [0]
        """The number of archived nodes in each level, which is always a multiple of the tile size."""
        self._size = 0
        self._edge: list[Digest | None] = []
        self._edge_size = -1

    @classmethod
    def resumed(cls, find_tile: FindTile, size: int, edge: Sequence[bytes]) -> Journal:
        """Restore a Merkle log of `size` events from a snapshot. `edge` has the newest hashes of each tree level, as
        `edge()` returned them. `find_tile` loads the older ones from disk.
        """
        journal = cls(find_tile)
        journal._size = size
        journal._levels = [bytearray(nodes) for nodes in edge]
        journal._archived = [(size >> level) // TILE_NODES * TILE_NODES for level in range(len(edge))]
        return journal

    def edge(self) -> tuple[bytes, ...]:
        """Return, for each level, the concatenated newest hashes that do not yet fill a tile. Snapshots store these."""
        levels = self._levels[: max(1, self._size.bit_length())]
        return tuple(bytes(nodes[len(nodes) - len(nodes) % _TILE_BYTES :]) for nodes in levels)

    def __len__(self) -> int:
        return self._size

    def extend(self, events: Iterable[bytes]) -> None:
        """Append the encoded events, in order."""
        for event in events:
            self._append(self._hashes.leaf(event))

    def _append(self, leaf: Digest) -> None:
        """Append a leaf, and the root of every subtree that it completes."""
        index = self._size
        node = leaf
        level = 0
        self._size += 1
        self._levels[0] += leaf
        while index % 2:
            node = self._hashes.node(self._get_node(level, index - 1), node)
            index = index // 2
            level = level + 1
            if level == len(self._levels):
                self._levels.append(bytearray())
                self._archived.append(0)
            self._levels[level] += node

    def truncate(self, size: int) -> None:
        """Keep the first `size` events. Raise InvalidField if the log is shorter or an archived tile would change."""
        size_min = max(archived << level for level, archived in enumerate(self._archived))
        if not size_min <= size <= self._size:
            raise InvalidField(
                f"the ledger's event log cannot be truncated to {size} entries",
                field="size",
                limit=f"{size_min} to {self._size}",
            )
        for level, nodes in enumerate(self._levels):
            del nodes[((size >> level) - self._archived[level]) * DIGEST_BYTES :]
        self._size = size
        self._edge_size = -1

    def full_tiles(self) -> Iterator[Tile]:
        """Yield the full tiles that are still in memory and can be archived."""
        for level, nodes in enumerate(self._levels):
            for start in range(0, len(nodes) - _TILE_BYTES + 1, _TILE_BYTES):
                number = self._archived[level] // TILE_NODES + start // _TILE_BYTES
                yield Tile(level, number, bytes(nodes[start : start + _TILE_BYTES]))

    def evict_tiles(self, size: int) -> None:
        """Evict from memory the tiles that were full when the log had `size` events. They must already be on disk."""
        for level, nodes in enumerate(self._levels):
            full = (size >> level) // TILE_NODES * TILE_NODES
            if full > self._archived[level]:
                del nodes[: (full - self._archived[level]) * DIGEST_BYTES]
                self._archived[level] = full

    def root(self, size: int | None = None) -> Digest:
        """Return the root of the current log, or the root that it had with `size` events."""
        size = self._resolve_size(size)
        if not size:
            return self._hashes.empty
        edge = self._compute_right_edge(size)
        return edge[-1] if edge[-1] is not None else self._get_node(len(edge) - 1, 0)

    def path(self, index: int, size: int | None = None) -> tuple[Digest, ...]:
        """Return the Merkle path of event `index`, from the leaf up, in the current log or in that of `size` events.

        Raise InvalidField if there is no such event.
        """
        size = self._resolve_size(size)
        if not 0 <= index < size:
            raise InvalidField(
                f"the ledger's event log has no entry at index {index}", field="index", limit=f"below {size}"
            )
        return self._collect_siblings(0, index, size)

    def growth(self, old_size: int, size: int | None = None) -> tuple[Digest, ...]:
        """Return the Merkle consistency proof that the log of `size` events (by default the current one) extends that
        of `old_size` events. Raise InvalidField for a size that it never had.
        """
        size = self._resolve_size(size)
        if not 0 <= old_size <= size:
            raise InvalidField(
                f"{old_size} is not an earlier size of the ledger's event log", field="size", limit=f"0 to {size}"
            )
        if old_size in (0, size):
            return ()
        level = (old_size & -old_size).bit_length() - 1
        index = (old_size >> level) - 1
        return (*([self._get_node(level, index)] if index else []), *self._collect_siblings(level, index, size))

    def nodes(self, level: int, start: int, stop: int) -> bytes:
        """Return the concatenated hashes of the Merkle tree's `level` (0 for the leaves), from index `start` up to but
        excluding `stop`, as far as they are complete.
        """
        return b"".join(self._get_node(level, index) for index in range(start, min(stop, self._size >> level)))

    def _resolve_size(self, size: int | None) -> int:
        """Return `size`, or the current size for None. Raise InvalidField if the log has never had that size."""
        if size is not None and not 0 <= size <= self._size:
            raise InvalidField(
                f"the ledger's event log has never had {size} entries", field="size", limit=f"0 to {self._size}"
            )
        return self._size if size is None else size

    def _collect_siblings(self, lowest: int, index: int, size: int) -> tuple[Digest, ...]:
        """Return the siblings from node `index` of level `lowest` up to the root, in the log of `size` events."""
        edge = self._compute_right_edge(size)
        siblings = []
        for level in range(lowest, len(edge) - 1):
            sibling = index ^ 1
            complete = size >> level
            if sibling < complete:
                siblings.append(self._get_node(level, sibling))
            elif sibling == complete and (partial := edge[level]) is not None:
                siblings.append(partial)
            index //= 2
        return tuple(siblings)

    def _get_node(self, level: int, index: int) -> Digest:
        """Return the hash at `index` of `level` (0 for the leaves), loading it from disk if it is archived."""
        offset = index - self._archived[level]
        nodes = self._levels[level]
        if offset < 0:
            number, offset = divmod(index, TILE_NODES)
            return Digest(self._find_tile(level, number)[offset * DIGEST_BYTES : (offset + 1) * DIGEST_BYTES])
        return Digest(bytes(nodes[offset * DIGEST_BYTES : (offset + 1) * DIGEST_BYTES]))

    def _compute_right_edge(self, size: int) -> list[Digest | None]:
        """Return, for each level of the Merkle tree of `size` events, the hash of the incomplete subtree at its right
        end, or None where there is none.
        """
        if self._edge_size == size:
            return self._edge
        edge: list[Digest | None] = [None]
        level = 0
        while (size - 1) >> level:
            partial = edge[-1]
            if (size >> level) % 2:
                last = self._get_node(level, (size >> level) - 1)
                partial = self._hashes.node(last, partial) if partial is not None else last
            edge.append(partial)
            level += 1
        self._edge = edge
        self._edge_size = size
        return edge
