"""Stores a service's directories as Merkle trees of chunks (`piece` in the code). A chunk is addressed by its digest,
so two versions of a directory share their unchanged chunks.

The first byte of a chunk gives its kind: file data, a list of up to 128 chunks of a file, a directory, or a release (a
deployed version of the code). The size of a file determines the shape of its tree. So equal directories have equal
digests, however they were written.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple, Protocol

from quorate.crypto.digests import blob_digest
from quorate.errors import MalformedBytes, UnknownBlob
from quorate.model.serialization.codec import decode, encode
from quorate.model.services.service_release import FolderItem, FolderListing, Release
from quorate.model.units import AMOUNT_MAX, DIGEST_BYTES, KIB, Digest

DATA_BYTES = 64 * KIB
LIST_PIECES = 128
ITEM_BYTES = 256
"""The overhead that each file or directory adds to the size of a service's state, in addition to its content."""
RELEASE_BRANCHES_MAX = 100_000
"""The limit on the references in a release. Without it, a few small malicious chunks could expand to millions. The
largest release that a client packs has about 25,000."""
DATA = b"D"
LIST = b"L"
FOLDER = b"F"
RELEASE = b"R"
EMPTY_FOLDER_PIECE = FOLDER + encode(FolderListing(()))
EMPTY_FOLDER = blob_digest(EMPTY_FOLDER_PIECE)


class Pieces(Protocol):
    """A store of chunks by their digests. Every store contains the empty directory."""

    def get(self, digest: Digest, /) -> bytes | None:
        """Return the chunk with this digest, or None if it is not stored."""

    def has(self, digest: Digest, /) -> bool:
        """Return whether the chunk with this digest is stored."""

    def put(self, piece: bytes, /) -> Digest:
        """Store a chunk of a web service's files, and return its digest."""


class HeldPieces(dict[Digest, bytes]):
    """A store of chunks in memory."""

    def __init__(self) -> None:
        super().__init__({EMPTY_FOLDER: EMPTY_FOLDER_PIECE})

    def has(self, digest: Digest) -> bool:
        return digest in self

    def put(self, piece: bytes) -> Digest:
        self[digest := blob_digest(piece)] = piece
        return digest


class Branch(NamedTuple):
    """A reference from a parent to a chunk. For a file or part of one, `size_bytes` is its length. For a directory it
    is the total size including overheads, or 0 for the root directory."""

    piece: Digest
    kind: bytes
    size_bytes: int = 0


def read_chunk(pieces: Pieces, digest: Digest, kind: bytes) -> bytes:
    """Return a chunk of a web service's files from the store `pieces`, without its first byte, which gives its kind.
    Raise UnknownBlob if it is missing, or MalformedBytes if that byte is not `kind`.
    """
    piece = pieces.get(digest)
    if piece is None:
        raise UnknownBlob(f"chunk {digest.hex()[:16]} of the service's files is not stored here", field="piece")
    if piece[:1] != kind:
        raise MalformedBytes(
            "a chunk of the service's files is not of the expected kind", field="piece", evidence=digest
        )
    return piece[1:]


def build_file_branch(digest: Digest, size_bytes: int) -> Branch:
    """Return the reference to a file, or part of one, of this size: a data chunk or a list of chunks."""
    return Branch(digest, DATA if size_bytes <= DATA_BYTES else LIST, size_bytes)


def compute_child_bytes(size_bytes: int) -> int:
    """Return how many bytes each child covers in the tree of chunks of a file, or part of one, of `size_bytes`. The
    last child has the remainder.
    """
    span = DATA_BYTES
    while span * LIST_PIECES < size_bytes:
        span *= LIST_PIECES
    return span


def parse_listing(listing: bytes) -> tuple[FolderItem, ...]:
    """Return the entries of an encoded directory. Raise MalformedBytes if it is invalid.

    A name must not be a path: it could lead out of the directory to which a state is written.
    """
    items = decode(listing, FolderListing).items
    if any("/" in item.name or "\0" in item.name or item.name in (".", "..") for item in items):
        raise MalformedBytes("a directory of the service contains an invalid file name", field="piece")
    return items


def read_listing(pieces: Pieces, folder: Digest) -> tuple[FolderItem, ...]:
    """Return the entries of the directory with the digest `folder`. Raise UnknownBlob or MalformedBytes."""
    return parse_listing(read_chunk(pieces, folder, FOLDER))


def read_release(pieces: Pieces, release: Digest) -> Release:
    """Return the release, a deployed version of a web service's code, with this digest from the chunk store `pieces`.
    Raise UnknownBlob if it is missing, or MalformedBytes.
    """
    return decode(read_chunk(pieces, release, RELEASE), Release)


def list_children(pieces: Pieces, branch: Branch) -> list[Branch]:
    """Return the references to the chunks directly below `branch` in the Merkle tree of a web service's files, from the
    store `pieces`. A data chunk has none, and is not read.

    Raise UnknownBlob if the chunk is missing, or MalformedBytes if it does not match the kind or size in `branch`.
    """
    if branch.kind == RELEASE:
        return [Branch(read_release(pieces, branch.piece).files, FOLDER)]
    if branch.kind == FOLDER:
        items = read_listing(pieces, branch.piece)
        if branch.size_bytes not in (0, ITEM_BYTES + _sum_sizes(items)):  # members bill for storage by these sizes
            raise MalformedBytes(
                "the service's stored files are damaged: the entries of a directory do not add up to its recorded size",
                field="piece",
                evidence=branch.piece,
            )
        return [build_item_branch(item) for item in items]
    if branch.kind == DATA:
        return []
    listed = read_chunk(pieces, branch.piece, LIST)
    span = compute_child_bytes(branch.size_bytes)
    starts = range(0, branch.size_bytes, span)
    if len(listed) != DIGEST_BYTES * len(starts):
        raise MalformedBytes(
            "the service's stored files are damaged: a list of chunks does not match the recorded size of its file",
            field="piece",
            evidence=branch.piece,
        )
    digests = (Digest(listed[offset : offset + DIGEST_BYTES]) for offset in range(0, len(listed), DIGEST_BYTES))
    return [
        build_file_branch(digest, min(span, branch.size_bytes - start))
        for digest, start in zip(digests, starts, strict=True)
    ]


