"""Chooses the version of Python for a native job.

The project's files limit the choice, and the pinned packages must have wheels. Among the remaining versions, the job
takes the nearest to the user's environment, the notebook's kernel, `--as-of`, or the default. The default is the Python
of the *root*, the native runtime's root file system.
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from typing import NamedTuple

from quorate.environments.projects.project_files import COMMAND
from quorate.environments.projects.python_requests import PATCHES_MAX, VERSION_FILES, PythonRequest
from quorate.environments.version_options import NEAREST, UnmetPin
from quorate.environments.wheels.catalog import Catalog
from quorate.environments.wheels.declared_packages import Declarations, DeclaredPackages
from quorate.environments.wheels.pinned_files import Fit, PinnedFiles
from quorate.environments.wheels.uv import minor_of, root_python
from quorate.errors import Fix
from quorate.execute.native.rootfs import PYTHON_VERSION
from quorate.files.script_source import PYTHON_2_FIX
from quorate.files.user_notes import VersionNote
from quorate.model.locks.environment_lock import PYTHON_2_VERSION, PYTHON_VERSIONS

USABLE_SINCE = {
    "3.6": "2017-03-01",
    "3.7": "2018-10-01",
    "3.8": "2020-02-01",
    "3.9": "2021-02-01",
    "3.10": "2022-02-01",
    "3.11": "2023-02-01",
    "3.12": "2024-02-01",
    "3.13": "2025-02-01",
    "3.14": "2026-02-01",
    "3.15": "2027-02-01",
}
"""The date, a few months after each Python release, by which the common compiled packages had wheels for it."""
AS_OF = "--as-of"
DEPRECATION_RELEASES = 2
"""Python keeps a deprecated feature for at least this many releases."""


class PythonChoice(NamedTuple):
    """The version of Python chosen for a job, and the reason.

    `version` is a minor version, or a full one if the project pins that. `place` names the file or option that
    determined it, and is empty for the default. `is_required` means that the project allows only this version;
    otherwise `allowed` lists the minor versions that it allows. `is_for_pins` means that the packages pinned in `place`
    determined it.
    """

    version: str
    place: str = ""
    is_required: bool = False
    warnings: tuple[str, ...] = ()
    allowed: tuple[str, ...] = ()
    is_for_pins: bool = False

    @property
    def minor(self) -> str:
        return minor_of(self.version)

    @property
    def is_root(self) -> bool:
        return self.version in (PYTHON_VERSION, root_python())

    @property
    def assumed_version(self) -> str:
        """The full version that is used to evaluate markers until conda has chosen a patch release."""
        if self.is_root:
            return root_python()
        return self.version if self.version != self.minor else f"{self.minor}.{PATCHES_MAX - 1}"


def python_of_date(moment: datetime) -> PythonRequest:
    return PythonRequest(_python_of_day(moment.date().isoformat()), AS_OF)


def _python_of_day(day: str) -> str:
    """Return the newest Python that was usable on the day, but none newer than the root's, which needs no download."""
    older = PYTHON_VERSIONS[: PYTHON_VERSIONS.index(PYTHON_VERSION) + 1]
    return next((minor for minor in reversed(older) if USABLE_SINCE[minor] <= day), older[0])


def choose_python(
    declarations: Declarations,
    syntax: Sequence[PythonRequest],
    hints: Sequence[PythonRequest],
    catalog: Catalog,
    *,
    follows_pins: bool = False,
    limits: Sequence[PythonRequest] = (),
) -> PythonChoice:
    """Choose the version of Python for a native job. Raises UnmetPin, or a WorldError if an index fails.

    `syntax` has the versions that the source code needs, and `limits` those that Quorate's own code needs. `hints` are
    versions that the user has worked with, the most reliable first. If there is no hint, `follows_pins` also avoids a
    Python for which the pinned packages were not made, even though they can be installed on it.
    """
    warnings: list[str] = []
    supported = _allowed_by_all(limits)
    stated = declarations.python_requests
    written = [_require_supported(one, declarations.nearest, warnings, supported, stated) for one in stated]
    requests = [*written, *limits, *syntax]
    allowed = _allowed_by_all(requests)
    if exact := next((request for request in requests if request.patch_release), None):
        return PythonChoice(exact.patch_release, exact.place, True, tuple(warnings))
    deciding = min(requests, key=lambda request: sum(map(request.allows, PYTHON_VERSIONS)), default=None)
    if deciding and len(allowed) == 1:
        return PythonChoice(allowed[0], deciding.place, True, tuple(warnings))
    hint = next((one for one in hints if not requests or one.plain in allowed or one.place == AS_OF), None)
    # A hint is not a pin, so the nearest version may replace it, except for Python 2, whose integer division differs.
    hint = hint and _require_supported(hint, declarations.nearest or hint.plain.startswith("3."), warnings)
    is_strict = follows_pins and hint is None
    dated = _find_python_of_list(declarations, catalog) if is_strict else None
    hint = hint or dated
    aim = PYTHON_VERSIONS.index(hint.plain if hint else PYTHON_VERSION)
    candidates = sorted(allowed, key=lambda minor: abs(PYTHON_VERSIONS.index(minor) - aim))
    best, pin_place = _best_for_pins(candidates, declarations, catalog, has_hint=hint is not dated, is_strict=is_strict)
    pin_place = pin_place or (dated.place if dated else "")
    if best != PYTHON_VERSIONS[aim]:
        place = pin_place or (deciding.place if deciding else "")
    else:
        place = hint.place if hint else ""
    return PythonChoice(best, place, False, tuple(warnings), tuple(allowed), bool(pin_place))


