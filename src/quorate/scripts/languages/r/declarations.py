"""Reads what a project declares about R: renv.lock, install.R, DESCRIPTION, runtime.txt, or the active environment."""

from __future__ import annotations

import os
import re
from collections.abc import Sequence
from dataclasses import dataclass, field
from datetime import datetime
from pathlib import Path

import msgspec

from quorate.environments.conda.environment_files import FILE_BYTES_MAX
from quorate.environments.conda.requirement import R_BASE, Requirement, r_requirement
from quorate.errors import InvalidField
from quorate.files.saved_text import read_bytes
from quorate.model.text_encodings import plain_bytes
from quorate.scripts.languages.r.known_packages import BASE_PACKAGES, PACKAGE_NAME
from quorate.scripts.languages.r.usage import RUsage

ACTIVE_ENVIRONMENT = "the active conda environment"
_VERSION = re.compile(r"\d+([.-]\d+){0,7}")
_RUNTIME = re.compile(r"r-(?:(?P<version>\d(?:\.\d+){0,2})(?:-|$))?(?P<date>\d{4}-\d\d-\d\d)?")
_DEPENDENCY = re.compile(r"(?P<name>[\w.]+)(?:\((?P<version>[<>=]=?\d[\d.-]*)\))?", re.ASCII)
_INSTALLERS = ("renv", "remotes", "devtools", "BiocManager")
"""A job installs nothing, so it needs these only if its own code uses them."""


@dataclass
class RDeclarations:
    """What a project declares about R and its packages.

    `origins` has, for each package that is not from CRAN, where it is from and the file that says so. `snapshot` is the
    day of CRAN that the project names. `own_package` is the name of the project, if that is a package.
    """

    requirements: list[Requirement] = field(default_factory=list)
    origins: dict[str, tuple[str, str]] = field(default_factory=dict)
    sources: list[str] = field(default_factory=list)
    snapshot: datetime | None = None
    own_package: str = ""


class _LockedPackage(msgspec.Struct, rename="pascal"):
    version: str
    source: str = "Repository"
    repository: str | None = None


class _LockedR(msgspec.Struct, rename="pascal"):
    version: str


class _RenvLock(msgspec.Struct, rename="pascal"):
    r: _LockedR
    packages: dict[str, _LockedPackage] = {}


def read_r_declarations(paths: Sequence[Path]) -> RDeclarations:
    """Read the R declarations in these project files.

    Raises a UserError if a file cannot be read or has another form.
    """
    declared = RDeclarations()
    readers = {"DESCRIPTION": _read_description, "runtime.txt": _read_runtime}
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
        lock = msgspec.json.decode(text, type=_RenvLock)
    except (msgspec.MsgspecError, RecursionError) as fault:
        raise InvalidField(
            f"the file is not a valid renv lock file: {str(fault)[:120]}", field=source, fix=fix
        ) from None
    for name, package in {**lock.packages, "R": _LockedPackage(lock.r.version)}.items():
        if not _VERSION.fullmatch(package.version) or not (name == "R" or PACKAGE_NAME.fullmatch(name)):
            what = f"{name[:40]!r} {package.version[:40]!r} is not a package with a version"
            raise InvalidField(what, field=source, fix=fix)
        if name in BASE_PACKAGES or name == "renv":
            continue
        if origin := _origin_of(package):
            declared.origins[name] = (origin, source)
        else:
            declared.requirements.append(r_requirement(name, "declared", source, f"=={package.version}"))


def _origin_of(package: _LockedPackage) -> str:
    if package.source == "Bioconductor" or (package.repository or "").lower().startswith("bioc"):
        return "Bioconductor"
    if package.source.lower() in ("repository", "cran", "rspm", "standard"):
        return ""
    return package.source if package.source in ("GitHub", "GitLab", "Bitbucket") else "a source other than CRAN"


def _read_install_script(text: str, source: str, declared: RDeclarations) -> None:
    usage = RUsage({"install.R": text.encode()})
    declared.origins |= {name: (origin, source) for name, origin in usage.origins.items() if origin != "Bioconductor"}
    for name in dict.fromkeys(use.package for use in usage.uses):
        if version := usage.versions.get(name):
            declared.requirements.append(r_requirement(name, "declared", source, f"=={version}"))
        elif name not in _INSTALLERS and name not in declared.origins:
            declared.requirements.append(r_requirement(name, "optional", source))


def _read_description(text: str, source: str, declared: RDeclarations) -> None:
    fields = dict(re.findall(r"(?m)^(\w+):(.*(?:\n[ \t].*)*)", text))
    lists = {key: "".join(value.split()).split(",") for key, value in fields.items()}
    declared.own_package = fields.get("Package", "").strip()
    remotes = {re.split("[@#]", remote)[0].rpartition("/")[2] for remote in lists.get("Remotes", ())}
    for entry in filter(None, (*lists.get("Depends", ()), *lists.get("Imports", ()))):
        found = _DEPENDENCY.fullmatch(entry)
        if not found:
            fix = "write it like dplyr (>= 1.0.0), with commas between the packages"
            raise InvalidField(f"{entry[:60]!r} does not name an R package", field=source, fix=fix)
        name = found["name"]
        version = found["version"] or ""
        if name in remotes:
            declared.origins.setdefault(name, ("a git repository", source))
        elif name not in BASE_PACKAGES:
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
