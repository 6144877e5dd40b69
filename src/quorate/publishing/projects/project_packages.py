"""Gives a project run the packages of `quorate.lock`, and locks new ones when the project requires others.

The entry `request` has a digest of the project's requirements and of all other entries. So the packages are valid only
as a whole, and after any edit or a conflicting merge they are resolved again.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Annotated, Any, NamedTuple, TypeVar

import msgspec

from quorate.crypto.digests import digest
from quorate.environments.conda.needs import CondaLock
from quorate.environments.conda.requirement import R_BASE
from quorate.environments.projects.activated_environment import ActivatedEnvironment
from quorate.environments.projects.known_packages import HEADLESS, PACKAGE_OF
from quorate.environments.version_options import ACTIVATED, version_options
from quorate.environments.wheels.python_choice import PythonChoice
from quorate.environments.wheels.summary import describe_python
from quorate.environments.wheels.uv import minor_of, root_python
from quorate.errors import Fix, NotAllowed, Options, UserError
from quorate.execute.native.editions import NEWEST_EDITION
from quorate.files.file_formatting import plural, printable, some
from quorate.files.project_files import LOCK_FILE
from quorate.files.user_notes import ImportantNote, VersionNote
from quorate.model.locks.environment_lock import CondaPackage, EnvironmentLock
from quorate.model.locks.source_lock import PackageBuild, SourceLock
from quorate.model.locks.wheel_lock import Wheel
from quorate.model.runs.workspace import PACKAGES, RunFile
from quorate.publishing.progress import Progress
from quorate.publishing.project_record import ProjectRecord, find_saved_command
from quorate.publishing.saved_permissions import Permission, remember_permissions
from quorate.publishing.version_changes import list_version_changes
from quorate.scripts.languages.latex.language import LATEX_HELPERS
from quorate.scripts.request import RunRequest
from quorate.scripts.steps.installed_packages import find_environment, list_differences, warn_of_changed_files
from quorate.scripts.steps.job_packages import JobNeeds, LockedPackages
from quorate.scripts.steps.locking import lock_packages, report_problems, uses_wheels
from quorate.scripts.steps.own_packages import watch_packages
from quorate.scripts.steps.package_request import (
    PackageRequest,
    compare_with_installed,
    describe_request,
    name_guessed_packages,
    name_repository,
)

Tables = dict[str, dict[str, Any]]
_Table = TypeVar("_Table")
_REQUEST = "request"
_OPENED = "opened-packages"
_DEFAULT_ORIGINS = ("cran", "bioconductor", "pypi")


class _Request(msgspec.Struct, forbid_unknown_fields=True, omit_defaults=True):
    """The lock's `request` entry. `needs` has a short digest of each required name, because a name may be private.

    If the lock `is_partial`, the job also has packages that only the user's own machine or index can supply.
    `environment` is the digest of the activated environment from which the versions came. If the lock `is_exact`, it
    has all public packages of that environment. `differences` is a digest of the versions in the author's R library
    that could not be locked, so that they are not reported later as changes to that library.
    """

    python: Annotated[str, msgspec.Meta(pattern=r"\A3\.\d\d?\.\w+\Z")]
    needs: list[str]
    digest: str = ""
    is_partial: bool = False
    environment: str = ""
    is_exact: bool = False
    differences: str = ""
    has_latex: bool = False


class _Version(msgspec.Struct, forbid_unknown_fields=True):
    version: Annotated[str, msgspec.Meta(pattern=r"\A[\w.+!-]{0,100}\Z")]


class _Change(msgspec.Struct, forbid_unknown_fields=True):
    text: str
    details: tuple[str, ...]


class _Locked(NamedTuple):
    request: _Request
    packages: LockedPackages


class ProjectPackages:
    """Chooses the packages for each draft of one command. Call `keep` once its run has succeeded."""

    def __init__(self, record: ProjectRecord, request: RunRequest, progress: Progress) -> None:
        self._record = record
        self._request = request
        self._progress = progress
        self._tables = record.packages or {}
        self._locked = _decode(self._tables)
        # Cached solver results would undo an upgrade for which the user has deleted entries.
        self._remembers = not (record.packages is not None and record.state.packages.keys() - self._tables.keys())
        self._chosen: tuple[JobNeeds, LockedPackages] | None = None

    def lock(self, needs: JobNeeds, note: Callable[[str], None]) -> LockedPackages:
        """Return the locked packages if the project still asks for them, and else new ones. Raises a UserError."""
        self._chosen = None
        locked = self._locked
        asked = locked and describe_request(needs, locked.request.python, is_exact=locked.request.is_exact)
        if not (locked and asked and self._is_current(locked, asked, needs)):
            wanted = self._add_last_opened(needs)._replace(remembers=self._remembers)
            if locked and locked.request.environment and not find_environment(needs):
                wanted = self._keep_versions(wanted, locked, asked, note)
            has_latex = bool(locked and locked.request.has_latex)
            if has_latex:
                wanted = wanted._replace(programs=LATEX_HELPERS.union(wanted.programs or ()))
            packages = lock_packages(wanted, note)._replace(has_latex=has_latex)
            self._chosen = (needs, packages)
            return packages
        self._require_permissions(locked.packages.lock, asked)
        environment = find_environment(needs._replace(locked=locked.packages))
        is_same = environment is not None and environment.compute_digest() == locked.request.environment
        differences, spare = compare_with_installed(needs, locked.packages.versions)
        has_same_library = not differences or _digest_differences(differences) == locked.request.differences
        changes = _list_changes(environment, locked) if environment and not is_same else []
        changes += [] if has_same_library else [f"{name} {own} (not {ours})" for name, ours, own in differences]
        if changes:
            place = f'your environment "{environment.name}"' if environment and not is_same else "your R library"
            message = f"the job follows {LOCK_FILE}, but {place} has {some(list(dict.fromkeys(changes)), 3)}"
            fix = "if the project should use yours, delete the lines that begin with `packages.` from that file"
            note(ImportantNote(f"{message}; {fix}"))
        if locked.request.is_partial or any(needs.opened.values()) or _list_added(locked, needs):
            packages = _complete(locked, needs, note)._replace(has_latex=locked.request.has_latex)
            # A co-author who lacks a private package must not remove it from the lock.
            is_lacking = bool(locked.packages.own - packages.versions.keys() - needs.opened.keys())
            if _list_versions(packages) != _list_versions(locked.packages) and not is_lacking:
                self._chosen = (needs, packages)
        else:
            report_problems(needs, note)
            files = tuple(RunFile(PACKAGES + path, content) for path, content in asked.files.items())
            unread = () if locked.request.is_exact else asked.warnings
            packages = locked.packages._replace(files=files, warnings=(*locked.packages.warnings, *unread))
            packages = watch_packages(packages, environment, needs) if environment and is_same else packages
        edits = warn_of_changed_files(environment, packages) if environment and is_same else ()
        return packages._replace(
            has_latex=locked.request.has_latex,
            spare=spare if has_same_library else (),  # another library must not replace the lock
            warnings=(*packages.warnings, *(one for one in edits if one.public not in packages.warnings)),
            summary=_summarize(packages, asked, locked.request.python if uses_wheels(needs) else ""),
        )

    def _keep_versions(
        self, needs: JobNeeds, locked: _Locked, asked: PackageRequest | None, note: Callable[[str], None]
    ) -> JobNeeds:
        """Return the needs of a co-author who lacks the environment from which the lock came."""
        if not asked or locked.request.digest != _digest(asked, self._tables):
            message = f"the requirements or options have changed, so the job does not have the versions of {LOCK_FILE}"
            note(ImportantNote(f"{message}; to keep them, activate an environment that has them"))
            return needs
        message = f"the steps need more than {LOCK_FILE} has, so only the wheels that they use keep their versions"
        note(ImportantNote(f"{message}; to keep all packages, activate an environment that has them"))
        options = needs.options._replace(python=needs.options.python or minor_of(locked.request.python))
        return needs._replace(options=options, pins={one.package: one.version for one in locked.packages.lock.wheels})

    def _add_last_opened(self, needs: JobNeeds) -> JobNeeds:
        """Add the user's packages that the last run has opened, because discovering each would cost a rerun."""
        names = self._record.load(_OPENED, list[str]) if needs.is_observed else None
        environment = find_environment(needs) if names else None
        if not (names and environment):
            return needs
        return needs.recall(environment.distributions.keys() & names)

    def keep(self) -> None:
        """Put the packages of the last draft into the lock, if they are new and belong to the saved command."""
        if self._chosen and self._chosen[1].environment:
            needs, packages = self._chosen
            public = (packages.versions.keys() & needs.opened.keys()) - packages.own
            self._record.store(_OPENED, sorted(public | (packages.lookups.keys() & packages.own)))
        if self._chosen and _has_saved_options(self._request):
            needs, packages = self._chosen
            self._record.packages = self._record.state.packages = _encode(needs, packages)
            self._record.state.has_new_packages = True
            remember_permissions(_list_permissions(packages.lock))
            before = _list_versions(self._locked.packages) if self._locked else {}
            after = _list_versions(packages)
            if self._locked and (changed := sorted({name for name, _ in before.items() ^ after.items()})):
                changed.sort(key=lambda name: name not in before)
                listed = some([f"{name} {after.get(name, 'removed')}" for name in changed])
                self._progress("locked", ImportantNote(f"the packages in {LOCK_FILE} have changed: {listed}"))
            elif after and not self._locked:
                self._progress("locked", f"{plural(len(after), 'package')} in {LOCK_FILE}")
        elif self._tables:
            self._record.state.packages = self._tables

    def _is_current(self, locked: _Locked, asked: PackageRequest, needs: JobNeeds) -> bool:
        new = {name for name in asked.needs if _abbreviate(name) not in locked.request.needs}
        if new and locked.request.is_exact and not find_environment(needs):  # a run will reveal missing ones
            new -= name_guessed_packages(needs) | _list_added(locked, needs)
        return new <= locked.packages.versions.keys() and locked.request.digest == _digest(asked, self._tables)

    def _require_permissions(self, lock: EnvironmentLock, asked: PackageRequest) -> None:
        """Raise NotAllowed if only the lock names a repository, and the user does not allow it."""
        needed = (one for one in _list_permissions(lock) if one.target not in asked.repositories)
        missing = [one for one in needed if not os.path.exists(one.locate())]
        if not missing or self._request.fetch:
            return
        message = f"{LOCK_FILE} takes packages from {some([one.target for one in missing])}, which you have not allowed"
        if not (self._request.ask and self._request.ask(f"{message}. Allow that from now on?")):
            fix = Fix("allow it with ", Options(fetch=True), f", or delete the packages from {LOCK_FILE}")
            raise NotAllowed(message, fix=fix)
        remember_permissions(missing)


