"""Parses the error message that uv prints when it finds no solution."""

from __future__ import annotations

import re

from quorate.environments.version_options import NEAREST, UnmetPin
from quorate.environments.wheels.declared_packages import DeclaredPackages
from quorate.environments.wheels.uv import minor_of
from quorate.errors import Fix, MissingPackage

_BOUNDS = r"[<>=!~][^\s]*[\w*]"
_NO_WHEEL = re.compile(
    rf"(?:Wheels are (?:required|available) for|found wheels for) `([\w-]+)"
    rf"|([\w-]+){_BOUNDS} ha(?:s|ve) no usable wheels"
)
_INVALID = re.compile(rf"([\w-]+){_BOUNDS} ha(?:s|ve) invalid metadata|Metadata for `([\w-]+)`")
_ABSENT = re.compile(r"([\w-]+)(?:\[\S*\])? was not found in|there (?:is|are) no versions? of ([\w-]+)")
_TOO_NEW = re.compile(r"`([\w-]+)` was filtered by `exclude-newer")
_DEPENDS = re.compile(rf"([\w-]+)\S* depends? on ([\w-]+)(?:\[\S*?\])?(?:\{{[^}}]*\}})?({_BOUNDS})")


class Refusal:
    """uv's explanation of a failed resolution, parsed into lists of package names.

    After a version conflict, `without_wheel` may also name packages whose old versions uv tried as a fallback.
    """

    def __init__(self, text: str) -> None:
        self.text = text
        self.without_wheel = _names(_NO_WHEEL, text)
        self.invalid = _names(_INVALID, text)
        self.absent = _names(_ABSENT, text)
        self.too_new = _names(_TOO_NEW, text)
        self.words = set(re.findall(r"[\w-]+", text))
        self.needs: list[tuple[str, str, str]] = _DEPENDS.findall(text)
        """Tuples of (package, dependency, version bounds on the dependency)."""

    def bounds_on(self, name: str) -> str:
        return next((bounds for _, other, bounds in self.needs if other == name), "")

    def error(self, declared: DeclaredPackages) -> MissingPackage:
        """Return the error for the user: an UnmetPin if the user's own bounds or the project's list are the cause."""
        clashes = [need for need in self.needs if declared.limits(need[1]) and need[1] not in self.without_wheel]
        blamed = [*(need[1] for need in clashes[-1:]), *self.without_wheel, *self.absent]
        name = blamed[0] if blamed else ""
        asked = f"{name}{declared.limits(name)}"
        fix = "allow more versions of one of them"
        if clashes:
            what = (
                "the package versions conflict: {} depends on {}{}".format(*clashes[-1]) + f", but you ask for {asked}"
            )
        elif self.without_wheel:
            what = self._describe_missing_wheel(name, declared)
            fix = "allow a version that has one"
        elif name in self.too_new:
            what = f"the package index had no {asked} at the time of --as-of"
            fix = "pass a later date, or pin its version"
        elif self.absent:
            what = f"the package index has no {asked}"
            fix = "check its name and version, or specify its file: NAME @ file:PATH.whl"
        else:
            steps = re.split(r"(?:And b|B)ecause ", self.text.partition(" hint: ")[0])[1:] or [self.text]
            causes = dict.fromkeys(step.partition(", we can conclude")[0][:200] for step in (steps[0], steps[-1]))
            what = f"the package versions conflict: {', and '.join(causes)}"
        written = [each for each in (name, *sorted(self.words)) if declared.limits(each) or each in declared.required]
        if not written:
            return MissingPackage(what, field="dependencies", fix=fix)
        field = declared.places.get(written[0], "dependencies")
        return UnmetPin(what, field=field, fix=Fix(fix, "; or accept the nearest that can run with ", NEAREST))

    def _describe_missing_wheel(self, name: str, declared: DeclaredPackages) -> str:
        bounds = declared.limits(name) or self.bounds_on(name)
        what = f"{name}{bounds} has no wheel for Python {minor_of(declared.python)} on Linux x86-64"
        user = re.search(rf"(?<!\S)([\w-]+(?:==\S+)?)\S* depends? on {re.escape(name)}(?![\w-])", self.text)
        return f"{what}, and {user[1]} needs it" if user else what


def _names(pattern: re.Pattern[str], text: str) -> list[str]:
    return list(dict.fromkeys(next(filter(None, found.groups())) for found in pattern.finditer(text)))
