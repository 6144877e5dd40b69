"""A data set: files that are sealed once, under their own key, and that many jobs read.

The files are concatenated and cut into blocks. Each block is sealed separately, so that a guest can read at any offset.
Sixteen sealed blocks form a chunk, which is stored, sent and checked as a whole.

    DataUse     digest and size                      in the signed job: everybody may see it
    ChunkList   the digests of the chunks            at the requester's node
    DataSet     the key and the names of the files   inside the sealed input: only members see it
"""

from typing import Annotated, TypeAlias

import msgspec

from quorate.errors import InvalidField
from quorate.model.serialization.codec import Part, Value
from quorate.model.units import KIB, Bytes32, Hash

BLOCK_BYTES = 256 * KIB
BLOCK_TAG_BYTES = 16
SEALED_BLOCK_BYTES = BLOCK_BYTES + BLOCK_TAG_BYTES
CHUNK_BLOCKS = 16
CHUNK_BYTES = CHUNK_BLOCKS * BLOCK_BYTES
SEALED_CHUNK_BYTES = CHUNK_BLOCKS * SEALED_BLOCK_BYTES
CHUNKS_MAX = 16_384
DATA_BYTES_MAX = CHUNKS_MAX * CHUNK_BYTES
"""The largest data set: 64 GiB."""
DATA_FILES_MAX = 20_000
"""The maximum number of files in all data sets of a job together."""
JOB_SETS_MAX = 8
HIDDEN_PATH = ""
"""The path of a file that an earlier segment of a chain has replaced or removed. Its bytes stay in the data set."""

DataBytes: TypeAlias = Annotated[int, msgspec.Meta(ge=0, le=DATA_BYTES_MAX)]
ChunkDigests: TypeAlias = Annotated[tuple[Hash, ...], msgspec.Meta(max_length=CHUNKS_MAX)]


def block_count(size_bytes: int) -> int:
    return -(-size_bytes // BLOCK_BYTES)


def chunk_count(size_bytes: int) -> int:
    return -(-size_bytes // CHUNK_BYTES)


def stored_bytes(size_bytes: int) -> int:
    """Return the size that `size_bytes` of data have once they are sealed."""
    return size_bytes + BLOCK_TAG_BYTES * block_count(size_bytes)


def sealed_chunk_bytes(size_bytes: int, number: int) -> int:
    """Return the sealed size of chunk `number` of a data set. Only the last chunk can be shorter than the others."""
    return stored_bytes(min(CHUNK_BYTES, size_bytes - number * CHUNK_BYTES))


def _require_chunks(size_bytes: int, chunks: ChunkDigests) -> None:
    if len(chunks) != chunk_count(size_bytes):
        raise InvalidField(
            f"the data set has {len(chunks)} chunks, which does not match its size",
            field="chunks",
            limit=f"{chunk_count(size_bytes)} for {size_bytes} bytes",
        )


class DataUse(Part, frozen=True):
    """A job's public description of one of its data sets. The digest is not enough to fetch the set."""

    digest: Hash
    size_bytes: DataBytes


class ChunkList(Value, frozen=True, tag="chunk_list"):
    """The digests of a data set's sealed chunks. The digest of this value is the set's address, and anyone who knows it
    may fetch the chunks."""

    key_commitment: Hash
    size_bytes: DataBytes
    chunks: ChunkDigests

    def __post_init__(self) -> None:
        """There is one chunk per 4 MiB, rounded up."""
        _require_chunks(self.size_bytes, self.chunks)


class DataFile(Part, frozen=True):
    """A file of a data set, with its path in the working directory."""

    path: Annotated[str, msgspec.Meta(max_length=1024)]
    size_bytes: DataBytes


class DataSet(Part, frozen=True):
    """Everything that a member needs to fetch and open a data set."""

    key: Bytes32
    files: Annotated[tuple[DataFile, ...], msgspec.Meta(max_length=DATA_FILES_MAX)]
    chunks: ChunkDigests

    def __post_init__(self) -> None:
        """There is one chunk per 4 MiB of the files, rounded up."""
        _require_chunks(self.size_bytes, self.chunks)

    def __repr__(self) -> str:
        return f"<data set of {self.size_bytes} bytes>"

    @property
    def size_bytes(self) -> int:
        return sum(file.size_bytes for file in self.files)

    @property
    def visible_files(self) -> tuple[DataFile, ...]:
        return tuple(file for file in self.files if file.path != HIDDEN_PATH)


class DataOrder(Value, frozen=True, tag="data_order"):
    """Asks the requester's node to store a data set, replacing any earlier set with this `label`. The label is a hash
    that hides the user's name for the set from the node."""

    label: Hash
    chunks: ChunkList