def _has_saved_options(request: RunRequest) -> bool:
    """Return whether this is the saved command. A step or an option that is typed for one run must not be locked."""
    saved = find_saved_command(request)
    if saved is None or len(saved.then) != len(request.then):
        return False
    options = request.versions
    path = saved.packages_from and os.path.abspath(saved.packages_from)
    as_of = options.as_of if saved.as_of == "commit" else version_options(saved.as_of, False, None, Path()).as_of
    stated = (as_of, saved.nearest_versions, saved.python_version, saved.package, path)
    source = ACTIVATED if options.takes_environment else options.packages_from
    given = source and os.path.abspath(source)
    return stated == (options.as_of, options.nearest, options.python, tuple(options.packages), given)


def _list_added(locked: _Locked, needs: JobNeeds) -> set[str]:
    """Return the known packages that a co-author's run has lacked in the locked environment."""
    known = {PACKAGE_OF[name] for name in needs.missed_modules if name in PACKAGE_OF}
    if not known or not locked.request.is_exact or find_environment(needs):
        return set()
    return known - locked.packages.versions.keys()


def _complete(locked: _Locked, needs: JobNeeds, note: Callable[[str], None]) -> LockedPackages:
    """Return the locked packages plus those without a public file, which are resolved again at the locked versions."""
    kept = locked.packages
    if kept.environment:
        kept = kept._replace(python=PythonChoice(locked.request.python))
        added = tuple(sorted(_list_added(locked, needs)))
        return lock_packages(needs.recall(kept.own)._replace(locked=kept, added=added), note)
    pins = {**{wheel.package: wheel.version for wheel in kept.lock.wheels}, **kept.local}
    options = needs.options._replace(python=needs.options.python or minor_of(locked.request.python))
    found = lock_packages(needs._replace(options=options, pins=pins), note)
    wheels = {wheel.package: wheel for wheel in found.lock.wheels}
    carried = found.local.keys() - wheels.keys()
    wheels |= {wheel.package: wheel for wheel in kept.lock.wheels if wheel.package not in carried}
    versions = {name: version for name, version in kept.versions.items() if name not in kept.local}
    versions |= {name: found.versions[name] for name in (*carried, *found.private)}
    versions |= {name: wheel.version for name, wheel in wheels.items()}
    lock = msgspec.structs.replace(kept.lock, wheels=tuple(wheels[name] for name in sorted(wheels)))
    return found._replace(lock=lock, versions=versions)


