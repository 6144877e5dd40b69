"""Joins what the R code of a job uses with what its project declares, and refuses what cannot work."""

from __future__ import annotations

from collections.abc import Iterator

from msgspec.structs import replace

from quorate.environments.conda.requirement import CONTAINER_FIX, R_BASE, Need, Requirement, r_requirement
from quorate.environments.version_options import UnmetPin
from quorate.errors import BadScript, MissingPackage
from quorate.files.file_formatting import some
from quorate.scripts.languages.r.declarations import RDeclarations
from quorate.scripts.languages.r.known_packages import BIOCONDUCTOR_PACKAGES
from quorate.scripts.languages.r.usage import RUsage


def r_requirements(usage: RUsage, declared: RDeclarations) -> Iterator[Requirement]:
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


def check_r_job(usage: RUsage, declared: RDeclarations, nearest: bool) -> list[str]:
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
