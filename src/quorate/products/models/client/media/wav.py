"""Reads an uncompressed WAV without PyAV. Python's `wave` supports neither floats nor files written to a pipe."""

from __future__ import annotations

import os
import re
import struct
from collections.abc import Iterator
from typing import IO, NamedTuple

import numpy as np
from numpy.typing import NDArray

from quorate.errors import UnreadableFile
from quorate.products.models.client.media import joins, samples, tags

PCM, FLOAT, EXTENSIBLE = 1, 3, 0xFFFE
WIDTHS = {PCM: (1, 2, 3, 4), FLOAT: (4, 8)}  # the supported bytes per sample
CHUNKS_MAX = 1000
PLACEHOLDER_MARGIN = 1 << 17  # a declared size this close to 2 or 4 GiB counts as a placeholder
_CHUNK = struct.Struct("<4sI")
_FORMAT = struct.Struct("<HHIIH10xH")


class Header(NamedTuple):
    encoding: int  # the WAV format tag, such as `FLOAT`
    channels: int
    rate: int
    width: int  # bytes per sample
    size_bytes: int


def header_of(file: IO[bytes], name: str, warnings: list[str]) -> Header | None:
    """Parse the header and seek to the first sample. Return None for another format or a compressed WAV."""
    start = file.read(12)
    if (start[:4], start[8:]) != (b"RIFF", b"WAVE"):
        return None
    described, declared = _format_and_size(file, name)
    encoding, channels, rate, bytes_per_s, frame_bytes, extended = _FORMAT.unpack(described.ljust(_FORMAT.size, b"\0"))
    samples.require_layout(name, rate, channels)
    place = file.tell()
    left = file.seek(0, os.SEEK_END) - place
    size = left if _is_placeholder(declared) else declared
    if size > left:
        if not bytes_per_s:
            raise samples.damaged(name, "it is shorter than its header specifies")
        raise samples.cut_off(name, left / bytes_per_s, size / bytes_per_s)
    joins.require_none_after(file, name, place if _is_placeholder(declared) else place + size)
    is_longer = not _is_metadata(file, place + size, place + left)
    file.seek(place)
    encoding = extended if encoding == EXTENSIBLE else encoding
    if frame_bytes / channels not in WIDTHS.get(encoding, ()) or bytes_per_s != rate * frame_bytes:
        if is_longer:
            fix = "save all of it with ffmpeg -ignore_length 1 -i FILE whole.wav"
            raise UnreadableFile(f"{name} is longer than its header specifies", field="input", fix=fix)
        return None
    if is_longer:
        warnings.append(
            f"{name} continues after the {size / bytes_per_s:.1f} s that its header specifies; the rest is read as "
            "audio"
        )
        size = left
    samples.require_length(name, size / bytes_per_s)
    return Header(encoding, channels, rate, frame_bytes // channels, size - size % frame_bytes)


def _is_placeholder(declared: int) -> bool:
    """Return whether the size is 0 or near the maximum, as written by programs that stream to a pipe."""
    is_largest = any(abs(declared - limit) <= PLACEHOLDER_MARGIN for limit in (1 << 31, 1 << 32))
    return is_largest or not declared


def _is_metadata(file: IO[bytes], place: int, end: int) -> bool:
    """Return whether only chunks and tags follow `place`. An interrupted recorder leaves samples there instead."""
    for _ in range(CHUNKS_MAX):
        file.seek(place)
        place += file.read(1) == b"\0"  # not every writer pads a chunk of odd size
        place = file.seek(tags.after_id3(file, place))
        if end - place <= tags.TRAILER_BYTES_MAX:
            return True
        kind, size = _CHUNK.unpack(file.read(_CHUNK.size))
        place += _CHUNK.size + size
        if kind == b"data" or place > end or not re.fullmatch(rb"[\w ]{4}", kind):
            break
    return False


def _format_and_size(file: IO[bytes], name: str) -> tuple[bytes, int]:
    described = b""
    for _ in range(CHUNKS_MAX):
        if len(head := file.read(_CHUNK.size)) < _CHUNK.size:
            break
        kind, size = _CHUNK.unpack(head)
        if kind == b"data":
            return described, size
        end = file.tell() + size + size % 2
        if kind == b"fmt ":
            described = file.read(min(size, _FORMAT.size))
        file.seek(end)
    raise samples.damaged(name, "it ends before its samples")


def blocks_of(file: IO[bytes], header: Header) -> Iterator[samples.Block]:
    step = samples.BLOCK_FRAMES * header.channels * header.width
    for start in range(0, header.size_bytes, step):
        data = file.read(min(step, header.size_bytes - start))
        yield samples.Block(header.rate, _floats(data, header).reshape(-1, header.channels))


def _floats(data: bytes, header: Header) -> NDArray[np.float32]:
    width = header.width
    if header.encoding == FLOAT:
        with np.errstate(all="ignore"):
            return np.frombuffer(data, f"<f{width}").astype(np.float32)
    if width == 1:
        return np.frombuffer(data, np.uint8).astype(np.float32) / np.float32(128) - np.float32(1)
    if width == 3:
        data, width = np.pad(np.frombuffer(data, np.uint8).reshape(-1, 3), ((0, 0), (1, 0))).tobytes(), 4
    return np.frombuffer(data, f"<i{width}").astype(np.float32) / np.float32(1 << (8 * width - 1))
