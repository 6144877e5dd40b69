"""Overlays a service's stored state on the files that its release ships. The rules and the stored format are those of
edition 2 (`runtime/overlay.py`), so a service keeps its data when it moves to the native edition."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import lru_cache
from typing import NamedTuple

from quorate.errors import TooLarge
from quorate.hosting.merkle_dag import (
    DATA,
    DATA_BYTES,
    EMPTY_FOLDER,
    FOLDER,
    LIST,
    HeldPieces,
    Pieces,
    compute_child_bytes,
    parse_listing,
    put_listing,
    read_chunk,
)
from quorate.model.runs.workspace import FILES_MAX, PACKAGES, PATH_DEPTH_MAX
from quorate.model.services.service_release import FolderItem
from quorate.model.units import Digest
from quorate.products.services.runtime.native.folder_watches import TOUCHED, FileRecord, FolderRecord, RefusedEntry

REMOVED = ".quorate-removed"  # the state's directory that lists deleted shipped files
BYTECODE = "__pycache__"
CODE_FOLDERS = (PACKAGES.rstrip("/"), BYTECODE)
WAL_INDEX = "-shm"
SIDE_FILES = (WAL_INDEX, "-wal", "-journal")
TOO_WIDE = f"a folder of /state would have more than {FILES_MAX:,} names, or 2 MiB of them; use several folders"
_SHOWN_CHARACTERS = 200


class CallFailed(Exception):
    """Raised when a call fails. The state stays unchanged, and the caller gets the message `why` with `status`."""

    def __init__(self, why: str, status: int = 500) -> None:
        self.why = why
        self.status = status


class Layers(NamedTuple):
    """A shipped directory and the state's directory that overlays it. With `is_code`, all its content is code."""

    shipped: Digest = EMPTY_FOLDER
    stored: Digest = EMPTY_FOLDER
    is_code: bool = False


class WantedFile(NamedTuple):
    """A file that the app sees."""

    item: FolderItem
    is_code: bool


def is_code(shipped_name: str) -> bool:
    """Return whether a shipped entry of this name is code, which no state hides."""
    return shipped_name.endswith(".py") or shipped_name in CODE_FOLDERS


@lru_cache(maxsize=16)
def _index_listing(listing: bytes) -> dict[str, FolderItem]:
    return {item.name: item for item in parse_listing(listing)}


def list_items(pieces: Pieces, folder: Digest) -> dict[str, FolderItem]:
    """Return the entries of a stored directory by their names. The caller must not change the result."""
    return {} if folder == EMPTY_FOLDER else _index_listing(read_chunk(pieces, folder, FOLDER))


def _get_folder(item: FolderItem | None) -> Digest:
    return item.piece if item is not None and item.is_folder else EMPTY_FOLDER


def merge_layers(pieces: Pieces, layers: Layers) -> dict[str, WantedFile | Layers]:
    """Return the entries that the app sees in a directory."""
    shipped = list_items(pieces, layers.shipped)
    stored = list_items(pieces, layers.stored)
    removed = list_items(pieces, _get_folder(stored.get(REMOVED)))
    merged: dict[str, WantedFile | Layers] = {}
    for name, item in (shipped | stored).items():
        if name in shipped and (layers.is_code or is_code(name)):
            code = shipped[name]
            merged[name] = Layers(code.piece, is_code=True) if code.is_folder else WantedFile(code, is_code=True)
        elif name in removed or name == REMOVED or name in CODE_FOLDERS:
            continue
        elif item.is_folder:
            merged[name] = Layers(_get_folder(shipped.get(name)), _get_folder(stored.get(name)))
        else:
            merged[name] = WantedFile(item, is_code=False)
    return merged


