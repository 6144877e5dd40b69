"""The files of a log in the format tlog-tiles of C2SP: their paths, and the bytes of a bundle of entries.

A tile of level L holds up to 256 nodes of level 8 L of the tree. A bundle holds the 256 entries under one tile of
level 0. The last tile of a level is partial, and its width is part of its path. So the bytes under a path never change.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from quorate.crypto.merkle import SHA256
from quorate.errors import BrokenLog, InvalidField
from quorate.ledger.storage.event_log import Journal

CHECKPOINT = "checkpoint"
WIDTH = 256  # the entries or nodes in a full tile
HEIGHT = 8  # the tree levels from one tile level to the next
ENTRIES = -1
"""The pseudo-level of the bundles of entries."""
_PATH = re.compile(r"tile/(entries|[0-7])/((?:x[0-9]{3}/){0,5}[0-9]{3})(?:\.p/([0-9]{1,3}))?")


class TilePlace(NamedTuple):
    level: int
    number: int
    width: int

    @property
    def first(self) -> int:
        """The index of the tile's first entry or node."""
        return self.number * WIDTH

    @property
    def full_path(self) -> str:
        groups = f"{self.number:,}".split(",")
        digits = "/".join([*(f"x{group:0>3}" for group in groups[:-1]), f"{groups[-1]:0>3}"])
        return f"tile/{'entries' if self.level == ENTRIES else self.level}/{digits}"

    @property
    def path(self) -> str:
        return self.full_path if self.width == WIDTH else f"{self.full_path}.p/{self.width}"


def new_tree() -> Journal:
    """Return an empty Merkle tree with the log's hash function, which a reader fills to compare roots."""
    return Journal(hashes=SHA256)


def place_of(path: str) -> TilePlace:
    if found := _PATH.fullmatch(path):
        level = ENTRIES if found[1] == "entries" else int(found[1])
        place = TilePlace(level, int(re.sub("[x/]", "", found[2])), int(found[3] or WIDTH))
        if 0 < place.width <= WIDTH and place.path == path:
            return place
    raise InvalidField(
        "the path does not name a tile of the log (a file with a block of the audit log's entries or hashes)",
        field="path",
        fix="write it like tile/0/000 or tile/entries/001.p/7",
    )


def count_at(level: int, size: int) -> int:
    """Return how many entries or nodes the tiles of `level` hold in a log of `size` entries."""
    return size >> (HEIGHT * max(level, 0))


def places(level: int, old_size: int, size: int) -> Iterator[TilePlace]:
    """Yield the tiles of one level that are new when a log grows from `old_size` to `size` entries."""
    old, count = count_at(level, old_size), count_at(level, size)
    if count > old:
        for number in range(old // WIDTH, (count - 1) // WIDTH + 1):
            yield TilePlace(level, number, min(WIDTH, count - number * WIDTH))


def hash_places(old_size: int, size: int) -> Iterator[TilePlace]:
    """Like `places`, for all levels of hashes."""
    for level in range((size.bit_length() + HEIGHT - 1) // HEIGHT):
        yield from places(level, old_size, size)


def tile_of(tree: Journal, place: TilePlace) -> bytes:
    return tree.nodes(place.level * HEIGHT, place.first, place.first + place.width)


def bundle_of(entries: Iterable[bytes]) -> bytes:
    return b"".join(len(entry).to_bytes(2, "big") + entry for entry in entries)


def entries_in(bundle: bytes) -> list[bytes]:
    """Split a bundle into entries, stopping after `WIDTH + 1`. A truncated bundle gives a truncated last entry."""
    entries: list[bytes] = []
    at = 0
    while at < len(bundle) and len(entries) <= WIDTH:
        start, at = at + 2, at + 2 + int.from_bytes(bundle[at : at + 2], "big")
        entries.append(bundle[start:at])
    return entries


def checked_entries(bundle: bytes, place: TilePlace) -> list[bytes]:
    """Return a bundle's entries. Raise BrokenLog unless it consists of exactly `place.width` complete entries."""
    entries = entries_in(bundle)
    if len(entries) != place.width or bundle_of(entries) != bundle:
        raise BrokenLog(f"the file does not contain {place.width} complete log entries", field=place.path)
    return entries
