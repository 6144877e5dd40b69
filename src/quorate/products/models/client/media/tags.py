"""Skips the metadata tags that programs put before or after audio of any format."""

from __future__ import annotations

import re
from typing import IO

ID3_HEADER_BYTES = 10
TRAILER_BYTES_MAX = 512
"""The tolerated trailing bytes: enough for an ID3v1 tag, or for padding to a whole sector."""


def after_id3(file: IO[bytes], place: int) -> int:
    """Return the offset after the ID3v2 tag at `place`, or `place` itself if no tag is there."""
    file.seek(place)
    head = file.read(ID3_HEADER_BYTES)
    if not re.match(b"ID3[\x02-\x04]\0", head):
        return place
    return place + ID3_HEADER_BYTES + sum(byte << 7 * digit for digit, byte in enumerate(head[:5:-1]))
