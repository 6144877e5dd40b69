"""A guest's files and directories, backed by chunks ("pieces"). A request reads only the chunks that it accesses, and
stores only those that it changes. Its fuel depends only on its own calls, never on a worker's cache."""

from __future__ import annotations

from functools import cached_property, lru_cache
from itertools import count

from quorate.errors import MalformedBytes
from quorate.execute.wasm.wasi.inodes import FileInode, FolderInode, Inode
from quorate.execute.wasm.wasi.meter import ENTRY_BYTES, ENTRY_FUEL, FuelMeter, GuestStopped
from quorate.hosting.merkle_dag import (
    DATA,
    DATA_BYTES,
    FOLDER,
    LIST,
    LIST_PIECES,
    Pieces,
    compute_child_bytes,
    parse_listing,
    read_chunk,
)
from quorate.model.runs.trap import RunStatus
from quorate.model.services.service_release import FolderItem
from quorate.model.units import DIGEST_BYTES, Digest

PIECE_FUEL = 200_000
PIECES_KEPT = 64
"""A chunk costs `PIECE_FUEL` on its first change, and on a read unless it is among the last `PIECES_KEPT` read."""
_LOCKED = "the database is locked: one connection commits while another has unread rows or a transaction; end these"
FIRST_NUMBER = 2**32
"""Inodes that are backed by chunks are numbered from here, in the order in which the request finds them."""


class PieceReader:
    """One request's metered access to the chunks. No file may grow beyond `file_bytes_max`."""

    def __init__(self, pieces: Pieces, meter: FuelMeter, file_bytes_max: int) -> None:
        self.pieces, self.meter, self.file_bytes_max = pieces, meter, file_bytes_max
        self._recent: dict[Digest, bytes] = {}  # eviction order affects fuel, so no library cache is used
        self._numbers = count(FIRST_NUMBER)
        self._listings: dict[Digest, dict[bytes, FolderItem]] = {}

    def next_number(self) -> int:
        return next(self._numbers)

    def listing(self, folder: FolderItem | None) -> dict[bytes, FolderItem]:
        """Return a directory's items by name, or {} for anything else. A request pays once for each listing."""
        if folder is None or not folder.is_folder:
            return {}
        if (listing := self._listings.get(folder.piece)) is None:
            items = _items(read_chunk(self.pieces, folder.piece, FOLDER))
            self.meter.pay(ENTRY_FUEL * len(items))
            self.meter.hold(ENTRY_BYTES * len(items))
            listing = self._listings[folder.piece] = {item.name.encode(): item for item in items}
        return listing

    def data(self, piece: Digest) -> bytes:
        data = self._recent.pop(piece, None)
        if data is None:
            self.meter.pay(PIECE_FUEL)
            data = read_chunk(self.pieces, piece, DATA)
        self._recent[piece] = data
        if len(self._recent) > PIECES_KEPT:
            del self._recent[next(iter(self._recent))]
        return data

    def inode(self, item: FolderItem, fixed: bool) -> Inode:
        """Create an item's inode. Chunks store no times, so a file gets the request's, which defeats stale caches."""
        inode = PieceFolder(self, item) if item.is_folder else PieceFile(self, item.piece, item.size_bytes)
        inode.number = next(self._numbers)
        inode.fixed = fixed
        if not item.is_folder:
            inode.accessed_ns = inode.modified_ns = self.meter.started_ns
        return inode


_items = lru_cache(maxsize=16)(parse_listing)


class PieceFolder(FolderInode):
    """A directory that loads its listing when the guest first accesses it."""

    def __init__(self, reader: PieceReader, item: FolderItem) -> None:
        super().__init__()
        del self.entries
        self._reader, self.item = reader, item

    @property
    def is_read(self) -> bool:
        return "entries" in vars(self)

    @cached_property
    def items(self) -> dict[bytes, FolderItem]:
        items = _items(read_chunk(self._reader.pieces, self.item.piece, FOLDER))
        self._reader.meter.pay(ENTRY_FUEL * len(items))
        return {item.name.encode(): item for item in items}

    @cached_property
    def entries(self) -> dict[bytes, Inode]:  # type: ignore[override]
        entries = {name: self._reader.inode(item, self.fixed) for name, item in self.items.items()}
        self._reader.meter.hold(ENTRY_BYTES * len(entries) + sum(map(len, entries)))
        for inode in entries.values():
            inode.names = 1
            if isinstance(inode, FolderInode):
                inode.parent = self
        return entries


