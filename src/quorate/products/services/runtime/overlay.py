"""An overlay file system: the state's files on top of the release's ("shipped") files. Its diff is the next state.

The state has the files that the app has created or changed. A deleted shipped file is recorded as an empty file in the
hidden directory `REMOVED`. Shipped code is read-only, and the state cannot override it.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import cached_property
from typing import TypeAlias

from quorate.errors import TooLarge
from quorate.execute.wasm.wasi.inodes import FolderInode, Inode
from quorate.execute.wasm.wasi.meter import ENTRY_BYTES, NAME_FUEL
from quorate.hosting.merkle_dag import ITEM_BYTES, Pieces, put_listing
from quorate.model.runs.workspace import PACKAGES, PATH_DEPTH_MAX
from quorate.model.services.service_release import FolderItem
from quorate.model.units import Digest
from quorate.products.services.runtime.file_tree import kept_entries, require_shape, too_wide
from quorate.products.services.runtime.state import PieceFile, PieceReader

REMOVED = b".quorate-removed"
REPLACED = "the shipped {} is not used, because the app has written its own"
CODE_FOLDERS = frozenset((PACKAGES.rstrip("/").encode(), b"__pycache__"))

Difference: TypeAlias = dict[bytes, "FolderItem | PieceFile | Difference"]
"""A directory of the next state, whose new chunks are not stored yet."""


def is_code(shipped_name: bytes) -> bool:
    return shipped_name.endswith(b".py") or shipped_name in CODE_FOLDERS


class OverlayFolder(FolderInode):
    """A merged directory, which loads its listings when the guest first accesses it."""

    def __init__(self, reader: PieceReader, shipped: FolderItem | None, stored: FolderItem | None) -> None:
        super().__init__()
        del self.entries
        self._reader = reader
        self.shipped, self.stored = shipped, stored
        self.number = reader.next_number()

    @property
    def is_read(self) -> bool:
        return "entries" in vars(self)

    @cached_property
    def entries(self) -> dict[bytes, Inode]:  # type: ignore[override]
        reader = self._reader
        shipped, stored = reader.listing(self.shipped), reader.listing(self.stored)
        removed = reader.listing(stored.get(REMOVED))
        entries: dict[bytes, Inode] = {}
        for name, item in {**shipped, **stored}.items():
            if name in shipped and is_code(name):
                inode = reader.inode(shipped[name], fixed=True)
            elif name in removed or name == REMOVED or name in CODE_FOLDERS:
                continue
            elif item.is_folder:
                inode = OverlayFolder(reader, _folder(shipped.get(name)), stored.get(name))
            else:
                inode = reader.inode(item, fixed=False)
            inode.names = 1
            if isinstance(inode, FolderInode):
                inode.parent = self
            entries[name] = inode
        reader.meter.hold(ENTRY_BYTES * len(entries) + sum(map(len, entries)))
        return entries


def difference(reader: PieceReader, folder: FolderInode, below: FolderItem | None, depth: int = 0) -> Difference:
    """Return the diff between `folder` and the shipped directory `below`. Raises GuestStopped."""
    require_shape(folder, depth)
    shipped = reader.listing(below)
    stored = reader.listing(folder.stored if isinstance(folder, OverlayFolder) else None)
    removed_before = reader.listing(stored.get(REMOVED))
    reader.meter.pay(NAME_FUEL * (len(folder.entries) + len(shipped) + len(stored) + len(removed_before)))
    # Stored files that this release's code hides are kept for a later release.
    kept: Difference = {name: stored[name] for name in stored.keys() & (shipped.keys() | CODE_FOLDERS) if is_code(name)}
    for name, inode in kept_entries(folder):
        original = shipped.get(name)
        if original is not None and is_code(name):
            continue
        if isinstance(inode, PieceFile):
            if name in stored or original is None or not inode.is_still(original):
                kept[name] = inode
        elif isinstance(inode, OverlayFolder) and not inode.is_read and inode.shipped == _folder(original):
            if inode.stored is not None:
                kept[name] = inode.stored
        elif isinstance(inode, FolderInode):
            inner = difference(reader, inode, _folder(original), depth + 1)
            if inner or name in stored or _folder(original) is None:
                kept[name] = inner
    if removed := (shipped.keys() | removed_before.keys()) - folder.entries.keys():
        kept[REMOVED] = dict.fromkeys(removed, PieceFile(reader))
    return kept


def size_of(entry: FolderItem | PieceFile | Difference) -> int:
    if isinstance(entry, dict):
        return ITEM_BYTES * len(entry) + sum(map(size_of, entry.values()))
    return entry.size if isinstance(entry, PieceFile) else entry.size_bytes


def put_difference(pieces: Pieces, folder: Difference, saved: dict[PieceFile, Digest]) -> tuple[Digest, int]:
    """Store a diff, and return its digest and size. `saved` ensures that a hard-linked file is stored only once."""
    items = []
    for name, entry in folder.items():
        if isinstance(entry, PieceFile):
            if entry not in saved:
                saved[entry] = entry.saved()
            items.append(FolderItem(name.decode(), False, entry.size, saved[entry]))
        elif isinstance(entry, dict):
            piece, size_bytes = put_difference(pieces, entry, saved)
            items.append(FolderItem(name.decode(), True, size_bytes, piece))
        else:
            items.append(FolderItem(name.decode(), entry.is_folder, entry.size_bytes, entry.piece))
    try:
        return put_listing(pieces, items)
    except TooLarge:
        raise too_wide() from None


def conflicts(reader: PieceReader, below: FolderItem | None, above: FolderItem | None, path: str = "") -> Iterator[str]:
    """Yield a message for each path at which the release and the state differ, so that one hides the other."""
    shipped, stored = reader.listing(below), reader.listing(above)
    removed = reader.listing(stored.get(REMOVED))
    # charged first, as a few stored chunks can describe millions of directories
    reader.meter.pay(NAME_FUEL * len(shipped))
    for name, item in shipped.items():
        own, place = stored.get(name, item), path + item.name
        if is_code(name):
            if own != item:
                yield f"the shipped {place} hides the one that the app has written"
        elif name in removed:
            yield f"the shipped {place} is not used, because the app has removed it"
        elif own != item and own.is_folder and item.is_folder and path.count("/") < PATH_DEPTH_MAX:
            yield from conflicts(reader, item, own, place + "/")
        elif own != item:
            yield REPLACED.format(place)


def _folder(item: FolderItem | None) -> FolderItem | None:
    return item if item is not None and item.is_folder else None
