"""The host's codec for chunks (batches of calls; see `guest/chunks.py`). It must never change: providers vote on it."""

from __future__ import annotations

from typing import NamedTuple

from quorate.execute.engine import RunEnd

COPIES, ENDS = b"C", "ends.value"  # the first byte of a chunk's input, and the file with the results of its calls
CALLS_MAX = 1 << 16
HEAD_BYTES = 5  # a value begins with a letter for its type, and four bytes for its length


class CallChunk(NamedTuple):
    """The inputs of a chunk's calls, and the limits for each call. A limit of 0 leaves only the whole run's limit."""

    calls: list[bytes]
    output_bytes: int
    fuel: int


def chunk_in(stdin: bytes) -> CallChunk | None:
    """Parse a chunk, or return None for any other input. The chunk's time limit is ignored, because fuel already ends a
    call, and a sleep takes no real time."""
    start = COPIES + _head(b"t", 4) + b"l"
    offset = len(start) + 4
    count = int.from_bytes(stdin[len(start) : offset])
    if not stdin.startswith(start) or not 0 < count <= CALLS_MAX:
        return None
    fields = []
    for letter in [b"b"] * count + [b"i"] * 3:
        end = offset + HEAD_BYTES + int.from_bytes(stdin[offset + 1 : offset + HEAD_BYTES])
        if stdin[offset : offset + 1] != letter:
            return None
        fields.append(stdin[offset + HEAD_BYTES : end])
        offset = end
    limits = [int.from_bytes(field, signed=True) for field in fields[count:]]
    if offset != len(stdin) or not all(0 <= limit < 1 << 64 for limit in limits):
        return None
    return CallChunk(fields[:count], limits[0], limits[1])


def packed_end(end: RunEnd) -> bytes:
    code = end.exit_code.to_bytes(end.exit_code.bit_length() // 8 + 1)
    parts = [_head(b"t", 5), _field(b"s", end.status.encode()), _field(b"i", code)]
    parts += [_field(b"b", end.output), _field(b"b", end.log), _head(b"d", 2 * len(end.files))]
    for file in end.files:
        parts += [_field(b"s", file.path.encode()), _field(b"b", file.content)]
    return b"".join(parts)


def packed_list(items: list[bytes]) -> bytes:
    return b"".join([_head(b"l", len(items)), *items])


def _head(letter: bytes, count: int) -> bytes:
    return letter + count.to_bytes(4)


def _field(letter: bytes, data: bytes) -> bytes:
    return _head(letter, len(data)) + data
