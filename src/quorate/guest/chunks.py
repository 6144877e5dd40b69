"""A chunk is several calls of a function in one run. Client and guest use this one file.

Standard input is a letter, and then the packed value `(calls, output_bytes, fuel, run_ms)`. Each call is what a run of
its own would get as its input. The limits hold for each call; with 0, only those of the whole run hold.

The file ENDS has a packed list, with `(status, exit code, output, log, {path: content})` for each call. These are what
a run of its own would have left. The list may stop before the last call, if the result has no more room.
"""

from __future__ import annotations

from .values import pack

COPIES, SHARED = b"C", b"S"
"""Each call starts from a copy of one interpreter, or all share it. No packed value begins with these letters."""
ENDS = "ends.value"
LOG_BYTES = 65_536


def pack_chunk(
    calls: list[bytes], *, is_shared: bool = False, output_bytes: int = 0, fuel: int = 0, run_ms: int = 0
) -> bytes:
    return (SHARED if is_shared else COPIES) + pack((list(calls), output_bytes, fuel, run_ms))


class ChunkEnds:
    """Collects the content of ENDS. It has at most `room_bytes`, unless that is 0."""

    def __init__(self, room_bytes: int) -> None:
        self._room_bytes = room_bytes or 1 << 32
        self._ends: list[bytes] = []
        self._size = len(pack([]))

    def add(self, status: str, exit_code: int, output: bytes, log: bytes, files: dict[str, bytes]) -> bool:
        """False if the call has to run again in another chunk. One that would not even fit alone has failed."""
        if len(log) > LOG_BYTES:
            log = log[: LOG_BYTES // 2] + log[-LOG_BYTES // 2 :]
        end = pack((status, exit_code, output, log, files))
        if len(end) + 5 > self._room_bytes:
            end = pack(("output_limit", 0, b"", b"", {}))
        if self._ends and self._size + len(end) > self._room_bytes:
            return False
        self._ends.append(end)
        self._size += len(end)
        return True

    def packed(self) -> bytes:
        return b"".join([b"l", len(self._ends).to_bytes(4), *self._ends])
