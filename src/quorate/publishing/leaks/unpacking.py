"""Yields the bytes of a file, and of the compressed or Base64 streams anywhere inside it.

Most formats wrap a few standard streams, so one scan opens zip, `.rds`, Feather, HDF5, PDF and interactive figures.
"""

from __future__ import annotations

import binascii
import bz2
import io
import lzma
import re
import struct
import sys
import zlib
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any, BinaryIO

import lz4.frame  # type: ignore[import-untyped]
from ahocorasick_rs import BytesAhoCorasick

from quorate.files.zip_archives import ZIP_MAGIC
from quorate.model.units import KIB, MIB

if sys.version_info >= (3, 14):
    from compression import zstd
else:
    from backports import zstd

BLOCK_BYTES = MIB
OVERLAP_BYTES = 256
"""Blocks overlap by more than the length of any pattern."""
PIECE_BYTES = 32 * MIB
"""So much of a stream is in memory at once. An inner stream that crosses the end of a piece is cut off there."""
DEPTH_MAX = 4
UNPACKED_BYTES_MIN = 256 * MIB
EXPANSION_MAX = 20
"""A file may unpack to so many times its size, or to UNPACKED_BYTES_MIN if that is more."""
_READ_BYTES = 4 * KIB
_ZIP_HEADER = struct.Struct("<26xHH")
_DECOMPRESSORS: dict[bytes, Callable[[], Any]] = {
    b"\x1f\x8b\x08": partial(zlib.decompressobj, 16 + zlib.MAX_WBITS),
    **dict.fromkeys((b"\x78\x01", b"\x78\x5e", b"\x78\x9c", b"\x78\xda"), zlib.decompressobj),
    ZIP_MAGIC: partial(zlib.decompressobj, -zlib.MAX_WBITS),
    b"BZh": bz2.BZ2Decompressor,
    b"\xfd7zXZ": partial(lzma.LZMADecompressor, memlimit=128 * MIB),
    b"\x28\xb5\x2f\xfd": zstd.ZstdDecompressor,
    b"\x04\x22\x4d\x18": lz4.frame.LZ4FrameDecompressor,
}
_DECOMPRESS_ERRORS = (zlib.error, lzma.LZMAError, zstd.ZstdError, OSError, RuntimeError)
_MAGIC_NUMBERS = BytesAhoCorasick(_DECOMPRESSORS)
_BASE64 = [re.compile(start + rb"([A-Za-z0-9+/]{24,}+)") for start in (b'"', b"base64,")]
_IMAGES = (b"\x89PNG", b"\xff\xd8\xff")


def is_text(block: bytes) -> bool:
    return b"\0" not in block[: 64 * KIB] and not block.startswith(b"%PDF")


class Unpacker:
    """Reads one file. Afterwards, `is_cut` is True if a limit has prevented a part of it from being read."""

    def __init__(self, file: BinaryIO) -> None:
        self._file = file
        self._bytes_left = max(UNPACKED_BYTES_MIN, EXPANSION_MAX * file.seek(0, io.SEEK_END))
        self.is_cut = False

    def read_blocks(self) -> Iterator[bytes]:
        return self._read_blocks(self._file, 0)

    def _read_blocks(self, file: BinaryIO, depth: int) -> Iterator[bytes]:
        if depth > DEPTH_MAX:
            self.is_cut = True
            return
        for offset in range(0, file.seek(0, io.SEEK_END), BLOCK_BYTES):
            file.seek(offset)
            block = file.read(BLOCK_BYTES + OVERLAP_BYTES)
            yield block
            if offset == 0 and block.startswith(_IMAGES):  # pixels hold no values
                return
            for piece in self._unpack_block(file, offset, block):
                yield from self._read_blocks(io.BytesIO(piece), depth + 1)

    def _unpack_block(self, file: BinaryIO, offset: int, block: bytes) -> Iterator[bytes]:
        """Yield the content of the streams that begin in the block. A magic number may also be there by chance."""
        if is_text(block):
            yield from _decode_base64(block)
        for _, start, end in _MAGIC_NUMBERS.find_matches_as_indexes(block):
            if start >= BLOCK_BYTES or self._bytes_left <= 0:
                self.is_cut |= self._bytes_left <= 0
                return
            magic = block[start:end]
            position = offset + start
            if magic == ZIP_MAGIC and start + _ZIP_HEADER.size <= len(block):
                position += _ZIP_HEADER.size + sum(_ZIP_HEADER.unpack_from(block, start))
            file.seek(position)
            yield from self._decompress(file, _DECOMPRESSORS[magic]())

    def _decompress(self, file: BinaryIO, decompressor: Any) -> Iterator[bytes]:
        """Yield the stream at the file's position in pieces, up to its end or its first error."""
        piece = io.BytesIO()
        has_more_output = False
        while not decompressor.eof:
            if self._bytes_left <= 0:
                self.is_cut = True
                break
            # zlib hands back the input that it has not used, and the other libraries keep it.
            data = getattr(decompressor, "unconsumed_tail", b"") if has_more_output else file.read(_READ_BYTES)
            if not data and not has_more_output:
                break
            self._bytes_left -= _READ_BYTES  # so that countless false starts also reach the limit
            try:
                written_bytes = piece.write(decompressor.decompress(data, BLOCK_BYTES))
            except _DECOMPRESS_ERRORS:
                break
            self._bytes_left -= written_bytes
            has_more_output = written_bytes == BLOCK_BYTES
            if piece.tell() >= PIECE_BYTES:
                yield piece.getvalue()
                piece = io.BytesIO()
        if piece.tell():
            yield piece.getvalue()


def _decode_base64(text: bytes) -> Iterator[bytes]:
    """Yield what the quoted strings and data URLs in the text encode. JSON may have escaped their slashes."""
    if b"\\" in text:
        text = text.replace(b"\\u002f", b"/").replace(b"\\/", b"/")
    for pattern in _BASE64:
        words = (word[:-1] if len(word) % 4 == 1 else word for word in pattern.findall(text))
        contents = (binascii.a2b_base64(word + b"==") for word in words)
        if decoded := b"\0".join(content for content in contents if not content.startswith(_IMAGES)):
            yield decoded
