"""Chooses the source archives that go into a bundle, so that it reruns after their servers have changed or gone.

A source that must not be published stays a hash in the recipe. That never stops the bundle.
"""

from __future__ import annotations

import contextlib
import io
import lzma
import os
import tempfile
from collections.abc import Mapping
from dataclasses import replace
from functools import cached_property
from pathlib import Path
from urllib.parse import urlsplit

import msgspec

from quorate.bundle.format import NativeRuntime
from quorate.bundle.reader import open_bundle
from quorate.environments.projects.public_packages import VARIABLE, is_declared_public, read_public_words
from quorate.environments.projects.uv_settings import is_public_index
from quorate.environments.wheels.source_archives import ARCHIVE_ERRORS, read_archive
from quorate.errors import QuorateError, WorldError
from quorate.execute.native.store import NativeStore
from quorate.execute.waiting import run_blocking
from quorate.files.job_paths import name_of
from quorate.files.user_notes import ImportantNote
from quorate.model.locks.source_lock import SourceArchive
from quorate.model.units import MIB
from quorate.publishing.leaks.search import LeakSearch
from quorate.publishing.licenses import has_free_license
from quorate.publishing.packages import list_by_cause, list_sources
from quorate.publishing.private_data.withholding import has_copy
from quorate.publishing.progress import Progress
from quorate.publishing.recipe_runs import RecipeRun

SOURCES_BYTES_MAX = 64 * MIB
"""The total for one bundle. The smallest sources are taken first."""


async def carry_sources(run: RecipeRun, withheld: Mapping[str, bytes], progress: Progress) -> RecipeRun:
    """Return the run with the sources that may be published, and name the others. `withheld` has the private files."""
    runtime = run.recipe.runtime
    if not (isinstance(runtime, NativeRuntime) and runtime.builds):
        return run
    review = _SourceReview(withheld)
    for source in sorted(list_sources(run.recipe), key=lambda one: one.size_bytes):
        await review.add(source)
    if review.obstacles:
        message = f"the bundle has only the hashes of these sources: {list_by_cause(review.obstacles)}"
        fix = "a rerun depends on their servers, so keep a copy with quorate rerun BUNDLE --save-packages DIR"
        progress("note", ImportantNote(f"{message}; {fix}"))
    builds = tuple(
        msgspec.structs.replace(build, carried=True) if build.source.sha256 in review.carried else build
        for build in runtime.builds
    )
    return replace(run.with_runtime(msgspec.structs.replace(runtime, builds=builds)), sources=review.carried)


def restore_sources(path: Path) -> None:
    """Copy the sources of the bundle at `path`, if it exists, into the cache. They may be the last copies."""
    files = NativeStore().files
    with contextlib.suppress(QuorateError), open_bundle(path) as bundle:
        paths = {build.source.sha256: build.carried_path for build in bundle.recipe.carried_builds}
        for source in list_sources(bundle.recipe):
            if source.sha256.hex() in paths and not files.path(source.sha256).exists():
                run_blocking(files.add_content(source, bundle.read(paths[source.sha256.hex()])))


class _SourceReview:
    """Divides sources into those that are `carried`, by their SHA-256, and those that have `obstacles`."""

    def __init__(self, withheld: Mapping[str, bytes]) -> None:
        self._withheld = withheld
        self._room_bytes = SOURCES_BYTES_MAX
        self.carried: dict[str, bytes] = {}
        self.obstacles: dict[SourceArchive, str] = {}

    async def add(self, source: SourceArchive) -> None:
        if obstacle := await self._try_carrying(source):
            self.obstacles[source] = obstacle

    async def _try_carrying(self, source: SourceArchive) -> str:
        """Add the source to `carried` and return "", or else return the reason why it cannot be included."""
        if source.size_bytes > self._room_bytes:
            return f"a bundle carries at most {SOURCES_BYTES_MAX // MIB} MiB of sources"
        try:
            if await _may_be_private(source):
                return f"the server may be private; if not, add the package to {VARIABLE}"
            path = await NativeStore().files.fetch(source)
        except WorldError as error:
            return error.message
        content = path.read_bytes()
        try:
            members = read_archive(io.BytesIO(content) if source.reference.endswith(".zip") else path)
        except (*ARCHIVE_ERRORS, lzma.LZMAError):
            return "damaged, or too large when unpacked"
        if not has_free_license(source, {name.partition("/")[2]: one for name, one in members.items()}):
            return "no free licence is stated"
        if self._withheld and self._has_withheld_data([content, *members.values()]):
            return "withheld data is repeated there"
        self.carried[source.sha256.hex()] = content
        self._room_bytes -= source.size_bytes
        return ""

    @cached_property
    def _search(self) -> LeakSearch:
        return LeakSearch({name_of(path): content for path, content in self._withheld.items()})

    def _has_withheld_data(self, contents: list[bytes]) -> bool:
        if has_copy(contents, self._withheld.values()):
            return True
        findings = self._search.search([(str(number), one) for number, one in enumerate(contents)], derived=())
        return bool(findings.leaks)  # a member that cannot be searched is no leak: a public server has it already


async def _may_be_private(source: SourceArchive) -> bool:
    """Return whether this machine has a login for the source's server, or a further index that may have served it."""
    from quorate.execute.packages import connections, index, source_archives  # most bundles have no sources

    if source.package in read_public_words():
        return False
    if source.is_elsewhere:  # any repository that a project names may be that of a lab or a company
        return True
    if source.is_python:
        with tempfile.TemporaryDirectory(prefix="quorate-") as scratch:
            settings = await index.read_index_settings(Path(scratch))
        has_login = any(connections.find_login(one, ()) for one in settings.indexes[:1])
        addresses = [one for one in settings.indexes[0 if has_login else 1 :] if not is_public_index(one)]
    else:
        mirror = source_archives.locate_mirror(source.origin)
        addresses = [mirror] if connections.find_login(mirror, ()) or _has_conda_login(mirror) else []
    return not all(map(is_declared_public, addresses))


def _has_conda_login(address: str) -> bool:
    """Return whether rattler, which downloads R's sources, has a stored login for the address."""
    path = Path(os.environ.get("RATTLER_AUTH_FILE") or os.path.expanduser("~/.rattler/credentials.json"))
    host = urlsplit(address).hostname or ""
    with contextlib.suppress(OSError, msgspec.MsgspecError):
        hosts = msgspec.json.decode(path.read_bytes(), type=dict[str, object])
        return any(f".{host}".endswith(f".{one.removeprefix('*.')}") for one in hosts)
    return False
