"""Stores solver results and index responses in the user's cache."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

import msgspec

from quorate.files.replacement import open_replacement


def store_json(path: Path, value: object) -> None:
    """Write a cache file atomically. Errors are ignored, because a missing cache only repeats some work."""
    with suppress(OSError):
        path.parent.mkdir(parents=True, exist_ok=True)
        with open_replacement(path, mode=0o600, sync=None) as file:
            file.write(msgspec.json.encode(value))
