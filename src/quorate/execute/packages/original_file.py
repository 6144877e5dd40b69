"""Describes a file as its authors publish it. No package index has it, so the user or a peer must supply it."""

from __future__ import annotations

from typing import NamedTuple


class OriginalFile(NamedTuple):
    """A published file. `origin` names the place where the user can get it."""

    file_name: str
    origin: str
    sha256: bytes
    size_bytes: int
