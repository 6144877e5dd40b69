"""Keeps the machine code of proof systems in the user's cache, sealed with a key that only this user can read."""

from __future__ import annotations

import contextlib
import os
from pathlib import Path
from typing import Final

from quorate.errors import WorldError
from quorate.execute.wasm.artefacts import KEY_BYTES, ArtefactStore, cache_folder
from quorate.model.units import MIB

STORE_BYTES_MAX: Final = 128 * MIB


def _own_key(path: Path) -> bytes | None:
    """None if somebody else could have written or read it: he could then seal code of his own."""
    if not os.path.lexists(path):
        import tempfile

        with tempfile.NamedTemporaryFile(dir=path.parent) as draft, contextlib.suppress(FileExistsError):
            draft.write(os.urandom(KEY_BYTES))
            draft.flush()
            os.link(draft.name, path)  # of two processes that start together, the first wins
    with open(os.open(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK), "rb") as file:
        found = os.fstat(file.fileno())
        is_own = found.st_uid == os.geteuid() and not found.st_mode & 0o077 and found.st_size == KEY_BYTES
        return file.read() if is_own else None


def user_store() -> ArtefactStore | None:
    """None if the cache cannot be used or trusted. Each process then compiles for itself."""
    folder = cache_folder() / "proofs"
    try:
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        key = _own_key(folder / "artefact.key")
        return None if key is None else ArtefactStore(folder / "artefacts", key, STORE_BYTES_MAX)
    except (OSError, WorldError):
        return None