def _digest_differences(differences: list[tuple[str, str, str]]) -> str:
    return digest("library differences", msgspec.json.encode(differences)).hex()[:16] if differences else ""


def _list_changes(environment: ActivatedEnvironment, locked: _Locked) -> list[str]:
    """Return how the activated environment differs from the locked packages."""
    packages = locked.packages
    serves_only_quorate = environment.has_this_process and not locked.request.environment
    python = "" if serves_only_quorate else minor_of(locked.request.python)
    differences = list_differences(environment, packages.versions, python)
    changes = [f"{name} {own} (not {ours})" for name, ours, own in differences]
    if packages.is_exact:
        public = {HEADLESS.get(name, name) for name, one in environment.distributions.items() if not one.is_direct}
        installed = public | environment.conda_versions.keys()
        changes += [f"the new {name}" for name in sorted(installed - packages.versions.keys())]
        wheels = {wheel.package for wheel in packages.lock.wheels}
        changes += [f"no {name}" for name in sorted(wheels - installed - environment.distributions.keys())]
    return changes


def _list_versions(packages: LockedPackages) -> dict[str, str]:
    return {name: version for name, version in packages.versions.items() if name not in packages.private}


def _list_permissions(lock: EnvironmentLock) -> list[Permission]:
    sources = [build.source for build in lock.builds] if isinstance(lock, SourceLock) else []
    names = {name_repository(one.origin, one.reference) for one in sources if one.origin not in _DEFAULT_ORIGINS}
    return [Permission((LOCK_FILE,), "takes packages from there", name) for name in sorted(names)]


