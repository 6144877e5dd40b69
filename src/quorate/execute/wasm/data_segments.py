"""Joins the data segments of a module before it is compiled. The initial memory is the same either way.

Without copy-on-write images the engine compiles code for each segment. A Go program has 30,000 of them, which take
seven times as long to compile as all of its functions. Source: WebAssembly core specification 2.0, section 5.5.14.
"""

from __future__ import annotations

from itertools import pairwise
from typing import NamedTuple

from quorate.execute.wasm.sections import DATA, DATA_COUNT, MAGIC, Reader, sections_of
from quorate.model.units import KIB, MIB

SEGMENTS_MIN = 16
"""Fewer segments cost too little to be worth a copy of the module."""
SEGMENTS_MAX = 100_000
"""The engine refuses more segments, and joining must not make such a module valid."""
GAP_BYTES_MAX = 64 * KIB
PADDING_BYTES_MAX = 64 * MIB
"""The limit on the total zero padding between segments. Without it, a module of 500 kB could grow to gigabytes."""
_ACTIVE, _PASSIVE, _I32_CONST, _END = 0x00, 0x01, 0x41, 0x0B


class DataSegment(NamedTuple):
    address: int
    content: bytes | bytearray


def joined(module: bytes) -> bytes:
    """Return the module with its segments joined and its custom sections removed. It is returned unchanged if its code
    can refer to segments, if segments overlap, or if an address is not constant. Raises NotWasm or MalformedModule."""
    where = sections_of(module)
    if DATA not in where or DATA_COUNT in where:
        return module
    segments = sorted(_read_segments(Reader(module, *where[DATA])))
    if not segments or any(one.address + len(one.content) > other.address for one, other in pairwise(segments)):
        return module
    parts: list[bytes | memoryview] = [MAGIC]
    for section, (start, end) in where.items():
        content = _encode_section(_merge_segments(segments)) if section == DATA else memoryview(module)[start:end]
        parts += [bytes([section]), encode_number(len(content)), content]
    return b"".join(parts)


def _read_segments(reader: Reader) -> list[DataSegment]:
    """Parse the active segments, or return an empty list if they should not be joined."""
    count, found = reader.count(), []
    if not SEGMENTS_MIN <= count <= SEGMENTS_MAX:
        return []
    for _ in range(count):
        mode = reader.byte()
        if mode == _PASSIVE:  # unusable, because the module has no data count section
            reader.skip(reader.number())
            continue
        if mode != _ACTIVE or reader.byte() != _I32_CONST:
            return []
        address = reader.wide_number()
        is_negative = reader.data[reader.at - 1] & 0x40
        if is_negative or address >> 31 or reader.byte() != _END:
            return []
        start = reader.skip(reader.number())
        found.append(DataSegment(address, reader.data[start : reader.at]))
    return found if reader.at == reader.end else []


def _merge_segments(segments: list[DataSegment]) -> list[DataSegment]:
    runs: list[DataSegment] = []
    run = bytearray()
    end = 0
    padding_left = PADDING_BYTES_MAX
    for address, content in segments:
        gap = address - end
        if runs and gap <= min(GAP_BYTES_MAX, padding_left):
            run += bytes(gap) + content
            padding_left -= gap
        else:
            run = bytearray(content)
            runs.append(DataSegment(address, run))
        end = address + len(content)
    return runs


def _encode_section(runs: list[DataSegment]) -> bytes:
    parts: list[bytes | bytearray] = [encode_number(len(runs))]
    for address, content in runs:
        parts += [
            bytes([_ACTIVE, _I32_CONST]),
            encode_number(address),
            bytes([_END]),
            encode_number(len(content)),
            content,
        ]
    return b"".join(parts)


def encode_number(value: int) -> bytes:
    """Encode a number below 2^31 as five bytes of LEB128, which decode the same as signed and as unsigned."""
    return bytes([*(value >> shift & 0x7F | 0x80 for shift in (0, 7, 14, 21)), value >> 28])
