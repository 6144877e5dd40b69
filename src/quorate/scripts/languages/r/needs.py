"""Derives an R job's requirements from its code, its project's declarations and the user's installed packages."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from msgspec.structs import replace

from quorate.environments.conda.interpreter_needs import InterpreterNeeds
from quorate.environments.conda.project import CondaProject
from quorate.environments.conda.r_description import OPTIONAL_MARK, SourceRequest
from quorate.environments.conda.requirement import R_BASE, Need, Requirement, disagree, r_requirement
from quorate.environments.version_options import Mismatch, VersionOptions
from quorate.errors import QuorateError, UserError
from quorate.files.file_formatting import some
from quorate.files.user_notes import VersionNote
from quorate.model.locks.source_lock import ORIGIN_TITLES
from quorate.scripts.languages.r.declarations import RDeclarations, read_r_declarations, warn_of_profile
from quorate.scripts.languages.r.known_packages import CONDA_PACKAGES, PACKAGE_NAME
from quorate.scripts.languages.r.library import Library, read_library
from quorate.scripts.languages.r.library_versions import OWN_LIBRARY, LibraryPins
from quorate.scripts.languages.r.usage import RUsage, Use

_RECOMMENDED = {
    *("KernSmooth", "MASS", "Matrix", "boot", "class", "cluster", "codetools", "foreign", "lattice", "mgcv", "nlme"),
    *("nnet", "rpart", "spatial", "survival"),
}
"""Every R installation has these packages, so they are no evidence that the project uses the installed library."""
_STEP_SUFFIXES = (".r", ".rmd", ".qmd", ".ipynb")
_PROJECT_LOADERS = ("devtools", "pkgload", "remotes")


class RNeeds(InterpreterNeeds):
    """The requirements for R and the packages that a job's `code` loads or its project declares. Raises a UserError."""

    def __init__(self, code: Mapping[str, bytes], project: CondaProject, options: VersionOptions) -> None:
        super().__init__("R", R_BASE, is_in_environment=project.names_any([CONDA_PACKAGES]))
        self._options = options
        self._usage = RUsage(code)
        self._has_r_step = any(path.lower().endswith(_STEP_SUFFIXES) for path in project.step_paths & code.keys())
        paths = project.language_files.get("R", ())
        self._declared = read_r_declarations(paths)
        if self._declared.is_locked and not options.packages_from:
            self.warnings += warn_of_profile(paths[0])
        if self._declared.is_locked and project.folder:
            self._prefer_lock(project.folder, paths[0].name)
        self._is_activated = project.environment is not None and project.environment.is_installed
        self._in_environment = project.environment.requirements if project.environment else ()
        self.snapshot = self._declared.snapshot
        self.needs_compilers = self._usage.needs_compilers
        self._library: LibraryPins | None = None
        is_decided = self._declared.is_locked or self.snapshot or options.as_of or options.packages_from
        if project.folder and not is_decided:
            try:
                self._library = self._pin_library(project.folder)
            except UserError as error:
                public = "the versions of R and its packages were not compared with those of the author"
                message = f"{error.message}, so the job may have other versions than you; fix: {error.fix}"
                self.warnings.append(VersionNote(message, public))

    def _prefer_lock(self, folder: Path, lock: str) -> None:
        """Ignore other files' R versions, such as Binder's in runtime.txt, if the user's R matches the lock file."""
        of_r = [one for one in self._declared.requirements if one.name == R_BASE]
        if other := next((one for one in of_r[1:] if disagree(of_r[0], one)), None):
            with suppress(UserError):
                if (library := read_library(folder)) and of_r[0].version == f"=={library.r_version}":
                    self._declared.requirements[:] = [one for one in self._declared.requirements if one not in of_r[1:]]
                    self._declared.snapshot = None
                    self.warnings.append(f"{lock} and your Rscript have R {library.r_version}, unlike {other.source}")

    def _pin_library(self, folder: Path) -> LibraryPins | None:
        """Return the versions in the user's R library, or None if the project evidently does not use that library."""
        library = read_library(folder)
        if library is None:
            return None
        stated = [*_list_requirements(self._usage, self._declared), *self._list_environment_pins(library)]
        pins = LibraryPins(library, stated, self._list_source_specs())
        loaded = {use.package for use in self._usage.uses if use.is_sure} - {self._declared.own_package}
        cause = "" if pins.fits_r else f"the project asks for another R than {library.r_version}"
        lacking = loaded.difference(library.packages, library.broken)
        if lacking and loaded - lacking <= _RECOMMENDED:
            cause = f"it lacks {some(sorted(lacking))}"
        if cause:
            message = "the job does not take the versions of {}, because " + cause
            self.warnings.append(VersionNote(message.format(OWN_LIBRARY), message.format("the author's R library")))
            return None
        # A package from outside CRAN may be private, so it is locked only if the code surely loads it.
        own = {name for name, spec in library.packages.items() if spec.reference or spec.recorded}
        uses = [use for use in self._usage.uses if use.is_sure or use.package not in own]
        # Local runs work without the packages that the library lacks, so keep those only if an R step surely loads
        # them.
        installed = {*library.packages, *library.broken, self._declared.own_package}
        self._usage.uses[:] = [use for use in uses if use.package in installed or (use.is_sure and self._has_r_step)]
        return pins

    def _list_environment_pins(self, library: Library) -> Iterable[Requirement]:
        """Return the environment's requirements. An installed package is omitted if `install.packages` replaced it."""
        if not self._is_activated:
            return self._in_environment
        installed = {f"r-{name.lower()}": spec.version.replace("-", "_") for name, spec in library.packages.items()}
        return [
            one
            for one in self._in_environment
            if one.name not in installed or one.version == f"=={installed[one.name]}"
        ]

    def _list_source_specs(self) -> dict[str, SourceRequest]:
        """Return the package sources that the code or the project requests (their `wishes`), by conda package name."""
        return {f"r-{name.lower()}": spec for name, spec in (self._usage.wishes | self._declared.wishes).items()}

    def add_sought(self, packages: Sequence[str]) -> None:
        """Require the R packages that an earlier run tried to load."""
        for sought in packages:
            name = sought.removesuffix(OPTIONAL_MARK)
            if PACKAGE_NAME.fullmatch(name):
                self._usage.uses.append(Use(name, "dependencies", is_sure=name == sought))

    def list_requirements(self) -> Iterable[Requirement]:
        """Return all requirements except the project's own package, which the job installs when the code loads it."""
        declared = self._declared
        specs = self._list_source_specs()
        listed = list(_list_requirements(self._usage, declared))
        if self._library:
            listed += self._library.list_requirements()
            specs |= self._library.wishes
        named = {one.name for one in (*listed, *self._in_environment) if one.need != "constraint"}
        requirements = []
        self.sources = {}
        for one in listed:
            if one.label == (declared.own_package or None):
                continue
            is_pin = one.need == "constraint"
            if self.is_package(one.name) and (is_pin or one.if_missing):
                spec = specs.get(one.name, SourceRequest(one.label))
                self.sources.setdefault(one.name, replace(spec, package=one.label))
            requirements.append(
                _mark_user_named(replace(one, need="declared")) if is_pin and one.name in named else one
            )
        self.other_sources = [spec for name, spec in specs.items() if name not in self.sources]
        return requirements

    def give_way(self, error: QuorateError) -> bool:
        """Stop requiring the installed versions that may have caused the error. Return whether to retry."""
        return self._library is not None and self._library.give_way(error)

    def list_differences(self, versions: Mapping[str, str]) -> list[tuple[str, str, str]]:
        return self._library.list_differences(versions) if self._library else []

    def find_recorded_versions(self, requirements: Sequence[Requirement]) -> dict[str, str]:
        """Return the R versions that notebooks have recorded, unless the project specifies an R version or a date."""
        return {} if _is_pinned(requirements) or self.snapshot else self._usage.recorded_r

    def is_package(self, name: str) -> bool:
        return name.startswith("r-")

    def list_origins(self, version: str, requirements: Sequence[Requirement]) -> list[str]:
        recorded = self.find_recorded_versions(requirements)
        notebooks = [path for path, minor in recorded.items() if version.startswith(f"{minor}.")]
        library = [OWN_LIBRARY] if self._library and self._library.is_used else []
        return [*self._declared.sources, *library, *notebooks[:1]]

    @property
    def default_origin(self) -> str:
        return "its library() calls" if self._usage.uses else super().default_origin

    def warn_of_versions(self, versions: Mapping[str, str]) -> Iterable[str]:
        return self._library.warn(versions, {use.package for use in self._usage.uses}) if self._library else ()

    def warn_of_lock(self, versions: Mapping[str, str], requirements: Sequence[Requirement]) -> Iterator[str]:
        """Yield warnings about packages that come from another source than requested."""
        for name, spec in self.sources.items():
            if spec.reference and not spec.version and name in versions:
                message = f"the code would install {spec.package} from {ORIGIN_TITLES[spec.origin]}"
                fix = "record it with renv::snapshot(), or name it under Remotes: in a file DESCRIPTION"
                yield Mismatch(f"{message}, but the job has {versions[name]} from conda-forge", fix)


