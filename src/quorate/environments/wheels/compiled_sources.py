"""Builds a Python package that needs a compiler from its source archive. As with R, each machine does its own build."""

from __future__ import annotations

import re
import tarfile
import zipfile
import zlib
from collections.abc import Callable
from contextlib import suppress
from email.parser import BytesHeaderParser
from pathlib import Path
from typing import NamedTuple

from packaging.requirements import InvalidRequirement, Requirement
from packaging.utils import canonicalize_version

from quorate.environments.conda.needs import CondaLock
from quorate.environments.downloads import hash_of
from quorate.environments.failed_builds import build_unless_failed, has_failed
from quorate.environments.projects.own_package import SETUP, OwnPackage
from quorate.environments.projects.project import normalised
from quorate.environments.wheels.index_pages import IndexFile
from quorate.environments.wheels.python_choice import USABLE_SINCE
from quorate.environments.wheels.refusals import Refusal
from quorate.environments.wheels.source_archives import list_needs, read_members
from quorate.environments.wheels.uv import Uv, UvQuestion, minor_of
from quorate.errors import MissingPackage
from quorate.execute.native.editions import NEWEST_EDITION
from quorate.execute.native.engine import NativeScripts
from quorate.execute.native.install import install_root
from quorate.execute.native.package_builds import BuildNote, BuildRecipe
from quorate.execute.native.store import NativeStore
from quorate.execute.waiting import run_blocking
from quorate.model.locks.environment_lock import CondaPackage
from quorate.model.locks.source_lock import PackageBuild, SourceArchive, select_for_build
from quorate.model.locks.wheel_lock import Wheel
from quorate.model.units import MIB

_ARCHIVE_ERRORS = (OSError, EOFError, RuntimeError, ValueError, tarfile.TarError, zipfile.BadZipFile, zlib.error)
_METADATA = re.compile(r"lib/python[\d.]+/site-packages/[^/]+\.dist-info/METADATA")


class CompiledSource(NamedTuple):
    """The source archive of a release: its `file` on the index, and the `path` of its download."""

    name: str
    version: str
    file: IndexFile
    path: Path


class SourceCompiler:
    """Builds packages from source, with the Python and the build tools of a conda lock."""

    def __init__(self, uv: Uv, note: Callable[[str], None]) -> None:
        self._uv = uv
        self._note = note
        self._store = NativeStore()

    def build(self, source: CompiledSource, conda: CondaLock, numpy: str) -> PackageBuild:
        """Build the package, or find its earlier build. Raises MissingPackage.

        `numpy` is the job's version bound for numpy, because a compiled module needs the numpy that it was built with.
        """
        sha256, size_bytes = bytes.fromhex(hash_of(source.path)), source.path.stat().st_size
        archive = SourceArchive("pypi", source.name, source.version, source.file.name, "", sha256, size_bytes)
        wheels = self._lock_tools(source, conda, numpy)
        environment = select_for_build([*conda.packages, *conda.tools], (), wheels)
        recipe = BuildRecipe(NEWEST_EDITION.entry(), archive, environment)
        result = recipe.find_result(self._store.files) or run_blocking(self._run(recipe, source.path))
        return PackageBuild(archive, (), wheels, result.sha256, result.size_bytes)

    def read_needs(self, build: PackageBuild) -> tuple[str, ...]:
        """Return the requirements in the metadata of a package that was built."""
        with suppress(*_ARCHIVE_ERRORS), tarfile.open(self._store.files.path(build.sha256), "r|bz2") as archive:
            for member in archive:
                if _METADATA.fullmatch(member.name) and (file := archive.extractfile(member)):
                    metadata = file.read(MIB)
                    _require_identity(build.source, metadata)
                    return list_needs(metadata)
        message = f"the build of {build.source.package} {build.source.version} has not listed its dependencies"
        raise MissingPackage(message, fix="pin another version of it")

    async def _run(self, recipe: BuildRecipe, path: Path) -> CondaPackage:
        if not has_failed(recipe):
            self._note(BuildNote(f"building {recipe.source.package} {recipe.source.version} from source, once"))
        await install_root(self._store, self._note)
        await self._store.files.add(recipe.source, path, is_public=True)
        engine = NativeScripts(self._store, 1)
        try:
            return await build_unless_failed(engine.make_builder(), recipe)
        finally:
            await engine.close()

    def _lock_tools(self, source: CompiledSource, conda: CondaLock, numpy: str) -> tuple[Wheel, ...]:
        """Return the wheels that the build needs, preferably from the package's release date, but not from before this
        Python was usable. Newer versions of setuptools and Cython reject much old code."""
        usable = f"{USABLE_SINCE[minor_of(conda.python)]}T00:00:00Z"
        for as_of in dict.fromkeys((source.file.uploaded and max(source.file.uploaded, usable), "")):
            question = UvQuestion(
                requirements=["pip", *_read_build_requirements(source.path)],
                constraints=[],
                excludes=sorted(conda.distributions),
                preferred={},
                options=[],
                overrides=[f"numpy{numpy}"],
                python=conda.python,
                as_of=as_of,
                own_dates={"numpy": "", "pip": ""} if as_of else {},
            )
            answer = self._uv.answer(question)
            if not answer.refusal:
                return tuple(found[0].wheel for _, found in sorted(answer.packages.items()))
        refusal = Refusal(answer.refusal)
        lacking = next(iter((*refusal.without_wheel, *refusal.absent)), "its tools")
        message = f"{source.name} {source.version} could not be built: the index has no wheel of {lacking} that fits"
        raise MissingPackage(message, fix="pin another version of it")


def _require_identity(source: SourceArchive, metadata: bytes) -> None:
    fields = BytesHeaderParser().parsebytes(metadata)
    name, version = normalised(str(fields["Name"])), str(fields["Version"])
    if name != source.package or canonicalize_version(version) != canonicalize_version(source.version):
        message = f"the source of {source.package} {source.version} is that of {f'{name} {version}'[:80]!a}"
        raise MissingPackage(message, fix="pin another version of it")


def _read_build_requirements(archive: Path) -> list[str]:
    """Return the archive's build requirements, except those with a URL, because a build has no network."""
    texts = {}
    with suppress(*_ARCHIVE_ERRORS):  # the build reports a damaged archive
        texts = {path: content.decode(errors="replace") for path, content in read_members(archive).items()}
    lines = []
    for line in OwnPackage(Path(), texts.get(SETUP, ""), texts.get("pyproject.toml", "")).build_requirements:
        with suppress(InvalidRequirement):
            if not (one := Requirement(line)).url:
                one.name = normalised(one.name)
                lines.append(str(one))
    return sorted(set(lines))
