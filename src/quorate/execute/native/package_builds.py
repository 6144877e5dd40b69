"""Builds packages from their sources. A build is a job whose result is a conda package.

A cache entry records which file a build produced. The entry is named after the build's recipe, never its result, so a
binary from someone else cannot replace it. `guest/starter/package_build.py` is the code that runs in the sandbox.
"""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import os
import re
import time
from collections.abc import Awaitable, Callable, Collection, Sequence
from pathlib import Path
from typing import NamedTuple

import msgspec

from quorate.errors import MissingPackage, WorldError
from quorate.execute.engine import FUEL_MAX, Execution, Limits, Task
from quorate.execute.native.own_tasks import make_own_task
from quorate.execute.native.step_chain import list_outputs, list_recorded
from quorate.execute.packages.cache import CacheRecord, in_thread
from quorate.execute.packages.file_store import PackageFiles, PackageSource, entry_name
from quorate.files.file_formatting import plural, printable, some
from quorate.files.user_notes import ProgressNote
from quorate.model.locks.environment_lock import CondaPackage, EnvironmentLock
from quorate.model.locks.source_lock import SourceArchive, SourceLock, select_for_build
from quorate.model.runs.large_files import LocalFile
from quorate.model.runs.trap import RunStatus
from quorate.model.runs.workspace import RunFile
from quorate.model.serialization.codec import encode
from quorate.model.units import HOUR_MS, MIB

LIMITS = Limits(memory_bytes=4096 * MIB, fuel=FUEL_MAX, run_ms=HOUR_MS, output_bytes=1024 * MIB, allows_large=True)
"""A build can observe its memory limit and its single core, so these limits are the same on all machines."""
PROGRESS_S = 30
RESULT = "package.tar.bz2"
_DESCRIPTION = "package.json"
_CONFIRMED = "confirmed"  # a marker file: a second build gave the same bytes
_SOURCE = "source"
_SCRIPT = RunFile("build.py", b'__import__("_starter").part("package_build").main()\n')
_ERROR_LINE = re.compile(
    r"(?im)^(?!checking |.*(-Werror|subprocess-exited|errored out|status 'error'|time stamp))"
    r".*(\berror\b|error: |not found|cannot find).*"
    r"(?:(?<=[: ])(?:\n .*){1,2})?$"  # R continues a long message on indented lines
)
_MISSING_LIBRARY = re.compile(
    r"([\w./+-]+\.h(?:pp)?): No such file|cannot find (-l[\w.+-]+)|error: ([\w-]+-config) .*not"
)


class BuildFailed(MissingPackage):
    """Raised if a package cannot be built. `is_final` means that a retry would fail in the same way."""

    is_final = False


class BuildRecipe(NamedTuple):
    """Everything that the result of a build depends on."""

    edition: str
    source: SourceArchive
    environment: EnvironmentLock

    @property
    def entry_name(self) -> str:
        parts = (
            self.edition.encode(),
            self.source.sha256,
            self.source.built_name.encode(),
            self.source.folder.encode(),
        )
        digests = (hashlib.sha256(part).digest() for part in (*parts, encode(self.environment)))
        return f"build-{hashlib.sha256(b''.join(digests)).hexdigest()}"

    def find_result(self, files: PackageFiles) -> CondaPackage | None:
        """Return the package that this machine has built from the recipe, if the store still has its file."""
        with contextlib.suppress(OSError, msgspec.MsgspecError), contextlib.ExitStack() as held:
            described = (files.cache.folder / self.entry_name / _DESCRIPTION).read_bytes()
            package = msgspec.json.decode(described, type=CondaPackage)
            # Holding an entry also marks it as recently used.
            is_held = all(files.cache.hold(name, held) for name in (self.entry_name, entry_name(package.sha256)))
            return package if is_held and files.path(package.sha256).exists() else None
        return None

    def is_confirmed(self, files: PackageFiles) -> bool:
        """Return whether a second build on this machine produced the same bytes."""
        return (files.cache.folder / self.entry_name / _CONFIRMED).exists()


RunBuild = Callable[[EnvironmentLock, Task], Awaitable[Execution]]
"""A function that prepares the packages, waits for a free core, and runs the task."""


