"""Keeps a public R package from silently replacing one that a lock has from another repository."""

from __future__ import annotations

import os
import re
from collections.abc import Collection, Iterator, Mapping
from typing import NamedTuple

from quorate.environments.conda.r_description import SourceWish
from quorate.environments.projects.logins import hide_logins, without_login
from quorate.environments.projects.public_packages import VARIABLE, is_declared_public
from quorate.environments.projects.uv_settings import is_same_index
from quorate.files.file_formatting import some
from quorate.files.user_notes import VersionNote
from quorate.model.source_lock import ORIGIN_TITLES

_MAY_BE_MIRROR = re.compile(r"(?i)[cm]ran|rspm|ppm|p3m|packagemanager|cloud\.r-")
"""Old locks name mirrors that no longer exist. If nothing can be observed, these words turn a stop into a note."""


class LockedRepository(NamedTuple):
    """The `Repository` field of a locked package, and the addresses that it may stand for.

    It `is_doubtful` unless the lock itself suggests CRAN. renv usually copies the field from the package, so a package
    of CRAN says "CRAN" whichever mirror has served it.
    """

    label: str
    addresses: tuple[str, ...]
    is_doubtful: bool

    @property
    def title(self) -> str:
        text = " or ".join(hide_logins(without_login(one)) for one in self.addresses or [self.label])
        return ascii(text[:200])[1:-1]


class RepositoryCheck:
    """Compares the locked packages with those of CRAN, by asking the repositories that the lock names."""

    def __init__(self, repositories: Mapping[str, LockedRepository], wishes: Mapping[str, SourceWish]) -> None:
        self._outside_cran = {name for name in repositories if wishes[name].origin != "cran"}
        self._origins = {name: wishes[name].origin for name in repositories}
        self._different: dict[str, LockedRepository] = {}
        self._unknown: dict[str, LockedRepository] = {}
        groups: dict[LockedRepository, dict[str, str]] = {}
        for name, repository in repositories.items():
            groups.setdefault(repository, {})[name] = wishes[name].version
        for repository, versions in groups.items():
            self._compare(repository, versions)

    def _compare(self, repository: LockedRepository, versions: dict[str, str]) -> None:
        for address in repository.addresses:
            if is_declared_public(address) or is_same_index(address, os.environ.get("QUORATE_CRAN_MIRROR", "")):
                return
            asked = {name: version for name, version in versions.items() if name not in self._outside_cran}
            if not asked or not address.startswith(("http://", "https://")):
                continue
            from quorate.environments.conda.r_repositories import compare_with_cran  # slow to import

            for name, verdict in compare_with_cran(address, asked, is_doubtful=repository.is_doubtful).items():
                if verdict == "different":
                    self._different[name] = repository._replace(addresses=(address,))
                if verdict != "unknown":
                    del versions[name]
        if repository.is_doubtful:
            self._unknown |= dict.fromkeys(versions, repository)

    def list_obstacles(self) -> dict[str, SourceWish]:
        """Return a wish that cannot be met for each package that CRAN must not replace."""
        wishes = {}
        for name, repository in self._different.items():
            obstacle = f"{name} is locked to another repository, {repository.title}, whose package is not that of CRAN"
            obstacle += "; only --nearest-versions takes the public one"
            wishes[name] = SourceWish(name, is_binding=True, obstacle=obstacle)
        for name, repository in self._unknown.items():
            may_be_mirror = _MAY_BE_MIRROR.search(" ".join([repository.label, *repository.addresses]))
            if repository.addresses and not may_be_mirror and name not in self._outside_cran:
                obstacle = f"it is locked to another repository, {repository.title}, which only --nearest-versions "
                obstacle += f"replaces by CRAN; if that is a mirror of CRAN, add its address to {VARIABLE}"
                wishes[name] = SourceWish(name, obstacle=obstacle)
        return wishes

    def warn_of_replaced(self, prebuilt: Collection[str], built: Collection[str]) -> Iterator[str]:
        """Name the real source of each replaced package. The arguments have the names that conda uses."""
        groups: dict[tuple[str, LockedRepository], list[str]] = {}
        for name, repository in (self._unknown | self._different).items():
            if f"r-{name.lower()}" in prebuilt:
                groups.setdefault(("conda-forge", repository), []).append(name)
            elif f"r-{name.lower()}" in built and self._origins[name] in ("cran", "bioconductor"):
                groups.setdefault((ORIGIN_TITLES[self._origins[name]], repository), []).append(name)
        for (source, repository), names in groups.items():
            # An internal address is not for the readers of a bundle.
            public = f"{source} replaces the repository that the lock names for {some(names)}"
            text = f"{public}: {repository.title}"
            if repository.addresses and self._different.keys().isdisjoint(names):
                text += f"; if that is a mirror of CRAN, add its address to {VARIABLE}"
            yield VersionNote(text, public, tuple(names[5:]))
