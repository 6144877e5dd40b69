"""Parses the DESCRIPTION file of an R package, and git references in the syntax of the R package `remotes`."""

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
"""The suffix for a package name that a run only tested for. The job runs without the package if it is unavailable."""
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


class SourceRequest(msgspec.Struct, frozen=True):
    """A request for the source of an R package. The fields are those of a `SourceArchive`, but may be empty.

    A CRAN package without a `version` is also searched on Bioconductor, whose release is `release`. `is_binding`
    forbids using conda-forge's package of that name instead. `obstacle` explains why the source is unavailable.
    `addresses` maps the repository or file URLs in the project's lock file to their names for messages. `recorded`
    names the repository that the lock file records, or is empty if that seems to be a CRAN mirror. `is_installed` means
    that the request comes from the user's R library, and may be dropped if it cannot be met.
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
    """Return the version bound of each dependency, including R, in the fields `keys`. Raises InvalidField."""
    found: dict[str, str] = {}
    for entry in filter(None, (entry for key in keys for entry in _split_list(fields.get(key, "")))):
        if not (parts := _DEPENDENCY.fullmatch(entry)):
            fix = "write it like dplyr (>= 1.0.0), with commas between the packages"
            raise InvalidField(f"{entry[:60]!r} does not name an R package", field=source, fix=fix)
        if parts["name"] not in BASE_PACKAGES:
            version = parts["version"] or ""
            found[parts["name"]] = found.get(parts["name"]) or ("" if "r" in version else version)
    return found


def list_remotes(fields: Mapping[str, str]) -> Iterator[SourceRequest]:
    for entry in filter(None, _split_list(fields.get("Remotes", ""))):
        if not entry.startswith(("bioc::", "cran::")):  # those are found by their names
            yield parse_remote(entry)


def parse_remote(text: str, kind: str = "github") -> SourceRequest:
    """Parse a git reference such as OWNER/REPOSITORY/DIRECTORY@COMMIT into a request with `is_binding` set.

    As in renv, a colon may precede the directory. On GitLab the colon is required, because groups may be nested.
    """
    found = _REMOTE.fullmatch(text)
    origin = (GIT_HOSTS.get(found["host"]) if found["host"] else found["kind"] or kind) if found else None
    if not found or origin not in GIT_HOSTS.values():
        name = re.split("[@#]", text)[0].rstrip("/").rpartition("/")[2].removesuffix(".git")
        return SourceRequest(name, is_binding=True, obstacle=f"{text[:80]!a} names no commit on a supported host")
    repository = f"{found['owner']}/{found['name']}"
    folder = found["folder"] or ""
    if origin == "gitlab":
        repository += found["below"]
    else:
        folder = f"{found['below']}/{folder}".strip("/")
    repository = repository.removesuffix(".git")
    commit = f"refs/pull/{found['pull']}/head" if found["pull"] else found["commit"] or "HEAD"
    return SourceRequest(
        package=found["package"] or (folder or repository).rpartition("/")[2],
        origin=cast(SourceOrigin, origin),
        reference=f"{repository}/{quote(commit, safe='')}",
        folder=folder,
        is_binding=True,
    )


def _split_list(text: str) -> list[str]:
    return "".join(text.split()).split(",")