def _find_python_of_list(declarations: Declarations, catalog: Catalog) -> PythonRequest | None:
    """Return the newest Python that an old list of pins should run on, if that is older than the default.

    Pure wheels state no upper limit, so take the Python of the newest pin's date, plus `DEPRECATION_RELEASES`. That
    requires a pin or an upper bound for every required package.
    """
    declared = declarations.for_python(root_python(), is_checked=False)
    files = PinnedFiles(declared, catalog)
    names = limited_names(declared)
    if not names or set(declared.required) - set(names):
        return None
    files.list_ahead(names)
    if not all(days := [files.published(name)[:10] for name in names]):
        return None
    last = PYTHON_VERSIONS.index(_python_of_day(max(days))) + DEPRECATION_RELEASES
    is_older = last < PYTHON_VERSIONS.index(PYTHON_VERSION)
    return PythonRequest(PYTHON_VERSIONS[last], declared.places[names[0]]) if is_older else None


def limited_names(declared: DeclaredPackages) -> list[str]:
    """Return the packages of the job whose bounds exclude newer versions."""
    names = sorted(declared.with_locked_needs([*declared.block, *declared.required]) - declared.addresses.keys())
    return [name for name in names if declared.has_upper_bound(name)]


def _best_for_pins(
    candidates: list[str], declarations: Declarations, catalog: Catalog, *, has_hint: bool, is_strict: bool
) -> tuple[str, str]:
    """Return the candidate that suits the pins best, and the file whose pin ruled out the first one, if any.

    A package that merely gets slower does not overrule a hint.
    """
    scores: dict[str, tuple[int, int]] = {}
    place = ""
    for minor in candidates:
        declared = declarations.for_python(PythonChoice(minor).assumed_version, is_checked=False)
        files = PinnedFiles(declared, catalog)
        names = limited_names(declared)
        files.list_ahead(names)
        fits = {name: files.fit_strictly(name) if is_strict else files.fit(name) for name in names}
        counts = [sum(fit is each for fit in fits.values()) for each in (Fit.BAD, Fit.SLOWER)]
        scores[minor] = (counts[0], 0 if has_hint else counts[1])
        place = place or next((declared.places[name] for name in names if fits[name]), "")
        if not any(scores[minor]):
            break
    best = min(scores, key=scores.__getitem__)
    published = max((files.published(name) for name in names), default="")
    if scores[best][0] and published and not has_hint:  # none fits, so use the Python of the pins' time
        aim = PYTHON_VERSIONS.index(_python_of_day(published[:10]))
        best = min(scores, key=lambda minor: (scores[minor][0], abs(PYTHON_VERSIONS.index(minor) - aim)))
    return best, place if best != candidates[0] else ""


def _require_supported(
    request: PythonRequest,
    nearest: bool,
    warnings: list[str],
    supported: Sequence[str] = PYTHON_VERSIONS,
    others: Sequence[PythonRequest] = (),
) -> PythonRequest:
    """Return the request if a `supported` version meets it. Otherwise raise UnmetPin, or with `nearest` return the
    closest version that the `others` allow."""
    if any(map(request.allows, supported)):
        return request
    limit = f"Python {supported[0]} to {supported[-1]}"
    is_newer = any(request.allows(f"3.{minor}") for minor in range(int(PYTHON_VERSIONS[-1][2:]) + 1, 30))
    if not any(map(request.allows, ("2.6", "2.7", *(f"3.{minor}" for minor in range(30))))):
        what = f"{request.versions[:40]!r} allows no version of Python"
        raise UnmetPin(what, field=request.place, limit=limit, fix="correct the version")
    for other in others:
        supported = list(filter(other.allows, supported)) or supported
    closest = supported[-1 if is_newer else 0]
    if not nearest:
        what = f"the project asks for Python {request.versions}, which a job cannot run"
        fix = Fix(f"try Python {closest} with ", NEAREST)
        if request.allows(PYTHON_2_VERSION) and closest == PYTHON_VERSIONS[0]:
            what = f"the project asks for Python {request.versions}, in which a job can run only plain scripts"
            fix = fix if request.place == COMMAND else Fix(PYTHON_2_FIX, ", or ", fix)
        raise UnmetPin(what, field=request.place, limit=limit, fix=fix)
    message = f"the job runs on Python {closest}, not on {request.versions} as {request.place} specifies"
    warnings.append(VersionNote(message))
    return PythonRequest(closest, request.place)


def _allowed_by_all(requests: Sequence[PythonRequest]) -> list[str]:
    allowed = list(PYTHON_VERSIONS)
    for place, request in enumerate(requests):
        allowed = list(filter(request.allows, allowed))
        others = [other for other in requests[:place] if _disagree(request, other)]
        if others or not allowed:
            first = (others or requests)[0]
            fix = "correct one of them"
            if not {first.place, request.place}.issubset(VERSION_FILES):
                fix += ", or choose the file to use with --packages-from FILE"
            raise UnmetPin(f"{first}, but {request}", field="python", fix=fix)
    return allowed


def _disagree(one: PythonRequest, other: PythonRequest) -> bool:
    if one.patch_release and other.patch_release:
        return one.patch_release != other.patch_release
    return not any(one.allows(minor) and other.allows(minor) for minor in PYTHON_VERSIONS)
