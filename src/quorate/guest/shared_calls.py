"""Runs the calls of a chunk in one interpreter. Each finds the variables and files that the one before has left."""

from __future__ import annotations

import io
import sys

from .chunks import ENDS, ChunkEnds
from .values import RAISED, unpack

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable


def run(function: Callable[[bytes], tuple[str, bytes]], chunk: bytes) -> tuple[str, bytes]:
    """The name and the content of the file that the chunk leaves."""
    calls, output_bytes, _, _ = unpack(chunk[1:])
    ends = ChunkEnds(output_bytes)
    real = sys.stdout, sys.stderr
    # All calls get the same two, because a logger keeps the stream that it has found.
    streams = [io.TextIOWrapper(io.BytesIO(), "utf-8", stream.errors, write_through=True) for stream in real]
    for call in calls:
        sys.stdout, sys.stderr = streams
        path, content = function(call)
        status, code = ("nonzero_exit", 1) if path == RAISED else ("success", 0)
        if not ends.add(status, code, _taken(streams[0].buffer), _taken(streams[1].buffer), {path: content}):
            break
    sys.stdout, sys.stderr = real
    return ENDS, ends.packed()


def _taken(buffer: io.BytesIO) -> bytes:
    written = buffer.getvalue()
    buffer.seek(0)
    buffer.truncate()
    return written
