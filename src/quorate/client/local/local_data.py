"""Presents local files as a data set, for a program in WebAssembly that runs on this machine."""

from __future__ import annotations

import asyncio
from bisect import bisect_right
from collections.abc import Sequence
from itertools import accumulate

import msgspec

from quorate.crypto.digests import KEY_BYTES
from quorate.errors import TooLarge, UnreadableFile
from quorate.execute.kind import Guest
from quorate.execute.native.local_files import require_unchanged
from quorate.model.dataset import BLOCK_BYTES, DATA_BYTES_MAX, DataFile, DataSet, chunk_count
from quorate.model.large_files import LocalFile
from quorate.model.units import DIGEST_BYTES, Digest


def with_local_data(guest: Guest, files: Sequence[LocalFile]) -> Guest:
    """Return the guest with one more data set, whose blocks are read from `files`. Nothing is sealed, so its key and
    its digests are zeros. Raises TooLarge."""
    starts = [0, *accumulate(file.size_bytes for file in files)]
    if starts[-1] > DATA_BYTES_MAX:
        raise TooLarge(
            f"the data files have {starts[-1]:,} bytes, which is too large for a data set",
            field="data",
            limit=f"{DATA_BYTES_MAX:,} bytes",
            fix="pass fewer files",
        )
    added = DataSet(
        key=bytes(KEY_BYTES),
        files=tuple(DataFile(file.path, file.size_bytes) for file in files),
        chunks=(Digest(bytes(DIGEST_BYTES)),) * chunk_count(starts[-1]),
    )

    async def read_block(place: int, number: int) -> bytes:
        if guest.blocks and place < len(guest.workspace.data):
            return await guest.blocks(place, number)
        return await asyncio.to_thread(_read_block, files, starts, number)

    workspace = msgspec.structs.replace(guest.workspace, data=(*guest.workspace.data, added))
    return guest._replace(workspace=workspace, blocks=read_block)


def _read_block(files: Sequence[LocalFile], starts: Sequence[int], number: int) -> bytes:
    position = number * BLOCK_BYTES
    end = min(starts[-1], (number + 1) * BLOCK_BYTES)
    parts = []
    while position < end:
        index = bisect_right(starts, position) - 1
        size_bytes = min(end, starts[index + 1]) - position
        try:
            with open(files[index].source, "rb") as stream:
                stream.seek(position - starts[index])
                parts.append(stream.read(size_bytes))
        except OSError as fault:
            said = f"{files[index].source}: {fault.strerror}"
            raise UnreadableFile(said, field="data", fix="make the file readable") from None
        require_unchanged([files[index]])
        position += size_bytes
    return b"".join(parts)
