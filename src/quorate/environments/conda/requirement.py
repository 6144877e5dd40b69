"""Defines a requirement for a conda package, and parses and merges such requirements."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Literal, get_args

import msgspec

from quorate.environments.version_options import UnmetPin
from quorate.errors import InvalidField, quote_word

PYTHON = "python"
R_BASE = "r-base"
UNAVAILABLE_FIX = "do without it, or run that part yourself and let the other steps read its results as data"
Need = Literal["required", "declared", "optional", "constraint"]
"""How much a job needs a package. It cannot run without a `required` one. A `declared` one is in the project's list,
and only `--nearest-versions` may omit it. An `optional` one is added if it fits. A `constraint` installs nothing."""
_SPEC = re.compile(r"(?:(?P<channel>\S+)::)?(?P<name>\w[\w.-]*)\s*(?P<rest>[^\[]*)(?:\[(?P<keys>.*)\])?", re.ASCII)
_TERM = r"[<>=!~]{0,2}[\w.*+!]+"
_VERSION_AND_BUILD = re.compile(rf"(?P<version>{_TERM}(?:[,|]{_TERM})*)(?:[= ](?P<build>[\w.*+]+))?", re.ASCII)


class Requirement(msgspec.Struct, frozen=True):
    """A request for one conda package.

    `version` is a conda version specification, such as `==1.0.3` or `3.8.*`. `source` is the file or line that requests
    the package, and `label` is its name there, if different. `checksum` is an MD5 or SHA-256 in hexadecimal.
    `if_missing` is the message for the user if conda-forge lacks the package. `is_from_pypi` means that the name comes
    from PyPI, so it matches only a Python package on conda-forge.
    """

    name: str
    version: str = ""
    build: str = ""
    need: Need = "required"
    source: str = ""
    label: str = ""
    checksum: str = ""
    if_missing: str = ""
    is_from_pypi: bool = False

    @property
    def title(self) -> str:
        """The name of the package in messages."""
        return self.label or {R_BASE: "R", PYTHON: "Python"}.get(self.name, self.name)

    @property
    def spec(self) -> str:
        return f"{self.version_spec} {self.build}".rstrip()

    @property
    def version_spec(self) -> str:
        """The specification without the build."""
        return f"{self.name} {self.version or '*'}"

    @property
    def shown(self) -> str:
        """The name and version, as shown in messages."""
        return f"{self.title} {self.format_version(self.version.removeprefix('==').removesuffix('.*'))}".rstrip()

    def format_version(self, version: str) -> str:
        """Return a version of this package as its authors write it."""
        return version.replace("_", "-") if self.name.startswith("r-") else version

    @property
    def is_exact(self) -> bool:
        """Whether the requirement names one version, or one prefix such as `3.8.*`."""
        return bool(re.fullmatch(r"==[\w.+!]+|[\w.+!]+\.\*", self.version))


def parse_requirement(text: str, source: str) -> tuple[str, Requirement]:
    """Return the channel that the text names, if any, and the requirement. Raises InvalidField."""
    found = _SPEC.fullmatch(text.strip()) if len(text) <= 300 else None
    rest = re.sub(r"\s*([<>=!~,|]+)\s*", r"\1", " ".join(found["rest"].split())) if found else ""
    parts = _VERSION_AND_BUILD.fullmatch(rest)
    if not found or (rest and not parts):
        fix = "write it like pandas=1.5.3, and list packages of PyPI under `pip:`"
        raise InvalidField(f"{text[:60]!r} does not name a conda package", field=source, fix=fix)
    keys = dict(re.findall(r"""(\w+)\s*=\s*["']?((?<=["'])[^"']*|[^,"']*)""", found["keys"] or ""))
    version = keys.get("version") or (parts["version"] if parts else "")
    build = keys.get("build") or (parts and parts["build"]) or ""
    requirement = Requirement(found["name"].lower(), _normalise_version(version, build), build, "declared", source)
    return keys.get("channel") or found["channel"] or "", requirement


def _normalise_version(version: str, build: str) -> str:
    """Rewrite a conda version as `==1.2` or `1.2.*`, unless it is a range.

    In conda, `=1.2` means any version 1.2.x, unless a build follows. A version without an operator is exact.
    """
    plain = re.fullmatch(r"(={0,2})([\w.+!]*?)(\.?\*)?", version)
    if not plain:
        return re.sub(r"^=(?=[^=])", "", version)
    if not plain[2]:
        return ""
    return f"{plain[2]}.*" if plain[3] or (plain[1] == "=" and not build) else f"=={plain[2]}"


def r_requirement(package: str, need: Need, source: str, version: str = "") -> Requirement:
    """Return the requirement for a package of CRAN. conda-forge writes the version 7.3-60 as 7.3_60."""
    name = R_BASE if package == "R" else f"r-{package.lower()}"
    return Requirement(name, version.replace("-", "_"), need=need, source=source, label=package)


def merge_requirements(requirements: Iterable[Requirement]) -> dict[str, Requirement]:
    """Merge the requirements into one for each name. Raises UnmetPin if two of them pin different versions."""
    merged: dict[str, Requirement] = {}
    for one in requirements:
        merged[one.name] = _merge_pair(merged[one.name], one) if one.name in merged else one
    return merged


def disagree(first: Requirement, second: Requirement) -> bool:
    """Return whether both requirements are exact and no version satisfies both. Ranges are left to the solver."""
    if not (first.is_exact and second.is_exact):
        return False
    shorter, longer = sorted((first, second), key=lambda one: len(_parts_of(one)))
    start = _parts_of(shorter)
    whole = _parts_of(longer)
    if shorter.version.startswith("=="):
        start += ["0"] * (len(whole) - len(start))
    return whole[: len(start)] != start


def _merge_pair(first: Requirement, second: Requirement) -> Requirement:
    if disagree(first, second):
        if first.source == second.source:
            raise UnmetPin(
                f"the file asks for {first.shown} and for {second.shown}", field=first.source, fix="remove one of them"
            )
        message = f"{first.source} asks for {first.shown}, but {second.source} asks for {second.shown}"
        raise UnmetPin(
            message, field="dependencies", fix=f"choose the file to use: --packages-from {quote_word(first.source)}"
        )
    strongest = min(first, second, key=lambda one: get_args(Need).index(one.need))
    narrow, wide = sorted((first, second), key=lambda one: (not one.is_exact, -_precision_of(one)))
    version = narrow.version
    if wide.version and not wide.is_exact and wide.version != version:
        version = ",".join(f"({one.version})" if "|" in one.version else one.version for one in (narrow, wide))
        version = narrow.version if narrow.version.startswith("==") else version
    return Requirement(
        name=first.name,
        version=version,
        build=narrow.build or wide.build,
        need=strongest.need,
        source=narrow.source if version else strongest.source,
        label=first.label or second.label,
        checksum=first.checksum or second.checksum,
        if_missing=strongest.if_missing or first.if_missing or second.if_missing,
        is_from_pypi=first.is_from_pypi and second.is_from_pypi,
    )


def _parts_of(requirement: Requirement) -> list[str]:
    return re.findall(r"[a-zA-Z0-9]+", requirement.version)


def _precision_of(requirement: Requirement) -> int:
    return len(_parts_of(requirement)) + 100 * requirement.version.startswith("==")
