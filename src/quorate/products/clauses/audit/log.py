"""An agent's audit log: an append-only directory in the tlog-tiles format. It is not thread-safe.

A *bundle* is here a file of up to 256 entries, and a *tile* a file of hashes from their Merkle tree (a `Journal`). The
checkpoint defines the log's contents. It is written last, once bundles and tiles are durable, and nothing beyond it is
ever served. So a crash cannot make the log sign two histories. Only the tree stays in memory, 64 bytes per entry.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence

from quorate.crypto.merkle import SHA256
from quorate.errors import BrokenLog, InvalidField, LogForked, TooLarge, UnknownBlob
from quorate.ledger.storage.event_log import Journal
from quorate.model.units import DIGEST_BYTES, Digest
from quorate.ports import Folder
from quorate.products.clauses.audit import tiles
from quorate.products.clauses.audit.signed_checkpoints import NoteSigner, TreeHead, checked_head
from quorate.products.clauses.audit.tiles import CHECKPOINT, ENTRIES, WIDTH, TilePlace, entries_in, new_tree, places
from quorate.products.clauses.rules.log_entries import ENTRY_BYTES_MAX

ReadFile = Callable[[str], bytes | None]
_FIX = "restore the log from a backup"


def checked_tree(read: ReadFile, head: TreeHead) -> Journal:
    """Build the tree of all entries. Raise BrokenLog with the position of the damage if it does not match `head`."""
    tree = tiles.new_tree()
    for place in tiles.places(ENTRIES, 0, head.size):
        try:
            tree.extend(tiles.checked_entries(read(place.path) or b"", place))
        except BrokenLog:
            raise damage_of(read, head) from None
    if tree.root() != head.root:
        raise damage_of(read, head)
    return tree


def wrong_tiles(read: ReadFile, tree: Journal) -> dict[str, bytes]:
    """Return the correct bytes of each tile that is missing or damaged."""
    right = ((place.path, tiles.tile_of(tree, place)) for place in tiles.hash_places(0, len(tree)))
    return {path: tile for path, tile in right if read(path) != tile}


class AuditLog:
    """The log in `folder`, which is created if missing. Opening it verifies all of it, and may raise BrokenLog."""

    def __init__(self, folder: Folder, signer: NoteSigner) -> None:
        self.folder = folder
        self.key = signer.key
        self.origin = signer.name
        self.signer = signer
        self._last_signed = TreeHead(self.origin, 0, SHA256.empty)
        note = folder.read(CHECKPOINT)
        if note is None:
            # A new log writes its checkpoint first, so entries without one mean data loss, not a crash.
            if folder.names("tile/entries") or folder.names("tile/entries/000.p"):
                raise BrokenLog(
                    "the audit log has entries, but its checkpoint file is missing",
                    field=CHECKPOINT,
                    fix="restore the log from a backup",
                )
            note = signer.checkpoint(self._last_signed)
            folder.write({CHECKPOINT: note})
        self._tree = checked_tree(folder.read, checked_head(note, self.key))
        folder.write(wrong_tiles(folder.read, self._tree))

    def __len__(self) -> int:
        return len(self._tree)

    def append(self, first: int, entries: Sequence[bytes]) -> None:
        """Durably append `entries`, starting at index `first`. Entries that the log already has are skipped, so a
        caller may repeat a batch after a crash. Raise LogForked if the log has different entries there."""
        old_size = len(self)
        new = self._list_new_entries(first, entries)
        if not new:
            return
        open_bundle = list(self.entries(old_size - old_size % WIDTH)) + new
        self._tree.extend(new)
        try:
            self._write(old_size, open_bundle)
        except BaseException:
            self._tree.truncate(old_size)
            raise
        self._remove_partials(old_size)

    def entries(self, start: int = 0, stop: int | None = None) -> Iterator[bytes]:
        """Yield the entries from `start` up to `stop`, verified against the tree because the disk may have changed."""
        stop = len(self) if stop is None else min(stop, len(self))
        for place in tiles.places(ENTRIES, start, stop):
            yield from self._bundle(place, max(0, start - place.first))

    def entry(self, index: int) -> bytes:
        if not 0 <= index < len(self):
            raise InvalidField(f"the audit log has no entry {index}", field="index", limit=f"below {len(self)}")
        return next(self.entries(index, index + 1))

    def head(self, size: int | None = None) -> TreeHead:
        """Return the log's current size and root, or those that it had with `size` entries."""
        return TreeHead(self.origin, len(self) if size is None else size, self._tree.root(size))

    def checkpoint(self, size: int | None = None) -> bytes:
        """Return the signed note of `head`. The same size always gives the same bytes."""
        return self.signer.checkpoint(self.head(size))

    def inclusion(self, index: int, size: int | None = None) -> tuple[Digest, ...]:
        """Return the proof that the entry at `index` is in the log, for `signed_checkpoints.check_inclusion`."""
        return self._tree.path(index, size)

    def growth(self, old_size: int, size: int | None = None) -> tuple[Digest, ...]:
        """Return the proof that the log has only grown since `old_size`, for `signed_checkpoints.check_growth`."""
        return self._tree.growth(old_size, size)

    def tile(self, path: str) -> bytes:
        """Return the tile or bundle at a tlog-tiles path, in any width that it has ever had."""
        place = tiles.place_of(path)
        if place.first + place.width > tiles.count_at(place.level, len(self)):
            raise UnknownBlob(
                f"the requested part does not exist, because the log has only {len(self):,} entries",
                field=path,
                fix="fetch the checkpoint first",
            )
        return tiles.bundle_of(self._bundle(place)) if place.level == ENTRIES else tiles.tile_of(self._tree, place)

    def check_tiles(self) -> None:
        """Raise BrokenLog if the tiles or the checkpoint on disk were changed. Reopening the log repairs the tiles."""
        if self.folder.read(CHECKPOINT) != self.checkpoint():
            raise BrokenLog("the audit log's checkpoint file is not the one that the log signed last", field=CHECKPOINT)
        if wrong := wrong_tiles(self.folder.read, self._tree):
            raise BrokenLog(
                "this tile of the log was changed or removed (a tile is a file with a block of the audit log's "
                "entries or hashes)",
                field=min(wrong),
                fix="restart the agent",
            )

    def _list_new_entries(self, first: int, entries: Sequence[bytes]) -> list[bytes]:
        if not 0 <= first <= len(self):
            raise LogForked(
                f"the log has {len(self):,} entries, so entry {first:,} cannot be appended next", field="log"
            )
        known = len(self) - first
        for index, entry in enumerate(entries[:known], first):
            if SHA256.leaf(entry) != self._tree.nodes(0, index, index + 1):
                raise LogForked("the audit log already has a different entry at this index", field=f"entry {index}")
        if (longest := max(map(len, entries), default=0)) > ENTRY_BYTES_MAX:
            raise TooLarge(
                f"a log entry of {longest:,} bytes is too large", field="entry", limit=f"{ENTRY_BYTES_MAX:,} bytes"
            )
        return list(entries[known:])

    def _write(self, old_size: int, open_bundle: list[bytes]) -> None:
        # A checkpoint may be on disk even if its write failed, so the log must extend that one too.
        if (signed := self._last_signed).size > len(self) or self.head(signed.size) != signed:
            raise LogForked(
                f"the audit log was shortened or rewritten: its key has signed {signed.size:,} entries, and the "
                "current entries do not continue them",
                field="log",
            )
        files = {place.path: tiles.tile_of(self._tree, place) for place in tiles.hash_places(old_size, len(self))}
        for at, place in enumerate(tiles.places(ENTRIES, old_size, len(self))):
            files[place.path] = tiles.bundle_of(open_bundle[at * WIDTH : (at + 1) * WIDTH])
        self.folder.write(files)
        self._last_signed = self.head()
        self.folder.write({CHECKPOINT: self.checkpoint()})

    def _remove_partials(self, old_size: int) -> None:
        """Delete the outdated partial tiles. Only the widest is kept, and `tile` derives the others."""
        size = len(self)
        for place in (*tiles.places(ENTRIES, old_size, size), *tiles.hash_places(old_size, size)):
            partials = f"{place.full_path}.p"
            for width in self.folder.names(partials):
                if width != str(place.width):
                    self.folder.remove(f"{partials}/{width}")

    def _bundle(self, place: TilePlace, skipped: int = 0) -> list[bytes]:
        stored = place._replace(width=min(WIDTH, len(self) - place.first))
        entries = tiles.entries_in(self.folder.read(stored.path) or b"")[skipped : place.width]
        if b"".join(map(SHA256.leaf, entries)) != self._tree.nodes(0, place.first + skipped, place.first + place.width):
            raise damage_of(self.folder.read, self.head())
        return entries