class PackageBuilder:
    """Builds the packages that are not in the store. `on_build` is called with the name of each built package."""

    def __init__(
        self,
        files: PackageFiles,
        run: RunBuild,
        elsewhere: PackageSource | None = None,
        on_build: Callable[[str], None] = lambda name: None,
    ) -> None:
        self._files = files
        self._cache = files.cache
        self._run = run
        self._elsewhere = elsewhere
        self._on_build = on_build

    async def build_lock(self, lock: SourceLock, *, confirms: bool = False) -> None:
        """Build the lock's packages into the store. Raises BuildFailed if a result differs from the locked one.

        With `confirms`, each package is also built a second time, unless that was done before.
        """
        builds: dict[str, asyncio.Future[None]] = {}

        async def build(recipe: BuildRecipe, needs: Collection[str], expected: CondaPackage) -> None:
            for name in needs:
                if name in builds:
                    await builds[name]
            if await self.build(recipe) != expected or (confirms and not await self._confirm(recipe, expected)):
                message = f"building {recipe.source.package} {recipe.source.version} again gave other bytes"
                fix = "its build is not reproducible, so the author must pin another version"
                raise BuildFailed(message, field="packages", fix=fix)

        for one, recipe in zip(lock.builds, list_recipes(lock), strict=True):
            builds[one.result.package] = asyncio.ensure_future(build(recipe, one.needs, one.result))
        await gather_or_cancel(list(builds.values()))

    async def build(self, recipe: BuildRecipe) -> CondaPackage:
        """Return the recipe's package, building and storing it if necessary. Raises a QuorateError."""

        async def fill(draft: Path) -> CacheRecord:
            package = await self._build_into(recipe, draft)
            await self._files.add(package, draft / RESULT)
            (draft / RESULT).unlink()
            (draft / _DESCRIPTION).write_bytes(msgspec.json.encode(package))
            return CacheRecord()

        while not (package := recipe.find_result(self._files)):
            with contextlib.ExitStack() as held, self._cache.translate_errors():
                self._cache.discard(recipe.entry_name)  # the entry may remain after its package file was deleted
                await self._cache.make(recipe.entry_name, held, fill)
        return package

    async def _confirm(self, recipe: BuildRecipe, expected: CondaPackage) -> bool:
        if recipe.is_confirmed(self._files):
            return True
        async with self._cache.draft(os.urandom(8).hex()) as draft:
            if await self._build_into(recipe, draft) != expected:
                return False
        with contextlib.suppress(OSError):  # the entry may have been evicted
            (self._cache.folder / recipe.entry_name / _CONFIRMED).touch()
        return True

    async def _build_into(self, recipe: BuildRecipe, draft: Path) -> CondaPackage:
        """Run the build, write the package file into the directory `draft`, and return its description."""
        source = recipe.source
        with contextlib.ExitStack() as held:
            path = await self._files.hold(source, held, self._elsewhere)
            await self._cache.reserve(draft, CacheRecord(16 * MIB + 4 * source.size_bytes), source.file_name)
            (results := draft / "results").mkdir()
            done = await self._run(recipe.environment, _make_task(recipe, path, results))
        content = list_outputs(done).get(RESULT) if done.status is RunStatus.SUCCESS else None
        if content is None:
            raise self._explain_failure(source, done)
        if isinstance(content, bytes):
            (draft / RESULT).write_bytes(content)
        else:
            (results / RESULT).rename(draft / RESULT)
        self._on_build(source.package)
        return await in_thread(lambda: _describe(source, draft / RESULT))

    def _explain_failure(self, source: SourceArchive, done: Execution) -> BuildFailed | WorldError:
        name = f"{source.package} {source.version}"
        if done.failure:
            return WorldError(f"the sandbox for building {name} failed: {done.failure}", fix="run quorate doctor")
        log = done.log.decode(errors="replace")
        fix = "pin another version of it"
        if done.status is RunStatus.WALL_CLOCK:
            cause = f"it did not end within {LIMITS.run_ms // 60_000} minutes"
        elif done.status is not RunStatus.NONZERO_EXIT:
            cause = f"it ended with {done.status.replace('_', ' ')}"
        elif hosts := [*list_recorded(done, "hosts"), *list_recorded(done, "sockets")]:
            cause = f"it tried to download ({some(hosts, 2)}), but a build has no network"
        elif library := _MISSING_LIBRARY.search(log):
            cause = f"it needs a system library with {library[1] or library[2] or library[3]}"
            fix = "add that library's package from conda-forge to environment.yml, beside "
            fix += "python" if source.is_python else "r-base"
        else:
            first_error = _ERROR_LINE.search(log)
            cause = printable(" ".join(first_error[0].split())[:300]) if first_error else f"exit code {done.exit_code}"
        with contextlib.suppress(OSError):
            (log_path := self._cache.folder / f"build_{source.package}_log").write_bytes(done.log)
            cause += f" (the log is {log_path})"
        error = BuildFailed(f"{name} could not be built: {cause}", field="packages", fix=fix)
        error.is_final = done.status is RunStatus.NONZERO_EXIT
        return error


class BuildNote(ProgressNote):
    """A progress note that even quiet commands print, because builds take minutes."""

    __slots__ = ()


class BuildProgress:
    """Reports the number of builds at the start, and then periodically how many have finished."""

    def __init__(self, note: Callable[[str], None], count: int) -> None:
        self._note = note
        self._count = count
        self._ended = 0
        self._noted_at = time.monotonic()
        if count:
            note(BuildNote(f"building {plural(count, 'package')} from source, once"))

    def add(self, name: str) -> None:
        self._ended += 1
        if self._ended < self._count and time.monotonic() - self._noted_at > PROGRESS_S:
            self._noted_at = time.monotonic()
            self._note(BuildNote(f"{self._ended} of {self._count} are built, the last one is {name}"))


def list_recipes(lock: SourceLock) -> list[BuildRecipe]:
    packages = [*lock.conda, *lock.tools, *(build.result for build in lock.builds)]
    locks = (select_for_build(packages, build.needs, build.wheels) for build in lock.builds)
    return [BuildRecipe(lock.edition, build.source, each) for build, each in zip(lock.builds, locks, strict=True)]


async def gather_or_cancel(running: Sequence[asyncio.Future[None]]) -> None:
    """Wait for all futures. If one fails, cancel the others, wait until they have ended, and raise its error."""
    try:
        await asyncio.gather(*running)
    finally:
        for one in running:
            one.cancel()
        await asyncio.gather(*running, return_exceptions=True)


def _describe(source: SourceArchive, path: Path) -> CondaPackage:
    with path.open("rb") as file:
        return CondaPackage("linux-64", source.built_name, hashlib.file_digest(file, "sha256").digest(), file.tell())


def _make_task(recipe: BuildRecipe, source_path: Path, results: Path) -> Task:
    source = recipe.source
    arguments = (source.package, source.built_name, source.folder)
    status = source_path.stat()
    return msgspec.structs.replace(
        make_own_task(recipe.edition, recipe.environment, (_SCRIPT,), arguments, LIMITS),
        local_files=(LocalFile(_SOURCE, str(source_path), status.st_size, status.st_mtime_ns),),
        result_folder=str(results),
    )
