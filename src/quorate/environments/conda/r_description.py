"""Reads the DESCRIPTION of an R package, and the names of git repositories as the package remotes writes them."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from typing import cast
from urllib.parse import quote

import msgspec

from quorate.errors import InvalidField
from quorate.model.locks.source_lock import SourceOrigin

_BASE = "base compiler datasets graphics grDevices grid methods parallel splines stats stats4 tcltk tools utils"
BASE_PACKAGES = frozenset(_BASE.split())
"""These are part of r-base. conda-forge has the recommended packages, such as MASS, as packages of their own."""
OPTIONAL_MARK = "?"
"""It follows the name of a package that a run has only probed for. The job does without it if it cannot be had."""
GIT_HOSTS = {"github.com": "github", "gitlab.com": "gitlab", "bitbucket.org": "bitbucket"}
_DEPENDENCY = re.compile(r"(?P<name>[\w.]+)(?:\((?P<version>[<>=]=?r?\d[\d.-]*)\))?", re.ASCII)
_PART = r"\w[\w.-]*"
_REMOTE = re.compile(
    rf"(?:(?P<package>[\w.]+)=)?(?:(?P<kind>github|gitlab|bitbucket|git)::)?"
    rf"(?:(?:https?://|(?:ssh://)?git@)(?P<host>[\w.]+)[/:])?(?P<owner>{_PART})/(?P<name>{_PART})"
    rf"(?P<below>(?:/{_PART})*)/?(?::(?P<folder>{_PART}(?:/{_PART})*)/?)?"
    rf"(?:@(?P<commit>{_PART}(?:/{_PART})*)|#(?P<pull>\d+))?",
    re.ASCII,
)


class SourceWish(msgspec.Struct, frozen=True):
    """Where the source of an R package is. The fields are those of a `SourceArchive`, but may be left open.

    A package of CRAN without a `version` may also be on Bioconductor. With `is_binding`, conda-forge's package of that
    name does not count. An `obstacle` says why the source cannot be had. `release` is that of Bioconductor.

    `addresses` has the repositories or the file that a lock records, each with its name for messages. `recorded` is
    such a name, unless they seem to be mirrors of CRAN. A wish that `is_installed` comes from the user's library, and
    may give way.
    """

    package: str
    origin: SourceOrigin = "cran"
    version: str = ""
    reference: str = ""
    folder: str = ""
    is_binding: bool = False
    obstacle: str = ""
    release: str = ""
    addresses: dict[str, str] = {}
    recorded: str = ""
    is_installed: bool = False


def read_fields(text: str) -> dict[str, str]:
    return {key: value.strip() for key, value in re.findall(r"(?m)^([\w/@]+):(.*(?:\n[ \t].*)*)", text)}


def list_dependencies(fields: Mapping[str, str], keys: Sequence[str], source: str) -> dict[str, str]:
    """Return the bound on the version of each package in these fields, also of R. Raises InvalidField."""
    found: dict[str, str] = {}
    for entry in filter(None, (entry for key in keys for entry in _split_list(fields.get(key, "")))):
        if not (parts := _DEPENDENCY.fullmatch(entry)):
            fix = "write it like dplyr (>= 1.0.0), with commas between the packages"
            raise InvalidField(f"{entry[:60]!r} does not name an R package", field=source, fix=fix)
        if parts["name"] not in BASE_PACKAGES:
            version = parts["version"] or ""
            found[parts["name"]] = found.get(parts["name"]) or ("" if "r" in version else version)
    return found


def list_remotes(fields: Mapping[str, str]) -> Iterator[SourceWish]:
    for entry in filter(None, _split_list(fields.get("Remotes", ""))):
        if not entry.startswith(("bioc::", "cran::")):  # those are found by their names
            yield parse_remote(entry)


def parse_remote(text: str, kind: str = "github") -> SourceWish:
    """Return the binding wish for a text such as OWNER/REPOSITORY/FOLDER@COMMIT.

    As in renv, a colon may set the folder apart. On GitLab only a colon does, because groups may be nested.
    """
    found = _REMOTE.fullmatch(text)
    origin = (GIT_HOSTS.get(found["host"]) if found["host"] else found["kind"] or kind) if found else None
    if not found or origin not in GIT_HOSTS.values():
        name = re.split("[@#]", text)[0].rstrip("/").rpartition("/")[2].removesuffix(".git")
        return SourceWish(name, is_binding=True, obstacle=f"{text[:80]!a} names no commit on a supported host")
    repository = f"{found['owner']}/{found['name']}"
    folder = found["folder"] or ""
    if origin == "gitlab":
        repository += found["below"]
    else:
        folder = f"{found['below']}/{folder}".strip("/")
    repository = repository.removesuffix(".git")
    commit = f"refs/pull/{found['pull']}/head" if found["pull"] else found["commit"] or "HEAD"
    return SourceWish(
        package=found["package"] or (folder or repository).rpartition("/")[2],
        origin=cast(SourceOrigin, origin),
        reference=f"{repository}/{quote(commit, safe='')}",
        folder=folder,
        is_binding=True,
    )


def _split_list(text: str) -> list[str]:
    return "".join(text.split()).split(",")
