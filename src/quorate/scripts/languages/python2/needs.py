"""Lists the packages of a job in Python 2. All come from conda-forge, because uv resolves only for Python 3."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator

from quorate.environments.conda.interpreter_needs import InterpreterNeeds
from quorate.environments.conda.python_names import conda_name, pypi_name
from quorate.environments.conda.requirement import PYTHON, Requirement
from quorate.environments.projects.known_packages import LESS_USED, PACKAGE_OF
from quorate.environments.projects.project_files import ProjectFiles
from quorate.environments.version_options import UnmetPin
from quorate.environments.wheels.declared_packages import Declarations
from quorate.model.locks.environment_lock import PYTHON_2_VERSION


class Python2Needs(InterpreterNeeds):
    """The requirements: Python 2, the packages that `files` declare, and well-known packages that provide `modules`."""

    def __init__(self, files: ProjectFiles, modules: Collection[str], *, nearest: bool) -> None:
        super().__init__("python", PYTHON, is_in_environment=files.python_source is not None)
        for request in files.python_requests:
            if not request.allows(PYTHON_2_VERSION):
                raise UnmetPin(f"{request}, but the command asks for 2.7", field="python", fix="correct one of them")
        declared = Declarations(files, (), None, nearest).for_python(PYTHON_2_VERSION)
        if declared.hashes or declared.addresses or declared.options or declared.entries:
            message = (
                "Python 2 gets its packages from conda-forge, so it cannot use locks, hashes, URLs or other indexes"
            )
            raise UnmetPin(message, field="dependencies", fix="list names and versions, and pass --packages-from FILE")
        self.warnings += declared.warnings
        self._patches = [request for request in files.python_requests if request.patch_release]
        self._declared = declared
        known = LESS_USED | PACKAGE_OF
        self._imported = {known[module] for module in modules if module in known}

    def list_requirements(self) -> Iterator[Requirement]:
        declared = self._declared
        yield Requirement(PYTHON, f"{PYTHON_2_VERSION}.*", source="the command")
        yield from (Requirement(PYTHON, f"=={one.patch_release}", source=one.place) for one in self._patches)
        required = {*declared.required, *declared.block}
        for name in sorted({*required, *declared.bounds, *self._imported}):
            limits = declared.limits(name)
            is_required = name in required or bool(limits and name in self._imported)
            yield Requirement(
                conda_name(name, is_pinned=declared.has_upper_bound(name)),
                limits,
                need="required" if is_required else "optional" if name in self._imported else "constraint",
                source=declared.places.get(name, ""),
                label=name,
                if_missing=f"conda-forge does not have {name}",
                is_from_pypi=True,
            )

    def is_package(self, name: str) -> bool:
        return pypi_name(name) in {*self._imported, *self._declared.names}

    def list_origins(self, version: str, requirements: Iterable[Requirement]) -> list[str]:
        return sorted(set(self._declared.places.values()))
