"""gzip for the files of sites. Each piece is deflated by itself, so a file of any size needs the memory of one piece,
holds the loop for the time of one piece, and can be cached in pieces."""

from __future__ import annotations

import re
import struct
import zlib
from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing

_HEADER = b"\x1f\x8b\x08\0\0\0\0\0\0\xff"
"""Deflate, with no name and no time."""
_LAST_BLOCK = b"\x03\0"
_WANTED = re.compile(r"gzip(;q=(1(\.0*)?|0\.0*[1-9][0-9]*))?")


def accepts_gzip(accept_encoding: str) -> bool:
    return any(map(_WANTED.fullmatch, accept_encoding.lower().replace(" ", "").split(",")))


def deflated(data: bytes) -> bytes:
    """Blocks that end at a whole byte, so that others can follow."""
    compressor = zlib.compressobj(wbits=-zlib.MAX_WBITS)
    return compressor.compress(data) + compressor.flush(zlib.Z_SYNC_FLUSH)


async def gzipped(
    parts: AsyncGenerator[bytes, None], size_bytes: int, deflate: Callable[[int, bytes], bytes]
) -> AsyncGenerator[bytes, None]:
    """One part for each of `parts`, which have `size_bytes` in all. `deflate` gets a part with its offset."""
    checksum = offset = 0
    async with aclosing(parts):
        async for part in parts:
            blocks = (b"" if offset else _HEADER) + deflate(offset, part)
            checksum = zlib.crc32(part, checksum)
            offset += len(part)
            if offset == size_bytes:
                blocks += _LAST_BLOCK + struct.pack("<II", checksum, size_bytes % 2**32)
            yield blocks
