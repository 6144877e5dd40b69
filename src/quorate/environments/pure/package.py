"""Describes one version of a package from any source, and checks whether it fits a runtime."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from email.parser import HeaderParser
from pathlib import Path

from packaging.requirements import InvalidRequirement, Requirement
from packaging.specifiers import InvalidSpecifier, SpecifierSet
from packaging.utils import canonicalize_name
from packaging.version import InvalidVersion

from quorate.errors import Fix, MissingPackage, TooLarge
from quorate.execute.runtimes.published import PublishedRuntime
from quorate.model.job import INPUT_BYTES_MAX
from quorate.model.runs.workspace import FILES_MAX

COMPILED_FIX = "use a pure Python package or one that the runtime has, or --container"


class UnfitPackage(MissingPackage):
    """No suitable pure Python wheel exists. `packages` names the packages that are involved."""

    def __init__(
        self, message: str, *, field: str = "dependencies", fix: str | Fix = "", packages: Iterable[str] = ()
    ) -> None:
        super().__init__(message, field=field, fix=fix)
        self.packages = tuple(packages)


class CompiledPackage(UnfitPackage):
    """The first of `packages` is compiled. The second, if there is one, depends on it."""


@dataclass(frozen=True)
class Package:
    """One version of a pure Python package.

    `name` is normalised. `sizes` has the size of each file by its path in the job's packages, and `read` returns their
    contents. `extras` are the requested extras. `origin` is the directory in which the package is installed. If it is
    not installed, `sha256` is the hash of its wheel.
    """

    name: str
    version: str = ""
    needs: tuple[Requirement, ...] = ()
    pythons: SpecifierSet = field(default_factory=SpecifierSet)  # Requires-Python
    sizes: Mapping[str, int] = field(default_factory=dict)
    read: Callable[[], dict[str, bytes]] = dict
    extras: frozenset[str] = frozenset()
    origin: str = ""
    sha256: str = ""

    def __str__(self) -> str:
        return f"{self.name} {self.version}".strip()

    @property
    def modules(self) -> set[str]:
        return {path.partition("/")[0].removesuffix(".py") for path in self.sizes}

    def needs_in(self, runtime: PublishedRuntime) -> list[Requirement]:
        return [need for need in self.needs if applies(need, runtime, self.extras)]


def described(metadata: str) -> Package:
    """Parse the text of a METADATA file into a package without files. Skip the invalid lines of old packages."""
    headers = HeaderParser().parsestr(metadata.partition("\n\n")[0])
    needs = []
    pythons = SpecifierSet()
    for line in headers.get_all("Requires-Dist", []):
        with suppress(InvalidRequirement):
            needs.append(Requirement(line))
    with suppress(InvalidSpecifier):
        pythons = SpecifierSet(headers.get("Requires-Python", ""))
    return Package(canonicalize_name(headers.get("Name", "")), headers.get("Version", ""), tuple(needs), pythons)


def name_of(requirement: Requirement) -> str:
    return canonicalize_name(requirement.name)


def allows(requirement: Requirement, version: str) -> bool:
    try:
        return not requirement.specifier or requirement.specifier.contains(version, prereleases=True)
    except InvalidVersion:
        return False


def applies(requirement: Requirement, runtime: PublishedRuntime, extras: Iterable[str] = ()) -> bool:
    """Return whether the requirement's marker holds in the runtime, without an extra or with one of `extras`."""
    version = runtime.runtime.version
    guest = {
        "python_version": version,
        "python_full_version": f"{version}.0",
        "implementation_version": f"{version}.0",
        "sys_platform": "wasi",
        "platform_system": "wasi",
        "platform_machine": "wasm32",
        "platform_release": "0",
    }
    marker = requirement.marker
    return marker is None or any(marker.evaluate({**guest, "extra": extra}) for extra in ("", *extras))


def also_fit(packages: Iterable[Package], chosen_for: PublishedRuntime, other: PublishedRuntime) -> bool:
    """Return whether packages that were chosen for one runtime also fit the `other`.

    If `other` includes a dependency, that version must fit: a job cannot replace what the runtime may have imported.
    """
    for package in packages:
        met = package.needs_in(chosen_for)
        for need in package.needs_in(other):
            version = other.packages.get(name_of(need))
            if not (allows(need, version) if version else need in met):
                return False
        if not package.pythons.contains(other.runtime.version):
            return False
    return True


NAMES_MAX = 4


def taken_line(packages: Iterable[Package]) -> str:
    """Return a line that names the packages taken from the user's Pythons, or an empty string if there are none."""
    taken = [package for package in packages if package.origin]
    more = f" and {len(taken) - NAMES_MAX} more" if taken[NAMES_MAX:] else ""
    origins = " and ".join(dict.fromkeys(_short(package.origin) for package in taken))
    return f"taking {', '.join(map(str, taken[:NAMES_MAX]))}{more} from {origins}" if taken else ""


def require_room(packages: dict[str, Package]) -> None:
    """Raise TooLarge if the packages have more bytes or more files than a job may have."""
    for measure, maximum, unit in ((sum, INPUT_BYTES_MAX, "bytes"), (len, FILES_MAX, "files")):
        amounts = {str(package): measure(list(package.sizes.values())) for package in packages.values()}
        if sum(amounts.values()) > maximum:
            largest = max(amounts, key=amounts.__getitem__)
            message = (
                f"the packages have {sum(amounts.values()):,} {unit}, which is too many; {largest} has "
                f"{amounts[largest]:,} of them"
            )
            limit = f"{maximum:,} {unit} in a job"
            raise TooLarge(message, field="dependencies", limit=limit, fix="use a smaller package")


def _short(site: str) -> str:
    """Shorten a site directory for messages: to its virtual environment, and to a relative path if possible."""
    prefix = next((each for each in Path(site).parents[2:3] if os.path.isfile(each / "pyvenv.cfg")), Path(site))
    return str(prefix.relative_to(Path.cwd())) if Path.cwd() in prefix.parents else str(prefix)
