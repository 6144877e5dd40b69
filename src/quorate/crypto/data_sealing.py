"""Encrypts and decrypts the blocks of a data set, and computes its address and its public digest.

A block is encrypted with AES-256-GCM, with its number as the nonce and the set's size as associated data, so it
decrypts only at its own position. **A key must never encrypt two different contents.** `client/data/data_files.py` and
`derive_result_key` ensure this.
"""

from __future__ import annotations

from collections.abc import Iterator

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from quorate.crypto.digests import KEY_BYTES, digest, keyed, value_digest
from quorate.errors import BadSeal
from quorate.model.job_parts.dataset import BLOCK_BYTES, CHUNK_BLOCKS, SEALED_BLOCK_BYTES, ChunkList, DataSet, DataUse
from quorate.model.runs.large_files import LargeFiles
from quorate.model.units import Digest

_NONCE_BYTES = 12


def chunk_list(data: DataSet) -> ChunkList:
    """Return the description of a data set without its key, which a node may see."""
    return ChunkList(key_commitment=keyed(data.key, "data key"), size_bytes=data.size_bytes, chunks=data.chunks)


def public_digest(address: Digest) -> Digest:
    """Return the digest by which jobs and disks name a data set. Its `address` is the digest of its `ChunkList`."""
    return digest("data set", address)


def use_of(chunks: ChunkList) -> DataUse:
    return DataUse(digest=public_digest(value_digest(chunks)), size_bytes=chunks.size_bytes)


def uses_of(data: tuple[DataSet, ...]) -> tuple[DataUse, ...]:
    """Return the public digests and sizes that a job lists for these data sets."""
    return tuple(use_of(chunk_list(one)) for one in data)


def derive_result_key(out_key: bytes | None, listed: LargeFiles) -> bytes:
    """Return the key of a result's large files. `out_key` is the job's output key, or None for a public job.

    `listed` has the digest of each file, so different contents always get different keys.
    """
    return keyed(out_key or bytes(KEY_BYTES), "large result key", value_digest(listed))


class DataCipher:
    """Encrypts and decrypts one data set of `size_bytes`. A chunk is `CHUNK_BLOCKS` consecutive blocks."""

    def __init__(self, key: bytes, size_bytes: int) -> None:
        self._cipher = AESGCM(key)
        self._associated = digest("data block", size_bytes.to_bytes(8))

    def seal_chunk(self, number: int, plaintext: bytes) -> bytes:
        view = memoryview(plaintext)
        return b"".join(
            self._cipher.encrypt(block.to_bytes(_NONCE_BYTES), view[at : at + BLOCK_BYTES], self._associated)
            for block, at in enumerate(range(0, len(view), BLOCK_BYTES), number * CHUNK_BLOCKS)
        )

    def open_block(self, number: int, sealed: bytes | memoryview) -> bytes:
        """Decrypt block `number`. Raises BadSeal if it is truncated, altered, or from another position."""
        try:
            return self._cipher.decrypt(number.to_bytes(_NONCE_BYTES), sealed, self._associated)
        except InvalidTag:
            raise BadSeal(f"chunk {number // CHUNK_BLOCKS} of the data set cannot be decrypted", field="data") from None

    def check_chunk(self, number: int, sealed: bytes) -> None:
        """Raise BadSeal unless all blocks of the chunk can be decrypted."""
        for _ in self.blocks_of(number, sealed):
            pass

    def blocks_of(self, number: int, sealed: bytes) -> Iterator[bytes]:
        view = memoryview(sealed)
        for block, at in enumerate(range(0, len(view), SEALED_BLOCK_BYTES), number * CHUNK_BLOCKS):
            yield self.open_block(block, view[at : at + SEALED_BLOCK_BYTES])
