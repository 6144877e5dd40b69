"""Joins what the R code of a job uses with what its project declares, and compares that with the user's own R."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence

from msgspec.structs import replace

from quorate.environments.conda.interpreter_needs import InterpreterNeeds
from quorate.environments.conda.project import CondaProject
from quorate.environments.conda.r_description import SourceWish
from quorate.environments.conda.requirement import R_BASE, Need, Requirement, r_requirement
from quorate.environments.version_options import VersionOptions
from quorate.files.user_notes import VersionNote
from quorate.model.source_lock import ORIGIN_TITLES
from quorate.scripts.languages.r.declarations import RDeclarations, read_active_environment, read_r_declarations
from quorate.scripts.languages.r.known_packages import CONDA_PACKAGES, PACKAGE_NAME
from quorate.scripts.languages.r.locked_repositories import RepositoryCheck
from quorate.scripts.languages.r.usage import RUsage, Use
from quorate.scripts.user_locale import find_user_locale

_TIMEOUT_S = 5


class RNeeds(InterpreterNeeds):
    """R, and the packages that the `code` of a job loads or that its project declares. Raises a UserError."""

    def __init__(self, code: Mapping[str, bytes], project: CondaProject, options: VersionOptions) -> None:
        super().__init__("R", R_BASE, is_in_environment=project.names_any([CONDA_PACKAGES]))
        self._options = options
        self._has_project = project.folder is not None
        self._usage = RUsage(code)
        paths = project.language_files.get("R", ())
        if paths or self.is_in_environment or options.packages_from or not project.folder:
            self._declared = read_r_declarations(paths)
        else:
            self._declared = read_active_environment()
        self.snapshot = self._declared.snapshot
        self.needs_compilers = self._usage.needs_compilers
        self._repositories = RepositoryCheck(self._declared.repositories, self._declared.wishes)
        if not options.nearest:
            self._declared.wishes |= self._repositories.list_obstacles()

    def add_sought(self, packages: Sequence[str]) -> None:
        self._usage.uses += (Use(name, "dependencies", True) for name in packages if PACKAGE_NAME.fullmatch(name))

    def list_requirements(self) -> Iterable[Requirement]:
        """The project's own package is none of them. The job installs it when the code loads it."""
        declared = self._declared
        wishes = {name.lower(): wish for name, wish in (self._usage.wishes | declared.wishes).items()}
        requirements = [
            one for one in _list_requirements(self._usage, declared) if one.label != (declared.own_package or None)
        ]
        for one in requirements:
            if one.if_missing and self.is_package(one.name):
                wish = wishes.get(one.label.lower(), SourceWish(one.label))
                self.sources[one.name] = self.sources.get(one.name) or replace(wish, package=one.label)
        self.other_sources = [wish for name, wish in wishes.items() if f"r-{name}" not in self.sources]
        return requirements

    def find_recorded_versions(self, requirements: Sequence[Requirement]) -> dict[str, str]:
        """Return what notebooks have recorded, unless the project names a version of R or a date."""
        return {} if _is_pinned(requirements) or self.snapshot else self._usage.recorded_r

    def is_package(self, name: str) -> bool:
        return name.startswith("r-")

    def list_origins(self, version: str, requirements: Sequence[Requirement]) -> list[str]:
        recorded = self.find_recorded_versions(requirements)
        notebooks = [path for path, minor in recorded.items() if version.startswith(f"{minor}.")]
        return [*self._declared.sources, *notebooks[:1]]

    @property
    def default_origin(self) -> str:
        return "its library() calls" if self._usage.uses else super().default_origin

    def warn_of_replaced(self, prebuilt: Collection[str], built: Collection[str]) -> Iterable[str]:
        return self._repositories.warn_of_replaced(prebuilt, built)

    def warn_of_lock(self, versions: Mapping[str, str], requirements: Sequence[Requirement]) -> Iterator[str]:
        """Warn of packages from another source, and of the user's own R and its settings."""
        for name, wish in self.sources.items():
            if wish.reference and wish.origin != "bioconductor" and not wish.version and name in versions:
                said = f"the code would install {wish.package} from {ORIGIN_TITLES[wish.origin]}"
                yield VersionNote(f"{said}, but the job has {versions[name]} from conda-forge")
        if not self._has_project:
            return
        # The user's own version matters only if nothing has decided on that of the job.
        if not (_is_pinned(requirements) or self._options.as_of or self.snapshot or self._usage.recorded_r):
            yield from warn_of_other_r(versions[R_BASE])
        yield from warn_of_own_settings()


def _is_pinned(requirements: Sequence[Requirement]) -> bool:
    return any(one.name == R_BASE and one.is_exact for one in requirements)


def _list_requirements(usage: RUsage, declared: RDeclarations) -> Iterator[Requirement]:
    """Yield the requirements of an R job. Those with `if_missing` are named by the user, and so are worth a build."""
    yield Requirement(R_BASE)
    # R starts `which` while it loads its package utils.
    yield Requirement("which", need="optional", if_missing="conda-forge does not have the program which")
    for package, place, is_sure in usage.uses:
        version = f"=={wish.version}" if (wish := usage.wishes.get(package)) and wish.version else ""
        source = place.rpartition(":")[0] if version else place
        need: Need = "required" if is_sure else "declared" if version else "optional"
        yield _name_for_user(r_requirement(package, need, source, version))
    yield from (_name_for_user(one) if one.need != "constraint" else one for one in declared.requirements)
    yield from (r_requirement(package, "optional", "") for package in usage.guesses)
    if any(use.package == "rmarkdown" for use in usage.uses):
        yield Requirement("pandoc", need="optional")
        yield Requirement("gmp", need="optional")  # some builds of pandoc 2 link it, and do not say so


def _name_for_user(one: Requirement) -> Requirement:
    return (
        one if one.name == R_BASE else replace(one, if_missing=f"conda-forge does not have the R package {one.label}")
    )


def warn_of_other_r(version: str) -> list[str]:
    """Return a warning if the Rscript on PATH has another minor version than `version`, which nobody has pinned."""
    own = _read_own_version()
    if not own or own.split(".")[:2] == version.split(".")[:2]:
        return []
    fix = f"to keep yours, write r-base={own.rpartition('.')[0]} into environment.yml"
    return [f"your Rscript is {own}, but the job has R {version}, so results may differ; {fix}"]


def warn_of_own_settings() -> Iterator[str]:
    """Yield a warning for each setting that the user's R takes from outside the project."""
    for name in (".Rprofile", ".Renviron"):
        home_file = os.path.expanduser(f"~/{name}")
        # R reads only the file of the working folder if there is one.
        if os.path.isfile(home_file) and os.path.getsize(home_file) and not os.path.exists(name):
            yield f"the job does not read your ~/{name}; if the analysis depends on it, give the project a {name}"
    for category in ("LC_TIME", "LC_COLLATE"):
        locale = find_user_locale(category)
        if not re.match(r"(C|POSIX|en)(?![A-Za-z])", locale):
            yield f"the job's R names months and sorts text as in English, unlike your locale {locale[:40]}"
            break


def _read_own_version() -> str:
    if not (program := shutil.which("Rscript")):
        return ""
    try:  # with this option, Rscript starts neither R nor a profile
        done = subprocess.run([program, "--version"], stdin=subprocess.DEVNULL, capture_output=True, timeout=_TIMEOUT_S)
    except (OSError, subprocess.TimeoutExpired):
        return ""
    found = re.search(rb"version (\d+\.\d+\.\d+)", done.stdout + done.stderr)  # older ones write to stderr
    return found[1].decode() if found else ""
