"""Reads what a project declares about R: a lock, install.R, DESCRIPTION or runtime.txt."""

from __future__ import annotations

import configparser
import os
import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from pathlib import Path

import msgspec

from quorate.environments.conda.environment_files import FILE_BYTES_MAX
from quorate.environments.conda.r_description import (
    BASE_PACKAGES,
    SourceRequest,
    list_dependencies,
    list_remotes,
    read_fields,
)
from quorate.environments.conda.requirement import Need, Requirement, r_requirement
from quorate.errors import InvalidField
from quorate.files.file_formatting import printable
from quorate.files.operating_system import relative_path
from quorate.files.saved_text import read_bytes
from quorate.files.user_notes import VersionNote
from quorate.model.text_encodings import plain_bytes
from quorate.scripts.languages.r.known_packages import PACKAGE_NAME
from quorate.scripts.languages.r.records import VERSION, PackageRecord, locate_record, read_record
from quorate.scripts.languages.r.usage import RUsage

_RUNTIME = re.compile(r"r-(?:(?P<version>\d(?:\.\d+){0,2})(?:-|$))?(?P<date>\d{4}-\d\d-\d\d)?")
_INSTALLERS = ("renv", "remotes", "devtools", "BiocManager")
"""A job installs no packages, so it needs these installers only if its own code uses them."""


@dataclass
class RDeclarations:
    """The R version and the packages that a project declares.

    `wishes` maps a package to its requested source, if the project states a version or an origin. `snapshot` is the
    date of the project's CRAN snapshot. `own_package` is the project's name, if the project is a package. If there is a
    lock file, `is_locked` is set, and each locked package only constrains the version without being required.
    """

    requirements: list[Requirement] = field(default_factory=list)
    wishes: dict[str, SourceRequest] = field(default_factory=dict)
    sources: list[str] = field(default_factory=list)
    snapshot: datetime | None = None
    own_package: str = ""
    is_locked: bool = False


class _LockedR(msgspec.Struct, rename="pascal"):
    version: str
    repositories: list[dict[str, object]] | dict[str, object] | None = None

    def list_repositories(self) -> dict[str, object]:
        if isinstance(self.repositories, list):
            return {str(one.get("Name")): one.get("URL") for one in self.repositories}
        return self.repositories or {}


class _RenvLock(msgspec.Struct, rename="pascal"):
    r: _LockedR
    bioconductor: dict[str, object] | None = None
    packages: dict[str, PackageRecord] = {}


def read_r_declarations(paths: Sequence[Path]) -> RDeclarations:
    """Read the R declarations in these project files. Raises a UserError if a file is unreadable or malformed."""
    declared = RDeclarations()
    readers = {"DESCRIPTION": _read_description, "runtime.txt": _read_runtime, "packrat.lock": _read_packrat_lock}
    for path in paths:
        read = _read_install_script if path.suffix.lower() == ".r" else readers.get(path.name, _read_renv_lock)
        read(_text_of(path), path.name, declared)
        declared.sources.append(path.name)
    return declared


def warn_of_profile(lock: Path) -> Iterator[VersionNote]:
    """Yield a warning if renv would use the lock file of an active profile instead of this one."""
    chooser = lock.with_name("renv") / "profile"
    name = os.environ.get("RENV_PROFILE") or (_text_of(chooser).strip() if chooser.is_file() else "")
    other = lock.with_name("renv") / "profiles" / name / "renv.lock"
    if name not in ("", "default") and os.path.isfile(other):
        public = "the job has the packages of renv.lock, and not those of renv's active profile"
        yield VersionNote(f"{public}; fix: pass --packages-from {printable(relative_path(other))}", public)


def _text_of(path: Path) -> str:
    """Read a project file, replacing invalid bytes. R files are often Latin-1, but package names are ASCII."""
    return plain_bytes(read_bytes(path, path.name, FILE_BYTES_MAX)).decode(errors="replace")


def _read_renv_lock(text: str, source: str, declared: RDeclarations) -> None:
    fix = "write it again with renv::snapshot()"
    try:
        is_old = re.match(r"\s*\[(renv|R)\]", text)
        lock = _parse_old_renv_lock(text) if is_old else msgspec.json.decode(text, type=_RenvLock)
    except (msgspec.MsgspecError, configparser.Error, RecursionError) as error:
        raise InvalidField(
            f"the file is not a valid renv lock file: {' '.join(str(error).split())[:120]}", field=source, fix=fix
        ) from None
    _add_lock(lock, source, declared, fix)


def _parse_old_renv_lock(text: str) -> _RenvLock:
    """Parse the INI format of early renv versions, which has the same fields as the JSON format."""
    parser = configparser.RawConfigParser()
    parser.optionxform = str  # type: ignore[assignment, method-assign]
    parser.read_string(text)
    packages = {name.split("/")[-1]: dict(parser[name]) for name in parser if name.startswith("R/Package/")}
    release = re.search(r"/packages/(\d+\.\d+)/", parser.get("Bioconductor", "Repositories", fallback=""))
    versions = {"R": {"Version": parser.get("R", "Version")}, "Bioconductor": {"Version": release and release[1]}}
    return msgspec.convert({**versions, "Packages": packages}, _RenvLock)


def _read_packrat_lock(text: str, source: str, declared: RDeclarations) -> None:
    head, *entries = map(read_fields, re.split(r"\n\s*\n", text.strip()))
    packages = {entry.get("Package", ""): read_record(entry, entry.get("Source", "")) for entry in entries}
    release = re.search(r"/packages/(\d+\.\d+)/", head.get("Repos", ""))
    lock = _RenvLock(_LockedR(head.get("RVersion", "")), {"Version": release and release[1]}, packages)
    _add_lock(lock, source, declared, "write it again with packrat::snapshot()")


def _add_lock(lock: _RenvLock, source: str, declared: RDeclarations, fix: str) -> None:
    declared.is_locked = True
    release = str((lock.bioconductor or {}).get("Version"))
    for name, package in {**lock.packages, "R": PackageRecord(lock.r.version)}.items():
        if not VERSION.fullmatch(package.version) or not (name == "R" or PACKAGE_NAME.fullmatch(name)):
            what = f"{name[:40]!r} {package.version[:40]!r} is not a package with a version"
            raise InvalidField(what, field=source, fix=fix)
        if name in BASE_PACKAGES or name in ("renv", "packrat"):
            continue
        need: Need = "declared" if name == "R" else "constraint"
        declared.requirements.append(r_requirement(name, need, source, f"=={package.version}"))
        if name != "R":
            declared.wishes[name] = locate_record(name, package, release, lock.r.list_repositories())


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
    declared.wishes = {remote.package: remote for remote in list_remotes(fields)} | declared.wishes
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
