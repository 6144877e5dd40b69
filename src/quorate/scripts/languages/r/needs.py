"""Joins what the R code of a job uses with what its project declares, and refuses what cannot work."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence

from msgspec.structs import replace

from quorate.environments.conda.interpreter_needs import InterpreterNeeds
from quorate.environments.conda.project import CondaProject
from quorate.environments.conda.requirement import CONTAINER_FIX, R_BASE, Need, Requirement, r_requirement
from quorate.environments.version_options import UnmetPin, VersionOptions
from quorate.errors import BadScript, MissingPackage
from quorate.files.file_formatting import some
from quorate.scripts.languages.r.declarations import RDeclarations, read_active_environment, read_r_declarations
from quorate.scripts.languages.r.known_packages import BIOCONDUCTOR_PACKAGES, CONDA_PACKAGES
from quorate.scripts.languages.r.local_installation import warn_of_other_r, warn_of_own_settings
from quorate.scripts.languages.r.usage import RUsage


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

    def list_requirements(self) -> Iterable[Requirement]:
        self.warnings = _check_job(self._usage, self._declared, self._options.nearest)
        return _list_requirements(self._usage, self._declared)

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

    def warn_of_lock(self, versions: Mapping[str, str], requirements: Sequence[Requirement]) -> Iterator[str]:
        """Warn of packages from another source, and of the user's own R and its settings."""
        for package, origin in self._usage.origins.items():
            if origin != "Bioconductor" and (version := versions.get(f"r-{package.lower()}")):
                yield f"the code would install {package} from {origin}, but the job has {version} from conda-forge"
        if not self._has_project:
            return
        # The user's own version matters only if nothing has decided on that of the job.
        if not (_is_pinned(requirements) or self._options.as_of or self.snapshot or self._usage.recorded_r):
            yield from warn_of_other_r(versions[R_BASE])
        yield from warn_of_own_settings()


def _is_pinned(requirements: Sequence[Requirement]) -> bool:
    return any(one.name == R_BASE and one.is_exact for one in requirements)


def _list_requirements(usage: RUsage, declared: RDeclarations) -> Iterator[Requirement]:
    """Yield the requirements of an R job."""
    yield Requirement(R_BASE)
    # R starts `which` while it loads its package utils.
    yield Requirement("which", need="optional", if_missing="conda-forge does not have the program which")
    foreign = {*declared.origins, declared.own_package}
    for package, place, is_sure in usage.uses:
        if package in foreign:
            continue
        version = f"=={usage.versions[package]}" if package in usage.versions else ""
        source = place.rpartition(":")[0] if version else place
        need: Need = "required" if is_sure else "declared" if version else "optional"
        yield replace(r_requirement(package, need, source, version), if_missing=_why_missing(package, usage))
    for one in declared.requirements:
        yield replace(one, if_missing=_why_missing(one.label, usage)) if one.need == "optional" else one
    yield from (r_requirement(package, "optional", "") for package in usage.guesses if package not in foreign)
    if any(use.package == "rmarkdown" for use in usage.uses):
        yield Requirement("pandoc", need="optional")


def _check_job(usage: RUsage, declared: RDeclarations, nearest: bool) -> list[str]:
    """Raise a UserError for what surely cannot work, and return warnings about what may not."""
    for obstacle in usage.obstacles:
        if obstacle.is_sure:
            raise BadScript(obstacle.what, field=obstacle.place, fix=obstacle.fix)
    for package, place, is_sure in usage.uses:
        if is_sure and package in declared.origins:
            origin, source = declared.origins[package]
            what = f"{source} takes {package} from {origin}, but a job has only the R packages of conda-forge"
            raise MissingPackage(what, field=place, fix=CONTAINER_FIX)
        if is_sure and package == declared.own_package:
            what = f"{package} is the project's own package, and a job cannot install it"
            raise MissingPackage(what, field=place, fix="load its files with source() or pkgload::load_all()")
    first_places = {obstacle.what: obstacle.place for obstacle in reversed(usage.obstacles)}
    warnings = [f"{place}: {what}; the job fails if it gets there" for what, place in reversed(first_places.items())]
    if declared.origins:
        source = next(iter(declared.origins.values()))[1]
        names = [f"{package} (from {origin})" for package, (origin, _) in declared.origins.items()]
        if not nearest:
            what = f"a job has only the R packages of conda-forge, so it cannot have {some(names, 3)}"
            raise UnmetPin(what, field=source, fix="add --nearest-versions to run without them, or use --container")
        warnings.append(f"{source}: with --nearest-versions, these are left out: {', '.join(names)}")
    return warnings


def _why_missing(package: str, usage: RUsage) -> str:
    origin = usage.origins.get(package) or ("Bioconductor" if package in BIOCONDUCTOR_PACKAGES else "")
    if origin:
        return f"the R package {package} is from {origin}, but a job has only the packages of conda-forge"
    return f"conda-forge does not have the R package {package}"
