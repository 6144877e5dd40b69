"""One request for a conda package, and the syntax in which environment files write it."""

from __future__ import annotations

import re
from typing import Literal

import msgspec

from quorate.errors import InvalidField

PYTHON, R_BASE = "python", "r-base"
Need = Literal["required", "declared", "optional", "constraint"]
"""A job cannot run without a `required` package. A `declared` one is in the project's list, so only
`--nearest-versions` may leave it out. An `optional` one is taken if it fits. A `constraint` installs nothing."""
_SPEC = re.compile(r"(?:(?P<channel>\S+)::)?(?P<name>\w[\w.-]*)\s*(?P<rest>[^\[]*)(?:\[(?P<keys>.*)\])?", re.ASCII)
_TERM = r"[<>=!~]{0,2}[\w.*+!]+"
_VERSION_AND_BUILD = re.compile(rf"(?P<version>{_TERM}(?:[,|]{_TERM})*)(?:[= ](?P<build>[\w.*+]+))?", re.ASCII)


class Requirement(msgspec.Struct, frozen=True):
    """`version` is a version specification of conda, such as `==1.0.3` or `3.8.*`. `source` is the file or the line
    that asks for the package, and `label` is the name that it has there, if that is not `name`. `checksum` is an MD5
    or a SHA-256 in hexadecimal. If conda-forge lacks the package, the user is told `if_missing`, unless it is empty."""

    name: str
    version: str = ""
    build: str = ""
    need: Need = "required"
    source: str = ""
    label: str = ""
    checksum: str = ""
    if_missing: str = ""

    @property
    def title(self) -> str:
        """The name of the package in messages."""
        return self.label or {R_BASE: "R", PYTHON: "Python"}.get(self.name, self.name)

    @property
    def spec(self) -> str:
        return f"{self.name} {self.version or '*'} {self.build}".rstrip()

    @property
    def shown(self) -> str:
        """The name and the version in messages."""
        return f"{self.title} {self.version.removeprefix('==').removesuffix('.*')}".rstrip()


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
    """In conda, `=1.2` means any version 1.2.x, unless a build follows. A version without an operator is exact."""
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
