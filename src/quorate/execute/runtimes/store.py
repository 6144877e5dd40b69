"""The folder of installed runtimes. All providers of a user share it, so each runtime is compiled once.

Each runtime has a store of sealed artefacts: machine code, library, fonts, image, and last a mark that its self-test
passed. An artefact is named after all that it depends on, so two versions of Quorate can share the folder.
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
"""The content of a mark."""


class ArtefactName(NamedTuple):
    digest: Digest
    kind: str


def parts_of(runtime: Runtime) -> dict[str, ArtefactName]:
    """The artefacts that a worker needs."""
    parts = {CODE: ArtefactName(runtime.module, f"{artefact_kind()} mapped")}
    for name, digest in ((LIBRARY, runtime.library), (FONTS, runtime.library), (IMAGE, runtime.image)):
        if digest is not None:
            parts[name] = ArtefactName(digest, f"{artefact_kind()} {name}")
    return parts


def mark_of(runtime: Runtime) -> ArtefactName:
    return ArtefactName(runtime.image or runtime.module, f"{artefact_kind()} tested")


def opened(store: ArtefactStore, parts: dict[str, ArtefactName]) -> PreparedFiles | None:
    """Checks and opens all `parts`. A damaged one is removed, so that its runtime no longer counts as installed."""
    found = {name: store.open(*part) for name, part in parts.items()}
    files = PreparedFiles({name: descriptor for name, descriptor in found.items() if descriptor is not None})
    return None if None in found.values() else files


class RuntimeStore:
    """Without `folder`, it is the one that QUORATE_RUNTIMES names, or else one in the user's cache."""

    def __init__(self, folder: Path | None = None) -> None:
        self.folder = folder or find_runtimes_folder()
        self.packages_folder = self.folder / PACKAGES_NAME
        self._complete_at: dict[Digest, int] = {}
        """For each runtime that was found complete, when its folder had last changed."""
        self.recompilation_ended: set[str] = set()
        """The runtimes that the provider of this process is no longer going to recompile by itself."""

    def store(self, name: str) -> ArtefactStore | None:
        """The artefacts of a runtime. None if nobody has begun to install it, or if others could change them."""
        try:
            key = (self.folder / name / KEY_FILE).read_bytes()
            return ArtefactStore(self.folder / name / "artefacts", key) if len(key) == KEY_BYTES else None
        except (OSError, WorldError):
            return None

    def has(self, known: PublishedRuntime) -> bool:
        """Whether the runtime is complete and has passed its self-test. It looks only at the names of files."""
        try:
            changed_ns = os.lstat(os.path.join(self.folder, known.name, "artefacts")).st_ctime_ns
        except OSError:
            return False
        if self._complete_at.get(known.program.digest) != changed_ns:  # a node asks this twice for each job
            store, parts = self.store(known.name), (mark_of(known.runtime), *parts_of(known.runtime).values())
            if store is None or not all(store.has(*part) for part in parts):
                return False
            self._complete_at[known.program.digest] = changed_ns
        return True

    def is_for_another_build(self, known: PublishedRuntime) -> bool:
        """Whether the operator has added the runtime, but only for another wasmtime or another release."""
        store = self.store(known.name)
        if store is None or store.has(*mark_of(known.runtime)):
            return False
        with contextlib.suppress(OSError):  # The name of another build's mark is unknown, but no part is so small.
            return any(path.stat().st_size == len(PASSED) + MAC_BYTES for path in store.folder.glob("*.artefact"))
        return False

    def diagnose(self, known: PublishedRuntime) -> str:
        """Return why the runtime `known` cannot be used although it was added. Return an empty text if it can be used,
        if its installation has never finished, or if the provider has yet to finish recompiling it."""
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
        """The words for an offer of a provider whose guests may have this much memory."""
        editions = (one for known in published() for one in known.variants)
        fitting = (known for known in editions if known.runtime.memory_bytes_min <= memory_bytes)
        return tuple(known.capability for known in fitting if self.has(known))

    def files(self, digest: Digest) -> PreparedFiles | None:
        """What a pool asks for: the verified files of the runtime with this digest."""
        known = runtime_of(digest)
        store = self.store(known.name) if known is not None and self.has(known) else None
        return opened(store, parts_of(known.runtime)) if known and store else None
