"""Stores the answers of solvers and indexes in the user's cache."""

from __future__ import annotations

import os
import tempfile
from contextlib import suppress
from pathlib import Path

import msgspec


def store_json(path: Path, value: object) -> None:
    """Replace the file in one step. A failure is ignored, because without a cache each run merely asks again."""
    with suppress(OSError):
        path.parent.mkdir(parents=True, exist_ok=True)
        with tempfile.NamedTemporaryFile(dir=path.parent, delete=False) as file:
            file.write(msgspec.json.encode(value))
        os.replace(file.name, path)
