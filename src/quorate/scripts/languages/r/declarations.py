"""Reads what a project declares about R: a lock, install.R, DESCRIPTION, runtime.txt, or the active environment."""

from __future__ import annotations

import configparser
import os
import re
from collections.abc import Sequence
from dataclasses import dataclass, field
from datetime import datetime
from pathlib import Path

import msgspec
from msgspec.structs import replace

from quorate.environments.conda.environment_files import FILE_BYTES_MAX
from quorate.environments.conda.r_description import (
    BASE_PACKAGES,
    SourceWish,
    list_dependencies,
    list_remotes,
    parse_remote,
    read_fields,
)
from quorate.environments.conda.requirement import R_BASE, Requirement, r_requirement
from quorate.errors import InvalidField
from quorate.files.saved_text import read_bytes
from quorate.model.text_encodings import plain_bytes
from quorate.scripts.languages.r.known_packages import PACKAGE_NAME
from quorate.scripts.languages.r.locked_repositories import LockedRepository
from quorate.scripts.languages.r.usage import RUsage

ACTIVE_ENVIRONMENT = "the active conda environment"
_VERSION = re.compile(r"\d+([.-]\d+){0,7}")
_RUNTIME = re.compile(r"r-(?:(?P<version>\d(?:\.\d+){0,2})(?:-|$))?(?P<date>\d{4}-\d\d-\d\d)?")
_ONLY_LIKE_BIOCONDUCTOR = re.compile(r"(?i)bioc(?!onductor|soft|ann|exp|workflows|books|containers|extra|$)")
_INSTALLERS = ("renv", "remotes", "devtools", "BiocManager")
"""A job installs nothing, so it needs these only if its own code uses them."""


@dataclass
class RDeclarations:
    """What a project declares about R and its packages.

    `wishes` says where the source of a package is, if the project states a version or an origin. `snapshot` is the day
    of CRAN that the project names. `own_package` is the name of the project, if that is a package. `repositories`
    says where a lock has those packages from that a public package of the same name could replace.
    """

    requirements: list[Requirement] = field(default_factory=list)
    wishes: dict[str, SourceWish] = field(default_factory=dict)
    sources: list[str] = field(default_factory=list)
    snapshot: datetime | None = None
    own_package: str = ""
    repositories: dict[str, LockedRepository] = field(default_factory=dict)


class _LockedPackage(msgspec.Struct, rename="pascal"):
    version: str
    source: str = "Repository"
    repository: str | None = None
    remote_host: str | None = None
    remote_username: str | None = None
    remote_repo: str | None = None
    remote_repos: object = None
    remote_url: str | None = None
    remote_sha: str | None = None
    remote_subdir: str | None = None
    git_branch: str | None = msgspec.field(name="git_branch", default=None)


class _LockedR(msgspec.Struct, rename="pascal"):
    version: str
    repositories: list[dict[str, object]] | dict[str, object] | None = None

    def find_repository(self, package: _LockedPackage) -> LockedRepository:
        """Return the repository that the lock records for a package."""
        listed = self.repositories or {}
        if isinstance(listed, list):
            listed = {str(one.get("Name")): one.get("URL") for one in listed}
        label = package.repository or ""
        for address in (label, package.remote_repos, listed.get(label)):
            if isinstance(address, str) and "/" in address:
                return LockedRepository(label, (address,), is_doubtful=label != "CRAN")
        if label in ("", "RSPM"):
            # Posit's server marks its packages so under any name of the repository, and renv then tries each one.
            addresses = (str(one) for name, one in listed.items() if "/" in str(one) and not name.startswith("BioC"))
            return LockedRepository(label, tuple(addresses), is_doubtful=False)
        return LockedRepository(label, (), is_doubtful=label != "CRAN")


class _RenvLock(msgspec.Struct, rename="pascal"):
    r: _LockedR
    bioconductor: dict[str, object] | None = None
    packages: dict[str, _LockedPackage] = {}


