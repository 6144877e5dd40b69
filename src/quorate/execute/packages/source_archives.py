"""Downloads the sources of R packages from CRAN, Bioconductor and the hosts of git repositories."""

from __future__ import annotations

import csv
import json
import os
import re
import tarfile
from collections.abc import Awaitable, Callable
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from quorate.execute.packages import conda
from quorate.execute.packages.cache import in_thread
from quorate.files.replacement import open_replacement
from quorate.files.user_cache import cache_folder
from quorate.model.locks.environment_lock import CondaPackage
from quorate.model.locks.source_lock import SourceOrigin

MIRROR_VARIABLES = {
    "cran": "QUORATE_CRAN_MIRROR",
    "bioconductor": "QUORATE_BIOCONDUCTOR_MIRROR",
    "github": "QUORATE_GITHUB_MIRROR",
    "gitlab": "QUORATE_GITLAB_MIRROR",
    "bitbucket": "QUORATE_BITBUCKET_MIRROR",
}
BIOCONDUCTOR_SECTIONS = ("bioc", "data/annotation", "data/experiment", "workflows")
NOT_FOUND = "it was not found"
_GIT_HOSTS = {"github": "https://github.com", "gitlab": "https://gitlab.com", "bitbucket": "https://bitbucket.org"}
_GIT_PATHS = {
    "github": "{repository}/archive/{commit}.tar.gz",
    "gitlab": "{repository}/-/archive/{commit}/{name}-{commit}.tar.gz",
    "bitbucket": "{repository}/get/{commit}.tar.gz",
}
_R_WITH_MIRRORS = CondaPackage(
    "linux-64",
    "r-base-3.6.3-h7ed4ef7_1.tar.bz2",
    bytes.fromhex("8b0fbee2fe683002223cef3c5e488937536ba1eea50babe874a8771a9eb892b9"),
    24_438_360,
)
"""The R package whose mirror lists supply the default mirrors (the first entry of each list). A fixed package is used,
because a job's own R could list any URL."""
_MIRROR_LISTS = {"lib/R/doc/CRAN_mirrors.csv": "cran", "lib/R/doc/BioC_mirrors.csv": "bioconductor"}


class SourcePlace(NamedTuple):
    """A source's location. `reference` is Bioconductor's release, OWNER/REPOSITORY/REVISION for git, or else empty."""

    origin: SourceOrigin
    package: str
    version: str
    reference: str


def list_paths(place: SourcePlace) -> list[str]:
    """Return the file's possible paths on a mirror. All versions but the newest are under `Archive/`."""
    origin, package, version, reference = place
    if origin in _GIT_PATHS:
        repository, _, commit = reference.rpartition("/")
        return [_GIT_PATHS[origin].format(repository=repository, name=repository.rpartition("/")[2], commit=commit)]
    tops = [""] if origin == "cran" else [f"packages/{reference}/{section}/" for section in BIOCONDUCTOR_SECTIONS]
    file_name = f"{package}_{version}.tar.gz"
    return [f"{top}src/contrib/{name}" for top in tops for name in (file_name, f"Archive/{package}/{file_name}")]


def locate_mirror(origin: str) -> str:
    """Return the base URL that this machine uses for the origin, or "" for R's default mirror."""
    return os.environ.get(MIRROR_VARIABLES[origin]) or _GIT_HOSTS.get(origin, "")


async def download(
    origin: str, paths: list[str], target: Path, bytes_max: int, fetch: Callable[[CondaPackage], Awaitable[Path]]
) -> str:
    """Download the first of `paths` that the origin's mirror has to `target`. Return an error message or "".

    `fetch` returns the local path of a conda package, or raises a QuorateError.
    """
    if origin == "address":
        return "it is from a repository whose address is not published"
    mirror = locate_mirror(origin) or (await find_default_mirrors(fetch))[origin]
    for path in paths:
        error = await conda.download_address(f"{mirror.rstrip('/')}/{path}", target, bytes_max)
        if not re.search(r"(status |\()40[34]", error):  # object stores return 403 for a missing file
            return error
    return NOT_FOUND


async def find_default_mirrors(fetch: Callable[[CondaPackage], Awaitable[Path]]) -> dict[str, str]:
    """Return the URLs of CRAN and Bioconductor. They are cached on disk, so R's package is fetched only once."""
    stored = cache_folder() / "r-mirrors.json"
    with suppress(OSError, ValueError):
        return dict(json.loads(stored.read_bytes()))
    package = await fetch(_R_WITH_MIRRORS)
    mirrors = await in_thread(lambda: _read_default_mirrors(package))
    with suppress(OSError), open_replacement(stored) as file:
        file.write(json.dumps(mirrors).encode())
    return mirrors


def _read_default_mirrors(package: Path) -> dict[str, str]:
    mirrors = {}
    with tarfile.open(package, "r|bz2") as archive:
        for member in archive:
            if member.name in _MIRROR_LISTS and (file := archive.extractfile(member)):
                rows = csv.DictReader(file.read().decode(errors="replace").splitlines())
                mirrors[_MIRROR_LISTS[member.name]] = next(rows)["URL"]
            if len(mirrors) == len(_MIRROR_LISTS):
                break
    return mirrors
