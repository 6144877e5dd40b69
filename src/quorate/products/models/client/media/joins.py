"""Detects a second recording that was appended to a file, as by `cat`. Most decoders would silently ignore it."""

from __future__ import annotations

import os
from typing import IO

from quorate.errors import UnreadableFile
from quorate.model.units import MIB

SIGNATURES = (
    *(b"WAVE" + chunk for chunk in (b"fmt ", b"JUNK", b"LIST", b"bext", b"ds64")),
    *(b"ftyp" + brand for brand in (b"M4", b"iso", b"mp4", b"3g", b"qt ", b"dash")),
    *(b"AIFFCOMM", b"AIFCFVER", b"caff\0\x01", b"OggS\0\x02", b"fLaC\0\0\0", b"FLV\x01\x04\0", b"FLV\x01\x05\0"),
    *(b"Xing\0\0\0", b"Info\0\0\0\x0f\0"),  # mp3
    *(b"B\x82\x84webm", b"B\x82\x88matroska"),
    b"riff\x2e\x91\xcf\x11",  # Wave64
    b"\x30\x26\xb2\x75\x8e\x66\xcf\x11",  # WMA
)
"""Byte strings that mark the start of a file. Each has at least 6 bytes, so that samples rarely match by chance."""
OVERLAP_BYTES = max(map(len, SIGNATURES))  # reads overlap, so that no signature is split between two


def require_none_after(file: IO[bytes], name: str, place: int) -> None:
    for start in range(place, file.seek(0, os.SEEK_END), MIB):
        file.seek(start)
        data = file.read(MIB + OVERLAP_BYTES)
        if any(signature in data for signature in SIGNATURES):
            fix = "run each file separately, or join them with ffmpeg -f concat"
            raise UnreadableFile(
                f"{name} contains several concatenated files instead of one audio recording", field="input", fix=fix
            )