def damage_of(read: ReadFile, head: TreeHead) -> BrokenLog:
    """Return an error that locates the damage in a log whose entries do not match its checkpoint's root. The tiles have
    each entry's hash, so if they still lead to the signed root, they show exactly what was there."""
    found: list[bytes] = []
    for place in places(ENTRIES, 0, head.size):
        if (bundle := read(place.path)) is None:
            return _broken(f"these log entries were removed with {place.path}", _span(place.first, place.width))
        found += entries_in(bundle)
    written = _nodes(read, 0, head.size)
    tree = Journal(hashes=SHA256._replace(leaf=Digest))
    tree.extend(written)
    if tree.root() == head.root:
        return _first_difference(written, [SHA256.leaf(entry) for entry in found])
    tree = new_tree()
    tree.extend(found)
    for number, node in enumerate(_nodes(read, 1, head.size)):
        if node != tree.nodes(8, number, number + 1):
            return _broken("one of these log entries was changed, and its tile too", _span(number * WIDTH, WIDTH))
    return _broken("these log entries and their tiles do not lead to the signed root", _span(0, head.size))


def _first_difference(written: list[bytes], found: list[bytes]) -> BrokenLog:
    at = next((at for at, pair in enumerate(zip(written, found, strict=False)) if pair[0] != pair[1]), None)
    if at is None:
        if len(found) == len(written):
            return _broken(
                "the files that store these log entries are split at the wrong positions", _span(0, len(found))
            )
        at = min(len(found), len(written))
        return _broken(
            "this log entry was removed" if len(found) < len(written) else "this log entry was added", f"entry {at}"
        )
    if found[at] not in written[at:]:
        return _broken(
            "this log entry was added" if len(found) > len(written) else "this log entry was edited", f"entry {at}"
        )
    if written[at] in found[at:]:
        return _broken(f"this log entry was moved to index {found.index(written[at], at)}", f"entry {at}")
    return _broken("this log entry was removed", f"entry {at}")


def _nodes(read: ReadFile, level: int, size: int) -> list[bytes]:
    joined = b"".join(read(place.path) or b"" for place in places(level, 0, size))
    return [joined[at : at + DIGEST_BYTES] for at in range(0, len(joined), DIGEST_BYTES)]


def _span(first: int, count: int) -> str:
    return f"entries {first} to {first + count - 1}"


def _broken(message: str, where: str) -> BrokenLog:
    return BrokenLog(message, field=where, fix=_FIX)
