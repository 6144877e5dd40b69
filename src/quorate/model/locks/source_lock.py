"""The lock of a native job in which some packages are built from source. It is public, like any lock."""

import re
from contextlib import suppress
from typing import Annotated, Literal, TypeAlias

import msgspec

from quorate.errors import InvalidField, MalformedBytes
from quorate.model.locks.environment_lock import CONDA_PACKAGES_MAX, CondaPackage, EnvironmentLock
from quorate.model.locks.wheel_lock import WHEELS_MAX, Wheel, WheelLock
from quorate.model.protocols import Since
from quorate.model.serialization.codec import Part, decode
from quorate.model.units import MIB, Bytes32, Count

BUILDS_MAX = 512
SOURCE_BYTES_MAX = 512 * MIB
PublicOrigin: TypeAlias = Literal["cran", "bioconductor", "github", "gitlab", "bitbucket", "pypi"]
SourceOrigin: TypeAlias = Literal[PublicOrigin, "address"]
ShortText: TypeAlias = Annotated[str, msgspec.Meta(max_length=255)]
ORIGIN_TITLES = {
    "cran": "CRAN",
    "bioconductor": "Bioconductor",
    "github": "GitHub",
    "gitlab": "GitLab",
    "bitbucket": "Bitbucket",
    "pypi": "the Python package index",
    "address": "another repository",
}
_PATH = r"\w[\w.-]*(/\w[\w.-]*)*"
_REFERENCES = {
    "cran": "",
    "address": "",
    "bioconductor": r"\d+\.\d+",
    "pypi": r"\w[\w.+!-]*\.(tar\.gz|tar\.bz2|tgz|zip)",
}
_BUILT = "-source_0.tar.bz2"  # the end of the file name of a package that was built from source


class SourceArchive(Part, frozen=True):
    """The source of one package. A job names no URL: each machine downloads from its own mirror of the `origin`.

    `reference` is empty for CRAN, the release for Bioconductor, OWNER/REPOSITORY/COMMIT for a git host, and the file
    name for PyPI. `folder` is the package's directory in a repository, or empty for the root. `is_elsewhere` marks a
    package from a CRAN-format repository that only the job's author has configured; no mirror is tried for it.
    """

    origin: PublicOrigin
    package: ShortText
    version: ShortText
    reference: ShortText
    folder: ShortText
    sha256: Bytes32
    size_bytes: Count
    is_elsewhere: Annotated[bool, Since(13)] = False

    def __post_init__(self) -> None:
        """The strings are safe as parts of a URL or a path. The file has at most 512 MiB."""
        for field, pattern in (
            ("package", r"[a-z0-9][a-z0-9-]*" if self.is_python else r"[A-Za-z][\w.]*"),
            ("version", r"\d[\w.+!]*" if self.is_python else r"\d+([.-]\d+)*"),
            ("reference", _REFERENCES.get(self.origin, _PATH + "/[0-9a-f]{40}")),
            ("folder", f"({_PATH})?"),
        ):
            if not re.fullmatch(pattern, text := getattr(self, field), re.ASCII):
                raise InvalidField(f"{text[:80]!a} is not the {field} of a source package", field=field)
        if self.size_bytes > SOURCE_BYTES_MAX:
            limit = f"{SOURCE_BYTES_MAX // MIB} MiB"
            raise InvalidField(f"the source of {self.package} is too large", field="size_bytes", limit=limit)

    @property
    def place(self) -> SourceOrigin:
        """The origin as bundles and messages name it."""
        return "address" if self.is_elsewhere else self.origin

    @property
    def is_python(self) -> bool:
        return self.origin == "pypi"

    @property
    def file_name(self) -> str:
        """The archive's file name. For an R package it includes the origin, so that a cache records the source."""
        if self.is_python:
            return self.reference
        parts = (self.package, self.version, self.place, self.reference.replace("/", "+"))
        return "_".join(filter(None, parts)) + ".tar.gz"

    @property
    def built_name(self) -> str:
        """The file name of the conda package that a build writes."""
        return f"{'pypi' if self.is_python else 'r'}-{self.package.lower()}-{self.version.replace('-', '_')}{_BUILT}"