def read_r_declarations(paths: Sequence[Path]) -> RDeclarations:
    """Read the R declarations in these project files.

    Raises a UserError if a file cannot be read or has another form.
    """
    declared = RDeclarations()
    readers = {"DESCRIPTION": _read_description, "runtime.txt": _read_runtime, "packrat.lock": _read_packrat_lock}
    for path in paths:
        read = _read_install_script if path.suffix.lower() == ".r" else readers.get(path.name, _read_renv_lock)
        read(_text_of(path), path.name, declared)
        declared.sources.append(path.name)
    return declared


def read_active_environment() -> RDeclarations:
    """Return the versions of R and its packages in the activated conda environment.

    It may serve many projects, so only the packages that the job uses are taken.
    """
    prefix = os.environ.get("CONDA_PREFIX")
    records = sorted(Path(prefix, "conda-meta").glob("r-*-*-*.json")) if prefix else []
    versions = {name: version for name, version, _ in (record.stem.rsplit("-", 2) for record in records)}
    if R_BASE not in versions:
        return RDeclarations()
    pins = [
        Requirement(name, f"=={version}", need="constraint", source=ACTIVE_ENVIRONMENT)
        for name, version in versions.items()
    ]
    return RDeclarations(pins, sources=[ACTIVE_ENVIRONMENT])


def _text_of(path: Path) -> str:
    """Read a project file as text, and replace invalid bytes.

    R files are often in Latin-1. The names of packages are ASCII, so other bytes do not matter.
    """
    return plain_bytes(read_bytes(path, path.name, FILE_BYTES_MAX)).decode(errors="replace")


def _read_renv_lock(text: str, source: str, declared: RDeclarations) -> None:
    fix = "write it again with renv::snapshot()"
    try:
        is_old = re.match(r"\s*\[(renv|R)\]", text)
        lock = _parse_old_renv_lock(text) if is_old else msgspec.json.decode(text, type=_RenvLock)
    except (msgspec.MsgspecError, configparser.Error, RecursionError) as fault:
        raise InvalidField(
            f"the file is not a valid renv lock file: {' '.join(str(fault).split())[:120]}", field=source, fix=fix
        ) from None
    _add_lock(lock, source, declared, fix)


def _parse_old_renv_lock(text: str) -> _RenvLock:
    """Parse the INI format of renv's first versions, which has the fields of today's format."""
    parser = configparser.RawConfigParser()
    parser.optionxform = str  # type: ignore[assignment, method-assign]
    parser.read_string(text)
    packages = {name.split("/")[-1]: dict(parser[name]) for name in parser if name.startswith("R/Package/")}
    release = re.search(r"/packages/(\d+\.\d+)/", parser.get("Bioconductor", "Repositories", fallback=""))
    versions = {"R": {"Version": parser.get("R", "Version")}, "Bioconductor": {"Version": release and release[1]}}
    return msgspec.convert({**versions, "Packages": packages}, _RenvLock)


def _read_packrat_lock(text: str, source: str, declared: RDeclarations) -> None:
    head, *entries = map(read_fields, re.split(r"\n\s*\n", text.strip()))
    packages = {
        entry.get("Package", ""): _LockedPackage(
            version=entry.get("Version", ""),
            source=entry.get("Source", ""),
            remote_username=entry.get("GithubUsername") or entry.get("RemoteUsername"),
            remote_repo=entry.get("GithubRepo") or entry.get("RemoteRepo"),
            remote_sha=entry.get("GithubSha1") or entry.get("RemoteSha"),
            remote_subdir=entry.get("GithubSubdir") or entry.get("RemoteSubdir"),
        )
        for entry in entries
    }
    release = re.search(r"/packages/(\d+\.\d+)/", head.get("Repos", ""))
    lock = _RenvLock(_LockedR(head.get("RVersion", "")), {"Version": release and release[1]}, packages)
    _add_lock(lock, source, declared, "write it again with packrat::snapshot()")


