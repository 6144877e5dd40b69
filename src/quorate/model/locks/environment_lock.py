"""The locked conda packages and wheels of a native job. The lock is the job's program, so it is public."""

import re
from typing import Annotated, Final, Literal, TypeAlias

import msgspec

from quorate.errors import InvalidField
from quorate.model.locks.wheel_lock import WHEELS_MAX, Wheel, WheelLock
from quorate.model.protocols import Since
from quorate.model.serialization.codec import Part, Value
from quorate.model.units import KIB, MIB, Bytes32, Count

CondaChannel: TypeAlias = Literal["conda-forge", "bioconda"]
CONDA_FORGE: Final = "conda-forge"
BIOCONDA: Final = "bioconda"
CONDA_PACKAGES_MAX = 1024
CONDA_BYTES_MAX = 4096 * MIB
PYTHON_VERSIONS = tuple(f"3.{minor}" for minor in range(6, 16))
"""The minor versions of CPython that a job can lock, oldest first."""
PYTHON_2_VERSION = "2.7"
"""From the third edition on, a job can lock Python 2 as an extra program. It gets no wheels and no starter script."""
C_COMPILER = "gcc_impl_linux-64"
"""The conda package of the C compiler. No release has included it in a lock for the second edition."""
DEBIAN_SUFFIX = "-debian.conda"
"""The suffix under which Debian's TeX Live files are listed as conda packages, so that a lock has one kind of entry."""
_FILE_NAME = re.compile(r"([a-z0-9_][a-z0-9_.-]*)-([\w.+!]+)-([\w.+]+)\.(?:conda|tar\.bz2)", re.ASCII)


class CondaPackage(Part, frozen=True):
    """One file of a conda package, from conda-forge unless `is_bioconda`. A job names no URL: each machine downloads
    from the source that it has configured for that channel."""

    subdir: Literal["linux-64", "noarch"]
    file_name: Annotated[str, msgspec.Meta(max_length=255)]
    sha256: Bytes32
    size_bytes: Count
    is_bioconda: Annotated[bool, Since(13)] = False

    def __post_init__(self) -> None:
        """`file_name` has the form NAME-VERSION-BUILD.conda or NAME-VERSION-BUILD.tar.bz2."""
        if not _FILE_NAME.fullmatch(self.file_name):
            raise InvalidField(f"{self.file_name[:80]!r} is not the name of a conda package", field="file_name")

    @property
    def channel(self) -> CondaChannel:
        return BIOCONDA if self.is_bioconda else CONDA_FORGE

    @property
    def is_debian(self) -> bool:
        return self.file_name.endswith(DEBIAN_SUFFIX)

    @property
    def package(self) -> str:
        return self.file_name.rsplit("-", 2)[0]

    @property
    def version(self) -> str:
        return self.file_name.rsplit("-", 2)[1]


class EnvironmentLock(Value, frozen=True, tag="environment_lock"):
    """Every package that a job of the second native edition can use. The bytes of this value are the job's program.
    If `conda` has the package `python`, the wheels are installed for that interpreter. Otherwise they are installed for
    the interpreter of the edition."""

    size_max = 512 * KIB

    conda: Annotated[tuple[CondaPackage, ...], msgspec.Meta(max_length=CONDA_PACKAGES_MAX)]
    wheels: Annotated[tuple[Wheel, ...], msgspec.Meta(max_length=WHEELS_MAX)]

    def __post_init__(self) -> None:
        """The wheels obey the rules of a `WheelLock`. The conda packages are sorted by package, one for each, and have
        at most 4 GiB together. A package `python` has the version 2.7, or one from 3.6 to 3.15."""
        WheelLock(wheels=self.wheels)
        names = [one.package for one in self.conda]
        if names != sorted(set(names)):
            raise InvalidField(
                "the conda packages are not sorted by package", field="conda", fix="list each package once, in order"
            )
        size_bytes = sum(one.size_bytes for one in self.conda)
        if size_bytes > CONDA_BYTES_MAX or len(names) > CONDA_PACKAGES_MAX:
            largest = max(self.conda, key=lambda one: one.size_bytes)
            raise InvalidField(
                f"the job has {len(names)} conda packages with {size_bytes // MIB:,} MiB, which is too many or too "
                "large",
                field="conda",
                limit=f"{CONDA_PACKAGES_MAX} with {CONDA_BYTES_MAX // MIB:,} MiB",
                fix=f"use fewer packages; the largest is {largest.package}",
            )
        if self.python and self.python not in PYTHON_VERSIONS:
            limit = f"{PYTHON_VERSIONS[0]} to {PYTHON_VERSIONS[-1]}"
            raise InvalidField(f"a job cannot run Python {self.python}", field="conda", limit=limit)

    @property
    def python(self) -> str:
        """The minor version of the job's own Python, such as `3.8`. It is empty if the job locks no Python 3."""
        return "" if self.conda_python == PYTHON_2_VERSION else self.conda_python

    @property
    def conda_python(self) -> str:
        """The minor version of the conda package `python`, if there is one."""
        return next((".".join(one.version.split(".")[:2]) for one in self.conda if one.package == "python"), "")

    @property
    def has_compiler(self) -> bool:
        """Whether the job can compile. Its packages then keep their headers and static libraries."""
        return any(one.package == C_COMPILER for one in self.conda)

    @property
    def has_newer_sources(self) -> bool:
        """Whether a file comes from a source that release 0.5.0 does not know."""
        return self.has_bioconda or any(one.is_debian for one in self.conda)

    @property
    def has_bioconda(self) -> bool:
        return any(isinstance(one, CondaPackage) and one.is_bioconda for one in self.packages)

    @property
    def packages(self) -> tuple[CondaPackage | Wheel, ...]:
        return (*self.conda, *self.wheels)
