"""Names a file as its makers publish it. No package index has it, so the user or a peer brings it."""

from __future__ import annotations

from typing import NamedTuple


class OriginalFile(NamedTuple):
    """`origin` tells the user where the file is published."""

    file_name: str
    origin: str
    sha256: bytes
    size_bytes: int