def _add_lock(lock: _RenvLock, source: str, declared: RDeclarations, fix: str) -> None:
    for name, package in {**lock.packages, "R": _LockedPackage(lock.r.version)}.items():
        if not _VERSION.fullmatch(package.version) or not (name == "R" or PACKAGE_NAME.fullmatch(name)):
            what = f"{name[:40]!r} {package.version[:40]!r} is not a package with a version"
            raise InvalidField(what, field=source, fix=fix)
        if name in BASE_PACKAGES or name in ("renv", "packrat"):
            continue
        declared.requirements.append(r_requirement(name, "declared", source, f"=={package.version}"))
        if name != "R":
            declared.wishes[name] = _locate_locked(name, package, str((lock.bioconductor or {}).get("Version")))
            declared.repositories.pop(name, None)
            if not declared.wishes[name].is_binding or _ONLY_LIKE_BIOCONDUCTOR.match(package.repository or ""):
                declared.repositories[name] = lock.r.find_repository(package)


def _locate_locked(name: str, package: _LockedPackage, release: str) -> SourceWish:
    """Return where a package of renv.lock is. `release` is the lock's release of Bioconductor, if it has one."""
    source = package.source.lower()
    if source == "bioconductor" or (package.repository or "").lower().startswith("bioc"):
        stated = re.search(r"(\d+)[._](\d+)", f"{package.git_branch} {package.repository} {release}")
        release = ".".join(stated.groups()) if stated else ""
        return SourceWish(name, "bioconductor", package.version, release, is_binding=True)
    # R-universe is a repository too, and its packages record their commits. pak records the version in their place.
    has_commit = re.fullmatch("[0-9a-f]{7,40}", package.remote_sha or "")
    is_own_host = package.remote_host and not re.search(
        r"\b(github\.com|gitlab\.com|bitbucket\.org)", package.remote_host
    )
    if has_commit and not is_own_host and (package.remote_url or package.remote_repo):
        place = f"{package.remote_username}/{package.remote_repo}" if package.remote_repo else package.remote_url
        folder = f"/{package.remote_subdir}" if package.remote_subdir else ""
        wish = parse_remote(f"{place}{folder}@{package.remote_sha}", source)
        return replace(wish, package=name, version=package.version, is_binding=source != "repository")
    if source in ("repository", "cran", "rspm", "standard"):
        return SourceWish(name, version=package.version)
    return SourceWish(name, is_binding=True, obstacle=f"its source is {package.source[:40]!a}, without a public commit")


def _read_install_script(text: str, source: str, declared: RDeclarations) -> None:
    usage = RUsage({"install.R": text.encode()})
    declared.wishes = usage.wishes | declared.wishes
    for name in dict.fromkeys(use.package for use in usage.uses):
        if name in usage.wishes and (version := usage.wishes[name].version):
            declared.requirements.append(r_requirement(name, "declared", source, f"=={version}"))
        elif name not in _INSTALLERS:
            declared.requirements.append(r_requirement(name, "optional", source))


def _read_description(text: str, source: str, declared: RDeclarations) -> None:
    fields = read_fields(text)
    declared.own_package = fields.get("Package", "")
    declared.wishes = {wish.package: wish for wish in list_remotes(fields)} | declared.wishes
    for name, version in list_dependencies(fields, ("Depends", "Imports", "LinkingTo"), source).items():
        declared.requirements.append(r_requirement(name, "declared" if version else "optional", source, version))


def _read_runtime(text: str, source: str, declared: RDeclarations) -> None:
    found = _RUNTIME.fullmatch(text.strip())
    try:
        if not found:
            raise ValueError
        declared.snapshot = datetime.fromisoformat(f"{found['date']}T23:59:59Z") if found["date"] else None
    except ValueError:
        what = f"{text.strip()[:40]!r} does not name a version of R and a date"
        raise InvalidField(what, field=source, fix="write it like r-4.1-2021-10-01") from None
    if found["version"]:
        declared.requirements.append(r_requirement("R", "declared", source, f"{found['version']}.*"))