def _summarize(packages: LockedPackages, asked: PackageRequest, python: str) -> tuple[tuple[str, str], ...]:
    """Return the line that names the packages. `python` is empty if the job has none."""
    versions = packages.versions
    named = sorted(asked.needs & versions.keys(), key=lambda name: (name != R_BASE, name))
    if python and R_BASE not in versions:
        return (("python", describe_python(minor_of(python), versions, named, [LOCK_FILE], None)),)
    listed = [f"{name} {versions[name]}" for name in (*named, *sorted(versions.keys() - named))]
    return (("packages", f"{some(listed, 3) or 'none'}, from {LOCK_FILE}"),)


def _encode(needs: JobNeeds, packages: LockedPackages) -> Tables:
    """Return the entries of the packages. They name no private package, and no file that an index lacks."""
    lock = packages.lock
    parts: dict[str, object] = {f"conda/{one.package}": one for one in lock.conda}
    parts |= {f"wheel/{one.package}": one for one in lock.wheels if one.package not in packages.local}
    if isinstance(lock, SourceLock):
        parts |= {f"tool/{one.package}": one for one in lock.tools}
        parts |= {f"build/{number:03}": one for number, one in enumerate(lock.builds)}
    for name, version in _list_versions(packages).items():
        if name in packages.own - packages.from_source and packages.environment:
            parts |= {f"own/{name}": _Version(version)} if needs.is_observed else {}  # only a run proves use
        elif name in packages.local:
            parts[f"local/{name}"] = _Version(version)
        elif f"conda/{name}" not in parts and f"wheel/{name}" not in parts:
            parts[f"version/{name}"] = _Version(version)
    is_repeated = packages.local and not packages.environment  # `_complete` repeats the notes of such a lock
    for number, change in enumerate(list_version_changes(() if is_repeated else packages.warnings)):
        parts[f"change/{number:03}"] = _Change(change.text, change.details)
    python = packages.versions["python"] if lock.python else root_python()
    asked = describe_request(needs, python, is_exact=packages.is_exact)
    parts[_REQUEST] = _Request(
        python,
        sorted(map(_abbreviate, asked.needs)),
        is_partial=bool(packages.local),
        environment=packages.environment,
        is_exact=packages.is_exact,
        has_latex=needs.has_latex or packages.has_latex,
        differences=_digest_differences(compare_with_installed(needs, packages.versions)[0]),
    )
    tables: Tables = _convert_digests(msgspec.to_builtins(parts, builtin_types=[bytes]), bytes.hex)
    tables[_REQUEST]["digest"] = _digest(asked, tables)
    return tables