def _is_pinned(requirements: Sequence[Requirement]) -> bool:
    return any(one.name == R_BASE and one.is_exact for one in requirements)


def _list_requirements(usage: RUsage, declared: RDeclarations) -> Iterator[Requirement]:
    """Yield the requirements of an R job. `if_missing` marks user-named packages, which may be built from source."""
    yield Requirement(R_BASE)
    # R runs the program `which` when it loads its package `utils`.
    yield Requirement("which", need="optional", if_missing="conda-forge does not have the program which")
    yield Requirement("font-ttf-dejavu", need="optional")  # without it, ragg draws bold text as plain text
    for package, place, is_sure in usage.uses:
        version = f"=={spec.version}" if (spec := usage.wishes.get(package)) and spec.version else ""
        source = place.rpartition(":")[0] if version else place
        need: Need = "required" if is_sure else "declared" if version else "optional"
        yield _mark_user_named(r_requirement(package, need, source, version))
    # With a lock file, a package in DESCRIPTION is installed only if the code may load the project as a package.
    loads_project = any(use.package in (declared.own_package, *_PROJECT_LOADERS) for use in usage.uses)
    locked = {one.name for one in declared.requirements if one.need == "constraint"}
    for one in declared.requirements:
        if one.need == "constraint" or (one.name in locked and not loads_project):
            yield replace(one, need="constraint")
        else:
            yield _mark_user_named(one)
    yield from (r_requirement(package, "optional", "") for package in usage.guesses)
    if any(use.package == "rmarkdown" for use in usage.uses):
        yield Requirement("pandoc", need="optional")
        yield Requirement("gmp", need="optional")  # an undeclared dependency of some pandoc 2 builds


def _mark_user_named(one: Requirement) -> Requirement:
    return (
        one if one.name == R_BASE else replace(one, if_missing=f"conda-forge does not have the R package {one.label}")
    )
