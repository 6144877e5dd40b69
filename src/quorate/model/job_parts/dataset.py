"""A data set: files that are sealed once, under a key of their own, and that many jobs read.

The files lie one after the other. These bytes are cut into blocks, and each block is sealed alone, so that a guest can
read anywhere. Sixteen sealed blocks are a chunk, which is stored, sent and checked as a whole.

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
"""The most files in all data sets of a job."""
JOB_SETS_MAX = 8

DataBytes: TypeAlias = Annotated[int, msgspec.Meta(ge=0, le=DATA_BYTES_MAX)]
ChunkDigests: TypeAlias = Annotated[tuple[Hash, ...], msgspec.Meta(max_length=CHUNKS_MAX)]


def block_count(size_bytes: int) -> int:
    return -(-size_bytes // BLOCK_BYTES)


def chunk_count(size_bytes: int) -> int:
    return -(-size_bytes // CHUNK_BYTES)


def stored_bytes(size_bytes: int) -> int:
    """What so many bytes take once they are sealed."""
    return size_bytes + BLOCK_TAG_BYTES * block_count(size_bytes)


def sealed_chunk_bytes(size_bytes: int, number: int) -> int:
    """The size of one chunk of a set. Only the last one is shorter than the others."""
    return stored_bytes(min(CHUNK_BYTES, size_bytes - number * CHUNK_BYTES))


def _require_chunks(size_bytes: int, chunks: ChunkDigests) -> None:
    if len(chunks) != chunk_count(size_bytes):
        raise InvalidField(
            f"the data set has {len(chunks)} chunks, which does not match its size",
            field="chunks",
            limit=f"{chunk_count(size_bytes)} for {size_bytes} bytes",
        )


class DataUse(Part, frozen=True):
    """What a job says in public about one of its data sets. The digest is not enough to fetch the set."""

    digest: Hash
    size_bytes: DataBytes


class ChunkList(Value, frozen=True, tag="chunk_list"):
    """The sealed chunks of a data set by their digests. The digest of this value is the set's address: whoever knows it
    may fetch the chunks."""

    key_commitment: Hash
    size_bytes: DataBytes
    chunks: ChunkDigests

    def __post_init__(self) -> None:
        """There is one chunk for each 4 MiB that are begun."""
        _require_chunks(self.size_bytes, self.chunks)


class DataFile(Part, frozen=True):
    """A file of a data set, under its path in the working folder."""

    path: Annotated[str, msgspec.Meta(max_length=1024)]
    size_bytes: DataBytes


class DataSet(Part, frozen=True):
    """Everything that a member needs to fetch and open a data set."""

    key: Bytes32
    files: Annotated[tuple[DataFile, ...], msgspec.Meta(max_length=DATA_FILES_MAX)]
    chunks: ChunkDigests

    def __post_init__(self) -> None:
        """There is one chunk for each 4 MiB of the files that are begun."""
        _require_chunks(self.size_bytes, self.chunks)

    def __repr__(self) -> str:
        return f"<data set of {self.size_bytes} bytes>"

    @property
    def size_bytes(self) -> int:
        return sum(file.size_bytes for file in self.files)


class DataOrder(Value, frozen=True, tag="data_order"):
    """Asks the requester's node to keep a data set, in the place of the one that had this `label` before. The label
    stands for the user's name of the set, which the node does not learn."""

    label: Hash
    chunks: ChunkList
