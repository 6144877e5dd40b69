"""Locks R and its packages to the versions in the user's library, and reports where a job has other versions."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence

from quorate.environments.conda.r_description import SourceRequest
from quorate.environments.conda.r_versions import UnmetInstalled
from quorate.environments.conda.requirement import R_BASE, Requirement, disagree, r_requirement
from quorate.environments.version_options import Mismatch
from quorate.errors import QuorateError
from quorate.files.file_formatting import printable, some
from quorate.files.user_notes import VersionNote
from quorate.scripts.languages.r.library import Library

OWN_LIBRARY = "your R library"


class LibraryPins:
    """The installed versions that the project's `stated` requirements and source requests (`wishes`) leave open.

    Unlike the project's own versions, these are dropped if they cannot be met. All mappings are keyed by conda name.
    """

    def __init__(self, library: Library, stated: Sequence[Requirement], wishes: Mapping[str, SourceRequest]) -> None:
        self._library = library
        self._installed = {f"r-{name.lower()}": source for name, source in sorted(library.packages.items())}
        for one in stated:
            if one.name in self._installed and not _leaves_open(one, self._installed[one.name].version):
                del self._installed[one.name]
        for name in wishes.keys() & self._installed.keys():
            if not _is_same_branch(wishes[name], self._installed[name]):
                del self._installed[name]
        of_r = [one for one in stated if one.name == R_BASE]
        self.fits_r = all(_allows(one, library.r_version) for one in of_r)
        self._r_choices = [f"=={library.r_version}", f"{library.r_version.rpartition('.')[0]}.*", ""]
        self._causes: dict[str, QuorateError] = {}

    @property
    def is_used(self) -> bool:
        return bool(self._r_choices)

    @property
    def wishes(self) -> dict[str, SourceRequest]:
        """The packages that are still pinned."""
        return {name: source for name, source in self._installed.items() if name not in self._causes}

    def list_requirements(self) -> Iterator[Requirement]:
        for version in filter(None, self._r_choices[:1]):
            yield r_requirement("R", "declared", OWN_LIBRARY, version)
        for source in self.wishes.values():
            yield r_requirement(source.package, "constraint", OWN_LIBRARY, f"=={source.version}")

    def give_way(self, error: QuorateError) -> bool:
        """Unlock the packages that the error names, or else R's patch level, then R, then all. Return whether to
        retry."""
        if isinstance(error, UnmetInstalled):
            self._causes |= error.causes
            return True
        if not self._r_choices:
            return False
        del self._r_choices[0]
        # Another R may have builds of the packages that were given up for this one.
        self._causes = {R_BASE: self._causes.get(R_BASE, error)}
        if not self._r_choices:
            self._causes |= dict.fromkeys(self._installed, error)
        return True

    def list_differences(self, versions: Mapping[str, str]) -> list[tuple[str, str, str]]:
        """Return the name, locked version and installed version of each package for which the two differ."""
        installed = {R_BASE: SourceRequest("R", version=self._library.r_version), **self._installed}
        return [
            (source.package, versions[name].replace("_", "-"), source.version)
            for name, source in installed.items()
            if name in versions and disagree(_pin(name, versions[name]), _pin(name, source.version))
        ]

    def warn(self, versions: Mapping[str, str], used: Collection[str]) -> Iterator[VersionNote]:
        """Yield notes on the job's packages that differ from the user's. Packages outside the job are never named.

        Only a package that the code has `used` is a `Mismatch`. Its dependencies and R itself differ between the
        machines that install the same version of it.
        """
        changes = {name: f"{name} {locked} for {own}" for name, locked, own in self.list_differences(versions)}
        for name in sorted(self._causes.keys() & self._installed.keys() & versions.keys()):
            source = self._installed[name]
            if source.is_binding or source.recorded:
                changes.setdefault(source.package, f"{source.package} {source.version} from another source")
        if changes:
            listed = [changes[name] for name in sorted(changes, key=lambda name: name not in used)]
            text = f"the job differs from {OWN_LIBRARY}: it has {some(listed)}"
            names = (r_requirement(package, "optional", "").name for package in reversed(changes))
            if error := next((self._causes[name] for name in names if name in self._causes), None):
                text += f"; {error.message}"
            public = f"the job differs from the author's R library: it has {some(listed)}"
            if changes.keys().isdisjoint(used):
                yield VersionNote(text, public, tuple(listed[5:]))
            else:
                yield Mismatch(text, "install the job's versions", public, tuple(listed[5:]))
        if broken := sorted(name for name in self._library.broken if f"r-{name.lower()}" in versions):
            public = f"the author's version of {some(broken)} is unknown"
            folder = printable(str(self._library.broken[broken[0]]))
            text = f"{OWN_LIBRARY} has a damaged {some(broken)} ({folder}), so the job may have another version"
            yield VersionNote(f"{text}; fix: install it again", public, tuple(broken[5:]))


def _pin(name: str, version: str) -> Requirement:
    return Requirement(name, "==" + version.replace("-", "_"))


def _allows(requirement: Requirement, version: str) -> bool:
    if not requirement.version:
        return True
    from quorate.environments.conda.channel import allows_version, is_valid_spec  # it imports the solver

    return is_valid_spec(requirement.version_spec) and allows_version(requirement.version, version)


def _leaves_open(requirement: Requirement, version: str) -> bool:
    return not requirement.version.startswith("==") and _allows(requirement, version)


def _is_same_branch(stated: SourceRequest, installed: SourceRequest) -> bool:
    """Return whether the project asks for the newest commit of the repository from which the package was installed."""
    repository = installed.reference.rpartition("/")[0]
    return stated.origin == installed.origin and stated.reference.lower() == f"{repository}/HEAD".lower()
