"""Copies a store while its node writes to it (docs/adr/0073)."""

from __future__ import annotations

import contextlib
import os
import sqlite3
from pathlib import Path

from quorate.files.private import create_private_file, sync_folder


def copy_database(source: Path, target: Path) -> None:
    """Writes the state after one save into a file of mode 0600. Writers do not wait for it. `target` never has a part
    of a copy. Raises OSError or sqlite3.Error."""
    beside = target.with_name(target.name + ".new")
    beside.unlink(missing_ok=True)
    os.close(create_private_file(beside))
    try:
        with (
            contextlib.closing(sqlite3.connect(f"{source.absolute().as_uri()}?mode=rw", uri=True)) as read,
            contextlib.closing(sqlite3.connect(beside)) as written,
        ):
            read.backup(written)  # in one step, which is one read transaction
        beside.replace(target)
        sync_folder(target.parent)
    finally:
        beside.unlink(missing_ok=True)