def build_item_branch(item: FolderItem) -> Branch:
    """Return the reference to the file or directory of a directory entry."""
    if item.is_folder:
        return Branch(item.piece, FOLDER, ITEM_BYTES + item.size_bytes)
    return build_file_branch(item.piece, item.size_bytes)


def _sum_sizes(items: Iterable[FolderItem]) -> int:
    """Return the bytes that these entries count towards storage: their sizes plus a fixed overhead for each."""
    return sum(ITEM_BYTES + item.size_bytes for item in items)


def walk_chunks(
    pieces: Pieces, roots: Iterable[Branch], enters: Callable[[Digest], bool], limit: int = AMOUNT_MAX
) -> Iterator[Digest]:
    """Yield the digests of the chunks at or below `roots`, once for each distinct reference. `pieces` is the chunk
    store.

    Descend into a chunk only if `enters` returns true for it. Raise MalformedBytes after `limit` references.
    """
    pending = list(roots)
    seen = set[Branch]()
    while pending:
        if len(pending) > limit:
            raise MalformedBytes("this release of the service has too many files and chunks", field="release")
        limit -= 1
        if (branch := pending.pop()) not in seen:
            seen.add(branch)
            yield branch.piece
            if branch.kind != DATA and enters(branch.piece):
                pending += list_children(pieces, branch)


def find_missing_chunks(pieces: Pieces, roots: Iterable[Branch], limit: int = AMOUNT_MAX) -> Iterator[Digest]:
    """Yield the digests at or below `roots` that are missing from the store. Once they are stored, more may be found
    below them.

    Raise MalformedBytes after `limit` references.
    """
    return (digest for digest in walk_chunks(pieces, roots, pieces.has, limit) if not pieces.has(digest))


def read_file(pieces: Pieces, file: Branch, start: int = 0, end: int | None = None) -> Iterator[bytes]:
    """Yield the bytes of a file from offset `start` up to, but excluding, `end`, chunk by chunk."""
    end = file.size_bytes if end is None else end
    if file.kind == DATA:
        data = read_chunk(pieces, file.piece, DATA)
        if len(data) != file.size_bytes:
            raise MalformedBytes(
                "the service's stored files are damaged: a data chunk does not match the recorded size of its file",
                field="piece",
                evidence=file.piece,
            )
        yield data[max(0, start) : end]
        return
    offset = 0
    for child in list_children(pieces, file):
        if offset < end and start < offset + child.size_bytes:
            yield from read_file(pieces, child, start - offset, end - offset)
        offset += child.size_bytes


def walk_files(pieces: Pieces, folder: Digest, above: str = "") -> Iterator[tuple[str, Branch]]:
    """Yield the path and the reference of every file below `folder`. `above` is the prefix of each path."""
    for item in read_listing(pieces, folder):
        if item.is_folder:
            yield from walk_files(pieces, item.piece, f"{above}{item.name}/")
        else:
            yield above + item.name, build_item_branch(item)


def put_file(pieces: Pieces, data: bytes | memoryview) -> Digest:
    """Store the content of a file as chunks, and return the digest of its root."""
    if len(data) <= DATA_BYTES:
        return pieces.put(DATA + data)
    span = compute_child_bytes(len(data))
    view = memoryview(data)
    return pieces.put(
        LIST + b"".join(put_file(pieces, view[offset : offset + span]) for offset in range(0, len(data), span))
    )


def put_listing(pieces: Pieces, items: Sequence[FolderItem]) -> tuple[Digest, int]:
    """Store a directory with these entries, and return its digest and its size in bytes."""
    listing = FolderListing(tuple(sorted(items, key=lambda item: item.name)))
    return pieces.put(FOLDER + encode(listing)), _sum_sizes(items)


def put_folder(pieces: Pieces, files: Mapping[str, bytes]) -> tuple[Digest, int]:
    """Store a directory tree, and return its digest and its size in bytes.

    `files` maps paths to contents. A path that ends with / is a directory.
    """
    items = []
    folders = dict[str, dict[str, bytes]]()
    for path, data in files.items():
        name, slash, rest = path.partition("/")
        if slash:
            folders.setdefault(name, {}).update({rest: data} if rest else {})
        else:
            items.append(FolderItem(name=name, is_folder=False, size_bytes=len(data), piece=put_file(pieces, data)))
    for name, inner in folders.items():
        digest, size_bytes = put_folder(pieces, inner)
        items.append(FolderItem(name=name, is_folder=True, size_bytes=size_bytes, piece=digest))
    return put_listing(pieces, items)


def put_release(pieces: Pieces, release: Release) -> Digest:
    """Store a release, a deployed version of a web service's code, as a chunk, and return its digest."""
    return pieces.put(RELEASE + encode(release))
