"""Reads the version of the `Rscript` on PATH, and the packages that it would load. No code of the project runs."""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
import tempfile
from contextlib import suppress
from functools import lru_cache
from pathlib import Path
from time import monotonic
from typing import NamedTuple

from msgspec.structs import replace

from quorate.environments.conda.r_description import BASE_PACKAGES, SourceRequest, read_fields
from quorate.errors import MissingPackage, UserError
from quorate.files.saved_text import read_bytes
from quorate.model.units import MIB
from quorate.scripts.languages.r.known_packages import PACKAGE_NAME
from quorate.scripts.languages.r.records import CRAN_LABELS, VERSION, locate_record, read_record

TIMEOUT_S = 20
_REUSE_S = 600
_LIBRARY_VARIABLES = ("R_LIBS", "R_LIBS_USER", "R_LIBS_SITE")
ENGLISH_ORDER = ["a", "A", "a_c", "a1", "ab", "b", "B"]
"""A sample of words, in the order in which the R of a job sorts them."""
_ORDER_MARK = "order "
_QUESTION = (
    f"order <- paste0('{_ORDER_MARK}', paste(sort(c({', '.join(map(repr, ENGLISH_ORDER))})), collapse = ' ')); "
    "writeLines(c(as.character(getRversion()), .libPaths(), order), commandArgs(TRUE), useBytes = TRUE)"
)
_FIX = "see that `Rscript -e 1` ends without an error, or take it off PATH"


class Library(NamedTuple):
    """The user's R. `packages` maps each package to its origin, and `broken` each damaged package to its directory."""

    r_version: str
    packages: dict[str, SourceRequest]
    broken: dict[str, Path]


def read_library(project: Path) -> Library | None:
    """Return the library of the user's R, or None if they have none. Raises a UserError if R does not answer."""
    lines, cause = _ask_own_r(project)
    if cause:
        raise MissingPackage(f"your Rscript {cause}", fix=_FIX)
    if not lines:
        return None
    r_version, *folders = (line for line in lines if not line.startswith(_ORDER_MARK))
    found: dict[str, Path] = {}
    for folder in reversed(folders):  # R takes a package from the first library that has it
        with suppress(OSError):
            found |= {one.name: one for one in Path(folder).iterdir() if _is_package(one)}
    described = {name: _read_description(folder) for name, folder in found.items()}
    release = described.get("BiocVersion", {}).get("Version", "")
    packages = {name: _locate(name, fields, release) for name, fields in described.items() if fields}
    return Library(r_version, packages, {name: found[name] for name in found if name not in packages})


def ask_sort_order(project: Path) -> list[str]:
    """Return the words of ENGLISH_ORDER as the user's R sorts them, or none if there is no R that answers."""
    lines, _ = _ask_own_r(project)
    return next((line.split()[1:] for line in lines if line.startswith(_ORDER_MARK)), [])


def _ask_own_r(project: Path) -> tuple[list[str], str]:
    """Return what `_ask_r` returns for the `Rscript` on PATH, or neither lines nor a cause if there is none."""
    program = shutil.which("Rscript")
    if program is None:
        return [], ""
    command = (os.path.abspath(program), *(() if _has_own_profile(project) else ("--no-init-file",)))
    return _ask_r(command, _list_variables(), int(monotonic() // _REUSE_S))


def _has_own_profile(project: Path) -> bool:
    """Return whether R would run a profile that is the user's and not the project's. It may choose the libraries."""
    if any(os.path.lexists(folder / ".Rprofile") for folder in (project, Path())):
        return False
    profile = Path(os.path.realpath(os.path.expanduser(os.environ.get("R_PROFILE_USER") or "~/.Rprofile")))
    return not any(profile.is_relative_to(folder.resolve()) for folder in (project, Path()))


def _list_variables() -> tuple[tuple[str, str], ...]:
    """Return the environment for an R that runs in an empty directory and loads none of the user's packages."""
    variables = {**os.environ, "R_DEFAULT_PACKAGES": "NULL", "R_ENABLE_JIT": "0"}
    for name in variables.keys() & _LIBRARY_VARIABLES:
        folders = variables[name].split(os.pathsep)
        variables[name] = os.pathsep.join(os.path.abspath(one) if os.path.isdir(one) else one for one in folders)
    return tuple(sorted(variables.items()))


@lru_cache(maxsize=1)
def _ask_r(command: tuple[str, ...], variables: tuple[tuple[str, str], ...], period: int) -> tuple[list[str], str]:
    """Return R's version, library paths and sort order, or the cause of the failure.

    The result is cached per `period`, because one command locks several times. R writes it to a file, because a profile
    may print anything.
    """
    with tempfile.TemporaryDirectory(prefix="quorate-") as folder:
        answer = Path(folder, "answer")
        try:
            process = subprocess.Popen(
                [*command, "-e", _QUESTION, answer.name],
                cwd=folder,
                env=dict(variables),
                stdin=subprocess.DEVNULL,
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,
                start_new_session=True,
            )
        except OSError as error:
            return [], f"cannot be started ({error.strerror})"
        try:
            process.wait(TIMEOUT_S)
        except subprocess.TimeoutExpired:
            return [], f"did not answer within {TIMEOUT_S} s"
        finally:
            if process.returncode is None:
                os.killpg(process.pid, signal.SIGKILL)
                process.wait()
        with suppress(UserError):
            lines = os.fsdecode(read_bytes(answer, "Rscript", MIB)).splitlines()
            if lines and VERSION.fullmatch(lines[0]):
                return lines, ""
    return [], f"ended with status {process.returncode} before it named its libraries"


def _is_package(folder: Path) -> bool:
    is_named = PACKAGE_NAME.fullmatch(folder.name) and folder.name not in BASE_PACKAGES
    return bool(is_named) and any(os.path.lexists(folder / name) for name in ("DESCRIPTION", "Meta"))


def _read_description(folder: Path) -> dict[str, str]:
    """Return the fields of an installed package, or none if it is damaged."""
    with suppress(UserError):
        fields = read_fields(read_bytes(folder / "DESCRIPTION", "DESCRIPTION", MIB).decode(errors="replace"))
        is_installed = os.path.isfile(folder / "Meta" / "package.rds")
        if is_installed and fields.get("Package") == folder.name and VERSION.fullmatch(fields.get("Version", "")):
            return fields
    return {}


def _locate(name: str, fields: dict[str, str], release: str) -> SourceRequest:
    """Return where an installed package came from, judged by the fields from which renv writes its lock."""
    source = fields.get("RemoteType", "")
    if "biocViews" in fields and (not source or source.startswith("bioc")):
        source = "bioconductor"
    elif not source:
        is_published = "Repository" in fields or fields.get("Priority") == "recommended"
        source = "github" if "GithubRepo" in fields else "repository" if is_published else "local"
    record = read_record(fields, source)
    if record.repository in CRAN_LABELS:
        record.remote_repos = None  # asking that mirror would only delay the job
    origin = locate_record(name, record, release, {})
    if origin.obstacle:  # fall back to a public package of the same version
        origin = SourceRequest(name, version=record.version, recorded="your own installation")
    return replace(origin, is_installed=True)
