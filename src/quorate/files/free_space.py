"""Measures the free space for files whose directory may not exist yet."""

from __future__ import annotations

import os
import shutil
from pathlib import Path


def find_nearest_folder(destination: Path | None) -> Path:
    """Return the destination, or its nearest ancestor that is a directory. None means the current directory."""
    whole = Path(os.path.abspath(destination or "."))
    return next(folder for folder in (whole, *whole.parents) if os.path.isdir(folder))


def measure_free_bytes(destination: Path | None) -> int:
    """Return how many bytes this user can still write to the disk that would hold `destination`."""
    return shutil.disk_usage(find_nearest_folder(destination)).free
