"""The directory of installed runtimes. All providers of a user share it, so each runtime is compiled once.

Each runtime has a store of MAC-protected artefacts: machine code, library, fonts, memory image, and finally a marker
that its self-test passed. An artefact's name covers all of its inputs, so two versions of Quorate can share the store.
"""

from __future__ import annotations

import contextlib
import os
from pathlib import Path
from typing import NamedTuple

from quorate.errors import WorldError
from quorate.execute.runtimes.folder import PACKAGES_NAME, find_runtimes_folder
from quorate.execute.runtimes.published import FONTS, IMAGE, LIBRARY, PublishedRuntime, published, runtime_of
from quorate.execute.wasm.code_cache import KEY_BYTES, ArtefactStore, PreparedFiles
from quorate.execute.wasm.machine_code import CODE, MAC_BYTES
from quorate.execute.wasm.settings import artefact_kind
from quorate.model.locks.runtime import Runtime
from quorate.model.units import Digest

KEY_FILE = "artefact.key"
PASSED = b"passed"
"""The content of the self-test marker, whose name `mark_of` returns."""


class ArtefactName(NamedTuple):
    digest: Digest
    kind: str


def parts_of(runtime: Runtime) -> dict[str, ArtefactName]:
    """Return the names of the artefacts that a worker needs."""
    parts = {CODE: ArtefactName(runtime.module, f"{artefact_kind()} mapped")}
    for name, digest in ((LIBRARY, runtime.library), (FONTS, runtime.library), (IMAGE, runtime.image)):
        if digest is not None:
            parts[name] = ArtefactName(digest, f"{artefact_kind()} {name}")
    return parts


def mark_of(runtime: Runtime) -> ArtefactName:
    return ArtefactName(runtime.image or runtime.module, f"{artefact_kind()} tested")


def opened(store: ArtefactStore, parts: dict[str, ArtefactName]) -> PreparedFiles | None:
    """Verify and open all `parts`, or return None. A damaged part is removed, which uninstalls its runtime."""
    found = {name: store.open(*part) for name, part in parts.items()}
    files = PreparedFiles({name: descriptor for name, descriptor in found.items() if descriptor is not None})
    return None if None in found.values() else files


class RuntimeStore:
    """The installed runtimes in `folder`, which defaults to QUORATE_RUNTIMES or else to the user's cache."""

    def __init__(self, folder: Path | None = None) -> None:
        self.folder = folder or find_runtimes_folder()
        self.packages_folder = self.folder / PACKAGES_NAME
        self._complete_at: dict[Digest, int] = {}
        """For each runtime that was found complete, the ctime of its directory at that moment."""
        self.recompilation_ended: set[str] = set()
        """The runtimes that this process's provider has stopped trying to recompile automatically."""

    def store(self, name: str) -> ArtefactStore | None:
        """Return a runtime's artefact store, or None if it does not exist or other users could write to it."""
        try:
            key = (self.folder / name / KEY_FILE).read_bytes()
            return ArtefactStore(self.folder / name / "artefacts", key) if len(key) == KEY_BYTES else None
        except (OSError, WorldError):
            return None

    def has(self, known: PublishedRuntime) -> bool:
        """Return whether the runtime is complete and has passed its self-test. Only file names are checked."""
        try:
            changed_ns = os.lstat(os.path.join(self.folder, known.name, "artefacts")).st_ctime_ns
        except OSError:
            return False
        if self._complete_at.get(known.program.digest) != changed_ns:  # cached: called twice for each job
            store, parts = self.store(known.name), (mark_of(known.runtime), *parts_of(known.runtime).values())
            if store is None or not all(store.has(*part) for part in parts):
                return False
            self._complete_at[known.program.digest] = changed_ns
        return True

    def is_for_another_build(self, known: PublishedRuntime) -> bool:
        """Return whether the runtime was installed, but only for another wasmtime or another release."""
        store = self.store(known.name)
        if store is None or store.has(*mark_of(known.runtime)):
            return False
        with contextlib.suppress(OSError):  # Another build's marker has an unknown name, so find it by its size.
            return any(path.stat().st_size == len(PASSED) + MAC_BYTES for path in store.folder.glob("*.artefact"))
        return False

    def diagnose(self, known: PublishedRuntime) -> str:
        """Return why an installed runtime cannot be used. Return "" if it is usable, if its installation never
        finished, or if the provider is still going to recompile it."""
        if self.has(known) or not os.path.exists(self.folder / known.name / KEY_FILE):
            return ""
        store = self.store(known.name)
        if store is None:
            directory = self.folder / known.name
            return f"{directory} is unreadable, or others can write to it; fix: correct its owner and permissions"
        if store.has(*mark_of(known.runtime)):
            return "some of its files are missing or damaged"
        if known.name in self.recompilation_ended and self.is_for_another_build(known):
            return "it was compiled for another release, and the provider could not recompile it"
        return ""

    def capabilities(self, memory_bytes: int) -> tuple[str, ...]:
        """Return the runtimes to list in the offer of a provider whose guests may use this much memory."""
        editions = (one for known in published() for one in known.variants)
        fitting = (known for known in editions if known.runtime.memory_bytes_min <= memory_bytes)
        return tuple(known.capability for known in fitting if self.has(known))

    def files(self, digest: Digest) -> PreparedFiles | None:
        """Return the verified files of the runtime with this digest. This is a pool's `installed` callback."""
        known = runtime_of(digest)
        store = self.store(known.name) if known is not None and self.has(known) else None
        return opened(store, parts_of(known.runtime)) if known and store else None