class PieceFile(FileInode):
    """A copy-on-write file. Changed blocks count as memory. Other bytes come from chunks up to `_kept`, then are 0."""

    other_readers = 0
    """For a database: the number of connections that hold its lock, in addition to the first."""

    def __init__(self, reader: PieceReader, piece: Digest | None = None, size: int = 0) -> None:
        self._reader, self._piece = reader, piece
        self.size = self._first_size = self._kept = size  # `_kept` original bytes were never truncated
        self._changed: dict[int, bytearray] = {}

    def read(self, offset: int, size: int) -> bytes:
        end, parts = min(offset + size, self.size), []
        while offset < end:
            number, at = divmod(offset, DATA_BYTES)
            size = min(DATA_BYTES - at, end - offset)
            block = self._changed[number] if number in self._changed else self._read_original(number, is_paid=True)
            parts.append(block[at : at + size].ljust(size, b"\0"))
            offset += size
        return b"".join(parts)

    def write(self, meter: FuelMeter, offset: int, data: bytes) -> None:
        self.resize(meter, max(self.size, offset + len(data)))
        rest = memoryview(data)
        while rest:
            number, at = divmod(offset, DATA_BYTES)
            size = min(DATA_BYTES - at, len(rest))
            if (block := self._changed.get(number)) is None:
                meter.pay(PIECE_FUEL)
                block = self._changed[number] = bytearray(self._read_original(number, is_paid=True))
                self.hold(meter, self.held_bytes + len(block))
            if (more := at + size - len(block)) > 0:
                self.hold(meter, self.held_bytes + more)
                block += bytes(more)
            block[at : at + size] = rest[:size]
            offset, rest = offset + size, rest[size:]

    def resize(self, meter: FuelMeter, size: int) -> None:
        if self.other_readers:
            raise GuestStopped(RunStatus.NONZERO_EXIT, _LOCKED)
        if size > max(self.size, self._reader.file_bytes_max):
            raise GuestStopped(RunStatus.DISK_LIMIT)
        meter.pay(max(0, size - self.size))
        if size < self.size:
            meter.pay(ENTRY_BYTES * len(self._changed))
            self._kept = min(self._kept, size)
            self._changed = {number: block for number, block in self._changed.items() if number * DATA_BYTES < size}
            del self._changed.get(size // DATA_BYTES, bytearray())[size % DATA_BYTES :]
            self.hold(meter, sum(map(len, self._changed.values())))
        self.size, self.modified_ns = size, meter.civil_ns

    def is_still(self, item: FolderItem) -> bool:
        """Return whether the file still has the content of `item`, with no write since it was loaded."""
        return self._piece == item.piece and not self._changed and self.size == self._kept == self._first_size

    def saved(self) -> Digest:
        """Store the new chunks, and return the digest that `put_file` would give the content."""
        if self._piece is not None and not self._changed and self.size == self._kept == self._first_size:
            return self._piece
        return self._saved(0, self.size, list(self._changed), {})

    def _saved(self, start: int, size: int, changed: list[int], holes: dict[int, Digest]) -> Digest:
        is_hole = not changed and start >= self._kept
        if is_hole and size in holes:
            return holes[size]
        if size <= DATA_BYTES:
            number = start // DATA_BYTES
            block = self._changed[number] if number in self._changed else self._read_original(number, is_paid=False)
            piece = self._reader.pieces.put(DATA + block.ljust(size, b"\0"))
        else:
            piece = self._reader.pieces.put(LIST + self._saved_list(start, size, changed, holes))
        if is_hole:
            holes[size] = piece
        return piece

    def _saved_list(self, start: int, size: int, changed: list[int], holes: dict[int, Digest]) -> bytearray:
        span = compute_child_bytes(size)
        end = start + size
        listed = bytearray()
        # Children before offset `same` keep their digests, unless a block under them has changed.
        same = end if end == self._kept == self._first_size else min(end, self._kept) // span * span
        if same > start:
            piece, first_size = self._find_chunk(start, span * LIST_PIECES)
            listed += self._list(piece, first_size) if first_size > span else piece
        kept = max(0, -((start - same) // span))
        del listed[kept * DIGEST_BYTES :]
        dirty: dict[int, list[int]] = {index: [] for index in range(kept, -(-size // span))}
        for number in changed:
            dirty.setdefault((number * DATA_BYTES - start) // span, []).append(number)
        for index, numbers in sorted(dirty.items()):
            at = start + index * span
            child = self._saved(at, min(span, end - at), numbers, holes)
            listed[index * DIGEST_BYTES : (index + 1) * DIGEST_BYTES] = child
        return listed

    def _read_original(self, number: int, is_paid: bool) -> bytes:
        """Return the original content of a block, without any part that has been truncated."""
        start = number * DATA_BYTES
        if start >= self._kept:
            return b""
        piece, size = self._find_chunk(start, DATA_BYTES)
        data = self._reader.data(piece) if is_paid else read_chunk(self._reader.pieces, piece, DATA)
        if len(data) != size:
            raise MalformedBytes("a stored data chunk of the service does not fit the size of its file", field="piece")
        return data[: self._kept - start]

    def _find_chunk(self, offset: int, size_max: int) -> tuple[Digest, int]:
        """Return the topmost chunk that covers `offset` and spans at most `size_max` bytes, with its span."""
        assert self._piece is not None
        piece, size = self._piece, self._first_size
        while size > size_max:
            span = compute_child_bytes(size)
            index, offset = divmod(offset, span)
            piece = Digest(self._list(piece, size)[index * DIGEST_BYTES : (index + 1) * DIGEST_BYTES])
            size = min(span, size - index * span)
        return piece, size

    def _list(self, piece: Digest, size: int) -> bytes:
        listed = read_chunk(self._reader.pieces, piece, LIST)
        if len(listed) != DIGEST_BYTES * -(-size // compute_child_bytes(size)):
            raise MalformedBytes(
                "a stored list of the service's chunks does not fit the size of its file", field="piece"
            )
        return listed