class PackageBuild(Part, frozen=True):
    """One build, whose result must have this `sha256` and size. The build can use the R packages in `needs` (by conda
    name), all of the lock's conda packages that are neither for R nor built from source, and its own `wheels`."""

    source: SourceArchive
    needs: Annotated[tuple[ShortText, ...], msgspec.Meta(max_length=CONDA_PACKAGES_MAX)]
    wheels: Annotated[tuple[Wheel, ...], msgspec.Meta(max_length=WHEELS_MAX)]
    sha256: Bytes32
    size_bytes: Count

    @property
    def result(self) -> CondaPackage:
        return CondaPackage("linux-64", self.source.built_name, self.sha256, self.size_bytes)


class SourceLock(EnvironmentLock, frozen=True, tag="source_lock"):
    """A lock whose job also gets the results of the `builds`, from the third native edition on. Each machine builds
    them itself, in the sandbox of `edition`. Only the builds see the `tools`, such as compilers."""

    edition: Annotated[str, msgspec.Meta(max_length=64)]
    tools: Annotated[tuple[CondaPackage, ...], msgspec.Meta(max_length=CONDA_PACKAGES_MAX)]
    builds: Annotated[tuple[PackageBuild, ...], msgspec.Meta(min_length=1, max_length=BUILDS_MAX)]

    def __post_init__(self) -> None:
        """The conda packages, the tools and the results together obey the rules of an `EnvironmentLock`. A build comes
        after the builds that it needs, and its wheels obey the rules of a `WheelLock`."""
        EnvironmentLock(conda=self.conda, wheels=self.wheels)
        _sort_into_lock([*self.conda, *self.tools, *(build.result for build in self.builds)], ())
        known = {package.package for package in self.conda}
        for build in self.builds:
            WheelLock(wheels=build.wheels)
            if unknown := set(build.needs) - known:
                message = f"the build of {build.source.package} needs {min(unknown)[:80]!a}, which no earlier entry has"
                raise InvalidField(message, field="builds")
            known.add(build.result.package)

    @property
    def packages(self) -> tuple[CondaPackage | Wheel | SourceArchive, ...]:  # type: ignore[override]
        """The files that a machine downloads, which exclude the results of builds."""
        wheels = dict.fromkeys((*self.wheels, *(wheel for build in self.builds for wheel in build.wheels)))
        return (*self.conda, *wheels, *self.tools, *(build.source for build in self.builds))

    @property
    def has_newer_sources(self) -> bool:
        return super().has_newer_sources or any(build.source.is_elsewhere for build in self.builds)

    @property
    def installed(self) -> EnvironmentLock:
        """The packages that the job sees."""
        return _sort_into_lock([*self.conda, *(build.result for build in self.builds)], self.wheels)


def make_source(place: SourceOrigin, names: tuple[str, str, str, str], sha256: bytes, size_bytes: int) -> SourceArchive:
    """Build a `SourceArchive` with the origin `place`. `names` are its package, version, reference and directory."""
    origin: PublicOrigin = "cran" if place == "address" else place
    return SourceArchive(origin, *names, sha256, size_bytes, is_elsewhere=place == "address")


def select_for_build(
    packages: list[CondaPackage], needs: tuple[str, ...], wheels: tuple[Wheel, ...] = ()
) -> EnvironmentLock:
    """Return the packages that one build can use. `packages` are a lock's conda packages, tools and build results."""
    only_if_needed = [one for one in packages if is_r_package(one.package) or one.file_name.endswith(_BUILT)]
    hidden = {one.package for one in only_if_needed} - set(needs)
    return _sort_into_lock([one for one in packages if one.package not in hidden], wheels)


def is_r_package(name: str) -> bool:
    return name.startswith("r-") and name != "r-base"


def decode_lock(data: bytes) -> EnvironmentLock:
    """Decode a lock with or without builds, or raise MalformedBytes."""
    if b"source_lock" in data:
        with suppress(MalformedBytes):
            return decode(data, EnvironmentLock)
        return decode(data, SourceLock)
    return decode(data, EnvironmentLock)


def _sort_into_lock(packages: list[CondaPackage], wheels: tuple[Wheel, ...]) -> EnvironmentLock:
    return EnvironmentLock(conda=tuple(sorted(packages, key=lambda one: one.package)), wheels=wheels)
