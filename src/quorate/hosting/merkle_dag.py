"""Folders as trees of pieces. A piece is named by its digest, so two versions of a folder share what is equal.

The first byte of a piece says what it is: data of a file, a list of up to 128 pieces of a file, a folder, or a release.
The size of a file decides the shape of its tree. So equal folders have equal digests, however they were written.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple, Protocol

from quorate.crypto.digests import blob_digest
from quorate.errors import MalformedBytes, UnknownBlob
from quorate.model.codec import decode, encode
from quorate.model.service_release import FolderItem, FolderListing, Release
from quorate.model.units import AMOUNT_MAX, DIGEST_BYTES, KIB, Digest

DATA_BYTES = 64 * KIB
LIST_PIECES = 128
ITEM_BYTES = 256
"""What a file or a folder counts towards the size of a state, beside its content."""
RELEASE_BRANCHES_MAX = 100_000
"""A few small pieces can name millions of branches. The largest release that a client packs has about 25,000."""
DATA, LIST, FOLDER, RELEASE = b"D", b"L", b"F", b"R"
EMPTY_FOLDER_PIECE = FOLDER + encode(FolderListing(()))
EMPTY_FOLDER = blob_digest(EMPTY_FOLDER_PIECE)


class Pieces(Protocol):
    """Pieces by their digests. Every store has the empty folder."""

    def get(self, digest: Digest, /) -> bytes | None: ...

    def has(self, digest: Digest, /) -> bool: ...

    def put(self, piece: bytes, /) -> Digest: ...


class HeldPieces(dict[Digest, bytes]):
    """Pieces in memory."""

    def __init__(self) -> None:
        super().__init__({EMPTY_FOLDER: EMPTY_FOLDER_PIECE})

    def has(self, digest: Digest) -> bool:
        return digest in self

    def put(self, piece: bytes) -> Digest:
        self[digest := blob_digest(piece)] = piece
        return digest


class Branch(NamedTuple):
    """A piece as its parent knows it. `size_bytes` is how much of a file lies under it, or what a folder counts in
    its parent. A folder without a parent has 0."""

    piece: Digest
    kind: bytes
    size_bytes: int = 0


def content_of(pieces: Pieces, digest: Digest, kind: bytes) -> bytes:
    """A piece without its first byte. Raises UnknownBlob, or MalformedBytes if it is of another kind."""
    piece = pieces.get(digest)
    if piece is None:
        raise UnknownBlob(f"piece {digest.hex()[:16]} is not here", field="piece")
    if piece[:1] != kind:
        raise MalformedBytes("of another kind", field="piece", evidence=digest)
    return piece[1:]


def file_branch(digest: Digest, size_bytes: int) -> Branch:
    return Branch(digest, DATA if size_bytes <= DATA_BYTES else LIST, size_bytes)


def span_bytes(size_bytes: int) -> int:
    """How much lies under each child of the list for so many bytes. The last child has the rest."""
    span = DATA_BYTES
    while span * LIST_PIECES < size_bytes:
        span *= LIST_PIECES
    return span


def items_in(listing: bytes) -> tuple[FolderItem, ...]:
    """Raises MalformedBytes. A name that is a path would lead out of the folder to which a state is written."""
    items = decode(listing, FolderListing).items
    if any("/" in item.name or "\0" in item.name or item.name in (".", "..") for item in items):
        raise MalformedBytes("a folder has a name that no file can have", field="piece")
    return items


def listing_of(pieces: Pieces, folder: Digest) -> tuple[FolderItem, ...]:
    return items_in(content_of(pieces, folder, FOLDER))


def release_of(pieces: Pieces, release: Digest) -> Release:
    return decode(content_of(pieces, release, RELEASE), Release)


def children(pieces: Pieces, branch: Branch) -> list[Branch]:
    """Raises UnknownBlob and MalformedBytes. Data has no children, and is not read."""
    if branch.kind == RELEASE:
        return [Branch(release_of(pieces, branch.piece).files, FOLDER)]
    if branch.kind == FOLDER:
        items = listing_of(pieces, branch.piece)
        if branch.size_bytes not in (0, ITEM_BYTES + _size_of(items)):  # members are paid by these sizes
            raise MalformedBytes("does not fit the size of its folder", field="piece", evidence=branch.piece)
        return [item_branch(item) for item in items]
    if branch.kind == DATA:
        return []
    listed, span = content_of(pieces, branch.piece, LIST), span_bytes(branch.size_bytes)
    starts = range(0, branch.size_bytes, span)
    if len(listed) != DIGEST_BYTES * len(starts):
        raise MalformedBytes("does not fit the size of its file", field="piece", evidence=branch.piece)
    digests = (Digest(listed[at : at + DIGEST_BYTES]) for at in range(0, len(listed), DIGEST_BYTES))
    return [file_branch(one, min(span, branch.size_bytes - start)) for one, start in zip(digests, starts, strict=True)]


def item_branch(item: FolderItem) -> Branch:
    if item.is_folder:
        return Branch(item.piece, FOLDER, ITEM_BYTES + item.size_bytes)
    return file_branch(item.piece, item.size_bytes)


def _size_of(items: Iterable[FolderItem]) -> int:
    return sum(ITEM_BYTES + item.size_bytes for item in items)


def reached(
    pieces: Pieces, roots: Iterable[Branch], enters: Callable[[Digest], bool], most: int = AMOUNT_MAX
) -> Iterator[Digest]:
    """Each piece under the roots, once. It looks under a piece only if it `enters` it. Raises MalformedBytes after
    `most` branches."""
    ahead, seen = list(roots), set[Branch]()
    while ahead:
        if len(ahead) > most:
            raise MalformedBytes("has too many files and parts of files", field="release")
        most -= 1
        if (branch := ahead.pop()) not in seen:
            seen.add(branch)
            yield branch.piece
            if branch.kind != DATA and enters(branch.piece):
                ahead += children(pieces, branch)


def lacking(pieces: Pieces, roots: Iterable[Branch], most: int = AMOUNT_MAX) -> Iterator[Digest]:
    """The missing pieces that are known by now. Once they are there, more may be found under them."""
    return (digest for digest in reached(pieces, roots, pieces.has, most) if not pieces.has(digest))


def read_file(pieces: Pieces, file: Branch, start: int = 0, end: int | None = None) -> Iterator[bytes]:
    """The bytes of a file from `start` to before `end`, piece by piece."""
    end = file.size_bytes if end is None else end
    if file.kind == DATA:
        data = content_of(pieces, file.piece, DATA)
        if len(data) != file.size_bytes:
            raise MalformedBytes("does not fit the size of its file", field="piece", evidence=file.piece)
        yield data[max(0, start) : end]
        return
    at = 0
    for child in children(pieces, file):
        if at < end and start < at + child.size_bytes:
            yield from read_file(pieces, child, start - at, end - at)
        at += child.size_bytes


def files_under(pieces: Pieces, folder: Digest, above: str = "") -> Iterator[tuple[str, Branch]]:
    """All files with their paths."""
    for item in listing_of(pieces, folder):
        if item.is_folder:
            yield from files_under(pieces, item.piece, f"{above}{item.name}/")
        else:
            yield above + item.name, item_branch(item)


def put_file(pieces: Pieces, data: bytes | memoryview) -> Digest:
    if len(data) <= DATA_BYTES:
        return pieces.put(DATA + data)
    span, view = span_bytes(len(data)), memoryview(data)
    return pieces.put(LIST + b"".join(put_file(pieces, view[at : at + span]) for at in range(0, len(data), span)))


def put_listing(pieces: Pieces, items: Sequence[FolderItem]) -> tuple[Digest, int]:
    """The digest of a folder, and its size."""
    listing = FolderListing(tuple(sorted(items, key=lambda item: item.name)))
    return pieces.put(FOLDER + encode(listing)), _size_of(items)


def put_folder(pieces: Pieces, files: Mapping[str, bytes]) -> tuple[Digest, int]:
    """The digest and the size of a folder with these files, by their paths. One that ends with / is a folder."""
    items, folders = [], dict[str, dict[str, bytes]]()
    for path, data in files.items():
        name, slash, rest = path.partition("/")
        if slash:
            folders.setdefault(name, {}).update({rest: data} if rest else {})
        else:
            items.append(FolderItem(name, False, len(data), put_file(pieces, data)))
    for name, inner in folders.items():
        digest, size_bytes = put_folder(pieces, inner)
        items.append(FolderItem(name, True, size_bytes, digest))
    return put_listing(pieces, items)


def put_release(pieces: Pieces, release: Release) -> Digest:
    return pieces.put(RELEASE + encode(release))
