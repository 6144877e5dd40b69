"""Rejects a WebAssembly runtime whose Python or packages differ from the versions that a script's project names.

The versions in such a runtime are fixed, so the script then runs natively, or not at all.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING

from quorate.environments.projects.lock_files import hashes_in
from quorate.environments.projects.project import Project, seems_to_limit
from quorate.environments.projects.project_files import COMMAND, ProjectFiles
from quorate.environments.projects.python_requests import PythonRequest
from quorate.environments.projects.uv_settings import is_public_index
from quorate.environments.version_options import NEAREST, UnmetPin
from quorate.errors import Fix, Options
from quorate.execute.runtimes.published import PublishedRuntime
from quorate.files.file_formatting import some
from quorate.files.user_notes import ImportantNote

if TYPE_CHECKING:
    from quorate.environments.pure.package import Package

_BENEATH = {"numpy": "contourpy matplotlib pandas scikit-learn scipy statsmodels", "scipy": "scikit-learn statsmodels"}
"""Each key does the computing for the listed packages, so its version matters even if no script imports it."""


class OtherEnvironment(UnmetPin):
    """Raised if only their Python or the user's installed packages rule out the WebAssembly `runtimes`, which
    `--runtime` overrides. `what` names the difference."""

    def __init__(
        self, message: str, runtimes: Sequence[PublishedRuntime], what: str = "Python", field: str = "python"
    ) -> None:
        self.runtimes = runtimes
        self._what = what
        super().__init__(message, field=field, fix=Fix("use the runtime native, or ", self.suggest(runtimes[0])))

    def suggest(self, runtime: PublishedRuntime) -> Fix:
        return Fix(f"accept the {self._what} of WebAssembly with ", Options(runtime=runtime.name))


class PinChecks:
    """Checks WebAssembly runtimes against the versions that a project names.

    `imported` names the packages that the script imports, and `packages` are those sent with the job. `kernel` is the
    Python version that a notebook records, or that of an environment which `is_activated`. The job must also have the
    `required` packages.
    """

    def __init__(
        self,
        files: ProjectFiles,
        imported: Collection[str],
        packages: Mapping[str, Package],
        kernel: PythonRequest | None,
        required: Collection[str] = (),
        *,
        is_activated: bool = False,
    ) -> None:
        self._is_activated = is_activated
        self._files = files
        self._imported = {*imported, *(name for name, users in _BENEATH.items() if set(imported) & set(users.split()))}
        self._imported.update(required)
        self._packages = packages
        self._kernel = kernel if kernel and kernel.plain else None
        self._required = required

    def fitting(
        self, runtimes: list[PublishedRuntime], nearest: bool, note: Callable[[str], None], *, is_named: bool = False
    ) -> list[PublishedRuntime]:
        """Return those `runtimes`, which are ordered best first, that match the project's pinned versions.

        Raises UnmetPin if none does, unless the user accepts the `nearest` versions. If the runtime `is_named` by the
        user, its version of Python overrides the project's and the environment's.
        """
        if is_named and self._is_activated:
            self._kernel = None
        conflicts = {runtime.name: list(self._find_conflicts(runtime)) for runtime in runtimes}
        pythons = {runtime.name: list(self._find_other_pythons(runtime)) for runtime in runtimes}
        able = [runtime for runtime in runtimes if not conflicts[runtime.name]]
        if fitting := [runtime for runtime in able if not pythons[runtime.name]]:
            return self._prefer_recorded(fitting, note)
        best = (able or runtimes)[0]
        found = [*conflicts[best.name], *pythons[best.name]]
        if able and is_named:
            note(ImportantNote(f"with --runtime {best.name}, the job runs although {'; '.join(found)}"))
        elif nearest:
            note(ImportantNote(f"with --nearest-versions, the job runs although {'; '.join(found)}"))
        elif able:
            raise OtherEnvironment(found[0], able)
        else:
            raise UnmetPin(
                found[0], field="dependencies", fix=Fix("use the runtime native, or accept that with ", NEAREST)
            )
        return [best]

    def _prefer_recorded(self, runtimes: list[PublishedRuntime], note: Callable[[str], None]) -> list[PublishedRuntime]:
        """Return the runtimes with the Python that the notebook records, or all of them if none has it.

        The recorded version is not a pin, so it rules out no runtime.
        """
        kernel = self._kernel
        same = [runtime for runtime in runtimes if not kernel or kernel.allows(runtime.runtime.version)]
        if kernel and not same:
            versions = " or ".join(runtime.runtime.version for runtime in runtimes)
            note(
                ImportantNote(f"the job runs on Python {versions}, not on {kernel.versions} as {kernel.place} records")
            )
        return same or runtimes

    def require_installed(self, runtimes: list[PublishedRuntime]) -> None:
        """Raise OtherEnvironment if a package would have another version than in the activated environment."""
        versions = sorted({pair for runtime in runtimes for pair in self._list_versions(runtime).items()})
        if not versions:
            return
        from quorate.environments.projects.activated_environment import find_activated_environment  # slow to import

        if (environment := find_activated_environment()) is None:
            return
        installed = {name: one.version for name, one in environment.distributions.items()}
        others = [(name, ours) for name, ours in versions if installed.get(name, ours) != ours]
        if listed := some([f"{name} {ours} (not {installed[name]})" for name, ours in others]):
            message = f'unlike your environment "{environment.name}", WebAssembly has {listed}'
            raise OtherEnvironment(message, runtimes, "versions", field="dependencies")

    def _list_versions(self, runtime: PublishedRuntime) -> dict[str, str]:
        versions = {name: runtime.packages[name] for name in sorted(self._imported & runtime.packages.keys())}
        return versions | {name: package.version for name, package in self._packages.items()}

    def _find_other_pythons(self, runtime: PublishedRuntime) -> Iterator[str]:
        requests = self._files.python_requests
        for request in requests:
            if request.place != COMMAND and not request.allows(runtime.runtime.version):
                yield f"{request}, but the runtime is {runtime.title}"
        kernel = self._kernel
        is_binding = kernel and not requests and (self._is_activated or kernel.versions.startswith("2"))
        if kernel and is_binding and not kernel.allows(runtime.runtime.version):
            yield f"{kernel.place} is for Python {kernel.versions}, but the runtime is {runtime.title}"

    def _find_conflicts(self, runtime: PublishedRuntime) -> Iterator[str]:
        files = self._files
        for request in files.python_requests:
            if request.place == COMMAND and not request.allows(runtime.runtime.version):
                yield f"{request}, but the runtime is {runtime.title}"
        if files.python_source and (self._imported or self._packages):
            yield f"{files.python_source.name} lists conda packages, which WebAssembly cannot run"
        if project := files.project:
            yield from self._find_other_versions(project, runtime)
            yield from self._find_other_files(project)
        if lacking := [name for name in self._required if name not in runtime.packages and name not in self._packages]:
            yield f"the project requires {some(lacking, 3)}, which the job would lack in WebAssembly"

    def _find_other_versions(self, project: Project, runtime: PublishedRuntime) -> Iterator[str]:
        versions = self._list_versions(runtime)
        for path, reason in project.lost_bounds[:1] if versions else ():
            yield f"{path.name} may limit versions, but cannot be read in full: {reason}"
        for name, version in versions.items():
            yield from self._find_other_locked_versions(project, name, version)
            if any(map(seems_to_limit, project.bound_lines(name))):
                from quorate.environments.pure.package import allows, applies  # slow to import

                for line in project.unreadable_lines(name)[:1]:
                    yield f"the project has {line.partition('@')[0][:60]!r}, which is not a requirement"
                unmet = [
                    bound for bound in project.bounds(name) if applies(bound, runtime) and not allows(bound, version)
                ]
                for bound in unmet[:1]:
                    yield f"the project asks for {name}{bound.specifier}, but WebAssembly would use {version}"

    def _find_other_locked_versions(self, project: Project, name: str, version: str) -> Iterator[str]:
        """Yield a message for each lock that has only other versions of the package.

        This covers what the project's bounds omit: further locks, and locks with a version for each Python.
        """
        for lock in self._files.locks:
            locked = [entry.version for entry in lock.entries if entry.name == name and entry.version]
            is_among_bounds = any(f"{name}=={one}" in project.bound_lines(name) for one in locked[:1] if not locked[1:])
            if locked and version not in locked and not is_among_bounds:
                yield f"{lock.path.name} has {name} {' or '.join(locked)}, but WebAssembly would use {version}"

    def _find_other_files(self, project: Project) -> Iterator[str]:
        """Yield a message for each wheel that does not match the project's hashes, or may be private."""
        for name, package in self._packages.items():
            texts = [entry.text for lock in self._files.locks for entry in lock.entries if entry.name == name]
            allowed = hashes_in(" ".join([project.hashes.get(name, ""), *texts]))
            if package.sha256 and allowed and package.sha256 not in allowed:
                yield f"the wheel of {package} for WebAssembly has a hash that the project does not list"
            elif package.sha256 and not allowed and (name in project.own_indexes or _has_own_index(project)):
                yield f"the project has its own index, and only a native job can keep {package} private"


def _has_own_index(project: Project) -> bool:
    indexes = [
        address for kind, _, address in (one.partition("=") for one in project.options) if "index" in kind and address
    ]
    return (isinstance(project.uv_table, dict) and "index" in project.uv_table) or not all(
        map(is_public_index, indexes)
    )
