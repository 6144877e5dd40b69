"""Compiles the starter of an edition once for each store.

The root's Python compiles it in a pinned jail that sees nothing of any job, so every provider gets the same bytes. A
job gets those bytes whether they were compiled for it or long before, so its addresses are the same in both cases.
"""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import os
from pathlib import Path

import msgspec

from quorate.errors import WorldError
from quorate.execute.determinism.pinning import pinned
from quorate.execute.native.command import LINKS, PYTHON
from quorate.execute.native.editions import Edition
from quorate.execute.native.store import NativeStore
from quorate.execute.native.wheel_trees import LIMITS, TREE
from quorate.execute.sandbox.command import JailCommand, JailMount
from quorate.execute.sandbox.supervisors import JailSupervisors
from quorate.model.trap import RunStatus
from quorate.model.units import DIGEST_BYTES, MIB


class StarterImages:
    """Each image is stored beside the tree of the root, after its SHA-256. A process reads it only once."""

    def __init__(self, store: NativeStore, supervisors: JailSupervisors) -> None:
        self._store = store
        self._supervisors = supervisors
        self._images: dict[Edition, bytes] = {}
        self._loading = asyncio.Lock()

    async def load(self, edition: Edition) -> bytes:
        """Return the image. The caller holds the root. Raises a WorldError or OSError if this machine fails."""
        async with self._loading:
            if edition not in self._images:
                path = self._store.root / f"starter-{edition.entry().split()[-1]}"
                self._images[edition] = _read_checked(path) or await self._compile(edition, path)
        return self._images[edition]

    async def _compile(self, edition: Edition, path: Path) -> bytes:
        starter = edition.load_starter()
        core, modules, _ = starter.sources
        root = self._store.root.name
        command = JailCommand(
            argv=(PYTHON, "-sSB", "-c", starter.image_writer),
            limits=msgspec.structs.replace(LIMITS, output_bytes=4 * MIB),
            stdin="\0".join((core, *(word for pair in modules.items() for word in pair))).encode(),
            mounts=(JailMount(f"{root}/{TREE}", "/usr"),),
            links=LINKS,
        )
        with self._store.cache.guard(root):
            ended = await self._supervisors.run(self._store.folder, pinned(command, b"", edition.number))
        if ended.status is not RunStatus.SUCCESS:
            said = ended.log.decode(errors="replace").strip().rpartition("\n")[2][:200] or ended.status
            raise WorldError(
                f"the code that starts native scripts could not be compiled ({said})", fix="quorate runtime add native"
            )
        _write_checked(path, ended.output)
        return ended.output


def _read_checked(path: Path) -> bytes:
    """Return nothing if the file is missing or damaged."""
    try:
        content = path.read_bytes()
    except OSError:
        return b""
    image = content[DIGEST_BYTES:]
    return image if hashlib.sha256(image).digest() == content[:DIGEST_BYTES] else b""


def _write_checked(path: Path, image: bytes) -> None:
    """Other processes may read or write it at this moment. On a full disk, the next process compiles it again."""
    draft = path.with_name(f"{path.name}.{os.urandom(8).hex()}")
    with contextlib.suppress(OSError):
        try:
            draft.write_bytes(hashlib.sha256(image).digest() + image)
            draft.replace(path)
        finally:
            draft.unlink(missing_ok=True)