def _decode(tables: Tables) -> _Locked | None:
    """Return the packages of the entries, or None if they are missing or invalid."""

    def take(prefix: str, kind: type[_Table]) -> dict[str, _Table]:
        names = sorted(name for name in tables if name.startswith(prefix))
        plain = {name.removeprefix(prefix): _convert_digests(tables[name], bytes.fromhex) for name in names}
        return {name: msgspec.convert(table, kind) for name, table in plain.items()}

    try:
        request = msgspec.convert(tables.get(_REQUEST), _Request)
        conda = CondaLock(
            packages=tuple(take("conda/", CondaPackage).values()),
            tools=tuple(take("tool/", CondaPackage).values()),
            builds=tuple(take("build/", PackageBuild).values()),
        )
        lock = conda.with_wheels(tuple(take("wheel/", Wheel).values()))
        own = take("own/", _Version)
        local = {name: one.version for name, one in (take("local/", _Version) | own).items()}
        others = {name: one.version for name, one in take("version/", _Version).items()}
        notes = [VersionNote(printable(one.text), details=one.details) for one in take("change/", _Change).values()]
    except (UserError, ValueError, TypeError):
        return None
    versions = conda.versions | {wheel.package: wheel.version for wheel in lock.wheels} | others | local
    packages = LockedPackages(lock, versions=versions, warnings=tuple(notes), local=local, own=frozenset(own))
    return _Locked(request, packages._replace(environment=request.environment, is_exact=request.is_exact))


def _convert_digests(value: Any, convert: Callable[[Any], object]) -> Any:
    """Return the value with each `sha256` converted, because people compare those in hexadecimal."""
    if isinstance(value, Mapping):
        return {key: convert(one) if key == "sha256" else _convert_digests(one, convert) for key, one in value.items()}
    return [_convert_digests(one, convert) for one in value] if isinstance(value, list | tuple) else value


def _digest(asked: PackageRequest, tables: Tables) -> str:
    """Return the digest of the requirements, the entries, the sandbox's Python and, for builds, the edition."""
    entries = tables | {_REQUEST: tables[_REQUEST] | {"digest": ""}}
    edition = NEWEST_EDITION.entry() if any(name.startswith("build/") for name in tables) else ""
    parts = (asked.stated, entries, minor_of(root_python()), edition)
    return digest("locked packages", msgspec.json.encode(parts, order="sorted")).hex()[:32]


def _abbreviate(name: str) -> str:
    return digest("needed package", name.encode(errors="replace")).hex()[:8]