def put_blocks(pieces: Pieces, blocks: Sequence[Digest], size_bytes: int) -> Digest:
    """Store the list chunks that index a file's data `blocks`. Return the same digest as `put_file` would."""
    if size_bytes <= DATA_BYTES:
        return blocks[0]
    span = compute_child_bytes(size_bytes)
    children = (
        put_blocks(pieces, blocks[at // DATA_BYTES : (at + span) // DATA_BYTES], min(span, size_bytes - at))
        for at in range(0, size_bytes, span)
    )
    return pieces.put(LIST + b"".join(children))


def is_side_file(folder: FolderRecord, name: str) -> bool:
    """Return whether the file is an SQLite side file without data: a WAL index, or an empty log or journal."""
    if not name.endswith(SIDE_FILES):
        return False
    file = folder.entries[name]
    database = folder.entries.get(name.rpartition("-")[0])
    if not (isinstance(file, FileRecord) and isinstance(database, FileRecord) and database.is_database):
        return False
    return name.endswith(WAL_INDEX) or not file.size_bytes


class StateDraft:
    """Builds the next state. `made` collects the new chunks, except for the data of the files in `unsaved`."""

    def __init__(self, pieces: Pieces, skips_refused: bool = False) -> None:
        self.made = HeldPieces()
        self.unsaved: dict[str, FileRecord] = {}
        self._pieces = pieces
        self._skips_refused = skips_refused

    def put_difference(self, folder: FolderRecord, layers: Layers, path: str = "") -> tuple[Digest, int]:
        """Store the overlay that turns the shipped directory into `folder`, and return its digest and size. `layers` is
        the directory before the call. Raises CallFailed."""
        shipped = list_items(self._pieces, layers.shipped)
        stored = list_items(self._pieces, layers.stored)
        wanted = merge_layers(self._pieces, layers)
        # Stored entries that this release's code hides are kept for a later release.
        code = {name for name in shipped if is_code(name)}
        kept = [item for name, item in stored.items() if name in code or name in CODE_FOLDERS]
        for name, entry in wanted.items():
            is_replaced = isinstance(entry, Layers) and not isinstance(folder.entries.get(name), FolderRecord)
            if (name in code and not self._is_intact(folder.entries.get(name), entry)) or (
                is_replaced and self._has_code(entry)
            ):
                raise CallFailed(f"the app changed its code at {_quote(path + name)}; deploy a new version instead")
        for name in sorted(folder.entries.keys() - code - {BYTECODE}):
            item = self._put_entry(folder, name, wanted.get(name), stored.get(name), path + name)
            if item is not None and (name in stored or not _adds_nothing(item, shipped.get(name))):
                kept.append(item)
        removed_before = list_items(self._pieces, _get_folder(stored.get(REMOVED))).keys()
        if removed := ((shipped.keys() | removed_before) - folder.entries.keys()) | (removed_before & code):
            piece, size_bytes = self._put_listing([FolderItem(name, False, 0, self.made.put(DATA)) for name in removed])
            kept.append(FolderItem(REMOVED, True, size_bytes, piece))
        return self._put_listing(kept)

    def _put_entry(
        self, folder: FolderRecord, name: str, before: WantedFile | Layers | None, stored: FolderItem | None, path: str
    ) -> FolderItem | None:
        """Store one entry of `folder`. Return its item, or None if the state omits it. Raises CallFailed."""
        entry = folder.entries[name]
        if name == REMOVED or name in CODE_FOLDERS:
            entry = RefusedEntry("has a reserved name")
        if isinstance(entry, RefusedEntry):
            if self._skips_refused:
                return None
            raise CallFailed(f"{_quote(path)} {entry.why}, so the state cannot keep it", entry.status)
        if isinstance(entry, FileRecord):
            if is_side_file(folder, name):
                return None
            if entry.mode == TOUCHED:
                self.unsaved[path] = entry
                put_blocks(self.made, entry.blocks, entry.size_bytes)
            return FolderItem(name, False, entry.size_bytes, entry.piece)
        if isinstance(before, Layers) and entry.source == before:
            return stored
        piece, size_bytes = self.put_difference(entry, before if isinstance(before, Layers) else Layers(), path + "/")
        return FolderItem(name, True, size_bytes, piece)

    def _put_listing(self, items: Sequence[FolderItem]) -> tuple[Digest, int]:
        if len(items) > FILES_MAX:
            raise CallFailed(TOO_WIDE, 507)
        try:
            return put_listing(self.made, items)
        except TooLarge:
            raise CallFailed(TOO_WIDE, 507) from None

    def _is_intact(self, entry: FileRecord | FolderRecord | RefusedEntry | None, code: WantedFile | Layers) -> bool:
        """Return whether the entry still has the content of this shipped code."""
        if isinstance(code, WantedFile):
            return isinstance(entry, FileRecord) and entry.piece == code.item.piece
        if not isinstance(entry, FolderRecord) or entry.source == code:
            return isinstance(entry, FolderRecord)
        inner = merge_layers(self._pieces, code)
        has_same_names = inner.keys() == entry.entries.keys()
        return has_same_names and all(self._is_intact(entry.entries[name], inner[name]) for name in inner)

    def _has_code(self, entry: WantedFile | Layers) -> bool:
        if entry.is_code or isinstance(entry, WantedFile):
            return entry.is_code
        return any(map(self._has_code, merge_layers(self._pieces, entry).values()))


def _adds_nothing(item: FolderItem, shipped: FolderItem | None) -> bool:
    """Return whether the item is redundant: the app would see the same if the state omitted it."""
    if shipped is None or shipped.is_folder != item.is_folder:
        return False
    return item.piece == (EMPTY_FOLDER if item.is_folder else shipped.piece)


def _quote(path: str) -> str:
    return ascii(path[:_SHOWN_CHARACTERS])


def list_conflicts(pieces: Pieces, layers: Layers, path: str = "") -> Iterator[str]:
    """Yield a message for each path at which the release and the state differ, so that one hides the other."""
    stored = list_items(pieces, layers.stored)
    removed = list_items(pieces, _get_folder(stored.get(REMOVED)))
    for name, item in list_items(pieces, layers.shipped).items():
        own = stored.get(name, item)
        if is_code(name):
            if own != item:
                yield f"the shipped {path}{name} hides the one that the app has written"
        elif name in removed:
            yield f"the shipped {path}{name} is not used, because the app has removed it"
        elif own != item and own.is_folder and item.is_folder and path.count("/") < PATH_DEPTH_MAX:
            yield from list_conflicts(pieces, Layers(item.piece, own.piece), f"{path}{name}/")
        elif own != item:
            yield f"the shipped {path}{name} is not used, because the app has written its own"
