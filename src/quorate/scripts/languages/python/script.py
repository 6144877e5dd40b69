"""Packs a script for a job, with its local modules, its packages, and the runtimes that can run it. The *reach* of an
import or a problem says how surely it would stop the run, and is 0 if it is harmless."""

from __future__ import annotations

import os
import re
import sys
from collections.abc import Callable, Mapping, Sequence
from functools import cached_property
from pathlib import Path, PurePosixPath
from typing import TYPE_CHECKING, NamedTuple

from quorate import guest
from quorate.environments.import_reach import Reach
from quorate.environments.projects.known_packages import PACKAGE_OF
from quorate.environments.projects.local_pythons import activated_python
from quorate.environments.projects.own_modules import advice_on_own
from quorate.environments.projects.own_package import find_own_package
from quorate.environments.projects.project import is_own_checkout, nearest_project, normalised
from quorate.environments.projects.project_files import ProjectFiles
from quorate.environments.projects.python_requests import PythonRequest
from quorate.environments.projects.unread_files import JobLanguages, describe_unread
from quorate.environments.pure.importing_script import Importer
from quorate.environments.pure.pin_checks import PinChecks
from quorate.environments.pure.required_packages import find_required, may_import
from quorate.environments.version_options import VersionOptions
from quorate.errors import BadScript, MissingPackage
from quorate.execute.runtimes.published import PublishedRuntime, published, runtime_named
from quorate.files.operating_system import relative_path
from quorate.files.script_source import python_source, syntax_of
from quorate.files.user_notes import ImportantNote
from quorate.model.runs.workspace import PACKAGES, path_problem
from quorate.scripts.job_files import Named, placed
from quorate.scripts.languages.python.import_paths import ImportFolders, layout_of
from quorate.scripts.languages.python.local_modules import OwnModule, OwnModules
from quorate.scripts.languages.python.preflight_checks import (
    ImportedModule,
    ScriptProblem,
    native_problems_in,
    problems_in,
)
from quorate.scripts.languages.python.pure_packages import editable_places, package_of, packages_for
from quorate.scripts.languages.python.source_analysis import PythonFile

if TYPE_CHECKING:
    from quorate.environments.pure.package import Package
    from quorate.scripts.languages.python.notebooks import Notebook

WARNINGS_MAX = 3
_IN_EVERY_JOB = sys.stdlib_module_names | {"quorate", "__main__"}
_ASKS_FOR_NEWER = re.compile(rb"requires-python.*[>=]=? *3\.(1[2-9]|[2-9]\d)")
MODULE = "-m"
"""The `path` of a script that is a module of the runtime. Python also has it in `argv[0]` while locating the module."""


class Script(NamedTuple):
    """A Python program with its source and its location.

    `path` is its job path, `folder` its local directory, and `package` its Python package. `needs` lists required
    modules that its source does not import. For a `function`, `whole` is the source of the function's module. If
    `is_alone` is set, no package from the project or from this machine is sent.
    """

    path: str
    source: bytes
    folder: Path
    function: str = ""
    package: str = ""
    whole: bytes = b""
    needs: tuple[str, ...] = ()
    is_alone: bool = False
    project: ImportFolders | None = None
    """The import directories. If None, imports start only from `folder`."""
    module: str = ""
    """The module name, if the script runs as with `python -m`."""
    also: tuple[Path | str, ...] = ()
    """Files and modules that the script runs without importing them, such as tests."""
    notebook: Notebook | None = None
    is_uploaded: bool = False  # it came from a web form, and not from a local project
    versions: VersionOptions = VersionOptions()

    @property
    def lacks_starter(self) -> bool:
        """Whether the script runs without Quorate's startup code, which emulates features such as threads."""
        return self.is_alone and not self.is_uploaded

    @property
    def layout(self) -> ImportFolders:
        return self.project or ImportFolders(self.folder, self.path.rpartition("/")[0])

    @property
    def importer(self) -> Importer:
        folder = None if self.is_alone else self.folder
        return Importer(self.path, self.whole or self.source, folder, bool(self.function), versions=self.versions)


class PackedScript(NamedTuple):
    """The files to send, the runtimes that can run them (largest first), and the user's parsed modules."""

    files: dict[str, bytes]
    runtimes: list[PublishedRuntime]
    own: OwnModules


class ReadScript(NamedTuple):
    """A script with the user's modules, before a runtime is chosen. `foreign` lists the imports of other modules."""

    script: Script
    importer: Importer
    sources: ScriptSources
    foreign: list[ImportedModule]

    @property
    def code(self) -> str:
        own = [module.source for path, module in self.sources.own.found.items() if path != self.script.path]
        first = self.script.whole if self.script.notebook else self.script.source
        return b"\n".join([first, *own]).decode(errors="replace")

    @property
    def recorded_python(self) -> PythonRequest | None:
        """The Python version that the user has worked with: the notebook's, a function's caller's, or else the
        activated environment's."""
        notebook = self.script.notebook
        importer = self.importer
        if notebook and notebook.python_version:
            return PythonRequest(notebook.python_version, self.script.path)
        if importer.has_block or importer.versions.packages_from or importer.versions.python or not importer.folder:
            return None
        if importer.is_running:
            return PythonRequest("{}.{}".format(*sys.version_info), "the calling program")
        # A new user activates the .venv of Quorate's repository only for its commands, and may have no native runtime.
        activated = activated_python(lambda prefix: is_own_checkout(prefix.parent) and prefix == Path(sys.prefix))
        return PythonRequest(*activated) if activated else None

    def guest_files(self) -> dict[str, bytes]:
        """Return the files of the in-job `quorate` package, if the script needs it."""
        if not (self.script.function or any(module.name == "quorate" for module in self.sources.imported)):
            return {}
        names = "*.py" if self.script.function else "__init__.py"
        return {f"quorate/{path.name}": path.read_bytes() for path in Path(guest.__file__).parent.glob(names)}

    def report(self, problems: Sequence[ScriptProblem], note: Callable[[str], None]) -> None:
        report_problems([_locate_in_notebook(problem, self.script) for problem in problems], note)


def script_at(named: Named) -> Script:
    path, source = placed(named)
    content = python_source(source)
    path = source.name if path_problem(path) else path
    folder = source.resolve().parent
    return Script(path, content, folder, project=layout_of(folder, path.rpartition("/")[0]))


def packed_script(script: Script, runtime: str, sent: Sequence[str], note: Callable[[str], None]) -> PackedScript:
    """Read a script, and pack it for the WebAssembly runtimes. Raises BadScript or MissingPackage.

    `runtime` is a name, or empty for any runtime. `sent` lists the paths of the job's other files.
    """
    return packed_for(read_script(script, sent, note), runtime, note)


def read_script(script: Script, sent: Sequence[str], note: Callable[[str], None]) -> ReadScript:
    importer = script.importer
    sources = _sources_of(script, importer, sent, note)
    importer = importer._replace(own=frozenset(sources.own.tops))
    own = {name for path in sent if path.endswith(".py") for name in path[:-3].split("/")}
    own -= PACKAGE_OF.keys()  # a sent examples/polars.py does not satisfy `import polars`
    own |= {path[:-3].removesuffix("/__init__") for path in sent if path.endswith(".py")}
    own |= set() if script.lacks_starter else {"multiprocessing"}  # the job's startup code emulates it
    return ReadScript(script, importer, sources, [module for module in sources.imported if module.name not in own])


def packed_for(
    read: ReadScript, runtime: str, note: Callable[[str], None], private: list[str] | None = None
) -> PackedScript:
    """Choose the packages and the WebAssembly runtimes for a script that was read, and return the files to send.

    The packages that come from a private index are appended to `private`.
    """
    script, importer, sources, foreign = read
    runtimes = _new_enough([runtime_named(runtime)] if runtime else list(published()), sources.own.needs, script.path)
    project = ProjectFiles(importer.folder, importer.versions, is_closed=importer.has_block and not script.notebook)
    required = _find_required(read, project, runtimes[-1])
    packages, runtimes, refused, chosen, secret = packages_for(importer, foreign, runtimes, required, note)
    if private is not None:
        private += secret
    packages |= read.guest_files()
    brought = {path.partition("/")[0].removesuffix(".py") for path in packages}
    # The runtimes list only their public modules, so names with a leading underscore cannot be checked.
    needed = [module for module in foreign if module.name not in brought and not module.name.startswith("_")]
    lacks = {each.name: [module for module in needed if module.name not in each.modules] for each in runtimes}
    worst = {name: sorted((each.reach for each in found if each.reach), reverse=True) for name, found in lacks.items()}
    best = [each for each in reversed(runtimes) if worst[each.name] == min(worst.values())]
    missing = [refused.get(module.name) or _missing(module, best[0].name, script) for module in lacks[best[0].name]]
    read.report([*missing, *sources.problems], note)
    checks = _pin_checks(read, project, chosen, required)
    best = checks.fitting(best, importer.versions.nearest, note, is_named=bool(runtime))
    if not (runtime or importer.has_block or script.function or script.is_uploaded or importer.versions.nearest):
        checks.require_installed(best)
    for line in describe_unread([project], project.python_paths, None if runtime else JobLanguages()):
        note(ImportantNote(line))
    files = sources.files | {PACKAGES + path: content for path, content in packages.items()}
    return PackedScript(files, best, sources.own)


def _find_required(read: ReadScript, project: ProjectFiles, runtime: PublishedRuntime) -> list[str]:
    """Return the packages that the project requires, without the user's own.

    The list is empty for a script that imports no package, because it cannot notice that one is missing.
    """
    imports = [one for one in read.foreign if one.name not in _IN_EVERY_JOB]
    if not (any(one.reach for one in imports) or may_import([one.name for one in imports], project)):
        return []
    own = set(map(normalised, read.importer.own))
    return [name for name in find_required(project, runtime) if name not in own]


def _pin_checks(
    read: ReadScript, project: ProjectFiles, packages: Mapping[str, Package], required: Sequence[str]
) -> PinChecks:
    modules = {one.name for one in read.foreign if one.reach} - _IN_EVERY_JOB
    python = read.recorded_python
    is_activated = not (read.script.notebook and read.script.notebook.python_version)
    return PinChecks(project, set(map(package_of, modules)), packages, python, required, is_activated=is_activated)


def report_problems(problems: list[ScriptProblem], note: Callable[[str], None]) -> None:
    for problem in problems:
        if problem.reach is Reach.SURELY:
            raise problem.error
    lines = list(dict.fromkeys(str(problem.error) for problem in problems if problem.reach is Reach.PERHAPS))
    for line in lines[:WARNINGS_MAX]:
        note(line)
    if rest := lines[WARNINGS_MAX:]:
        note(f"{len(rest)} more warnings, the next at {rest[0].partition(': ')[0]}")


class ScriptSources:
    """The script and the user's modules that it imports.

    `is_newer` means that the script requires a newer Python, whose syntax the running Python may fail to parse.
    `compiled` holds the imported extension modules that the project's own `package` builds.
    """

    def __init__(self, script: Script, sent: Sequence[str], is_newer: bool) -> None:
        self.own = own_modules(script)
        self.files = {path: module.source for path, module in self.own.found.items()}
        if script.function or script.path == MODULE:
            del self.files[script.path]
        self.imported = [ImportedModule(name, script.function or MODULE, Reach.SURELY) for name in script.needs]
        reach_max = Reach.PERHAPS if self.own.is_searching else Reach.SURELY
        self._lost: list[ScriptProblem] = []
        self.package = None if script.is_alone or script.function else find_own_package(script.folder)
        self.compiled = self._find_compiled(script.importer, sent)
        for name, place, reach, _, relative in self.own.foreign:
            if name in self.compiled or name.rpartition(".")[0] in self.compiled:
                continue
            if relative:  # no installed package can satisfy a relative import
                if not any(relative.stem in path.removesuffix(".py").split("/") for path in sent):
                    self._lost.append(ScriptProblem(min(reach, reach_max), _failed_relative_import(relative, place)))
            elif not (script.notebook and script.notebook.provides(name)):
                self.imported.append(ImportedModule(name.partition(".")[0], place, min(reach, reach_max)))
        self._sent = sent
        self._is_newer = is_newer
        self._lacks_starter = script.lacks_starter
        self._magics = script.notebook.webassembly_obstacles if script.notebook else ()

    def _find_compiled(self, importer: Importer, sent: Sequence[str]) -> dict[str, Reach]:
        """Return the imported extension modules of the project's own package, each with its reach.

        A module is omitted if the user sends its binary or source, or gets its package from an index or a wheel.
        """
        modules = self.package.list_compiled_modules() if self.package else set()
        binaries = {PurePosixPath(path).name.partition(".")[0] for path in sent if path.endswith(".so")}
        project = nearest_project(self.package.folder) if self.package and modules else None
        compiled: dict[str, Reach] = {}
        for one, is_own in self.own.imports.items():
            for name in modules.intersection((one.name, one.name.rpartition(".")[0])):
                top = name.partition(".")[0]
                is_listed = project is not None and normalised(top) in project.required
                is_local = is_own or not (is_listed or importer.has_release_of(top))
                has_source = any(f"/{path}".endswith(f"/{name.replace('.', '/')}.py") for path in self.own.found)
                if is_local and not has_source and name.rpartition(".")[2] not in binaries:
                    compiled[name] = max(one.reach, compiled.get(name, one.reach))
        return compiled

    @cached_property
    def problems(self) -> list[ScriptProblem]:
        """The problems that the sources have in WebAssembly."""
        return self.problems_of(is_native=False)

    def problems_of(self, *, is_native: bool) -> list[ScriptProblem]:
        problems = [*self._lost, *(() if is_native else self._magics)]
        for name, reach in () if is_native else self.compiled.items():
            error = MissingPackage(f"{name} is compiled, so it cannot run in WebAssembly", fix="add --runtime native")
            problems.append(ScriptProblem(reach, error))
        for _, _, reach, file in self.own.found.values():
            if isinstance(file, BadScript):
                problems.append(ScriptProblem(min(reach, Reach.PERHAPS) if self._is_newer else reach, file))
            elif is_native:
                problems += native_problems_in(file, reach)
            else:
                problems += problems_in(file, reach, self._sent, self._lacks_starter)
        return problems


def own_modules(script: Script) -> OwnModules:
    """Return the user's modules that the script imports, with the script itself as the first."""
    importer = script.importer
    package = (script.module or script.package).partition(".")[0]
    own = OwnModules(
        script.layout,
        lambda top: top != package and importer.has_release_of(top),
        has_doctests=script.module in ("doctest", "pytest"),
    )
    local = script.folder / PurePosixPath(script.path).name
    try:
        syntax = script.notebook.syntax if script.notebook else syntax_of(script.path, script.source)
    except BadScript as error:
        own.found[script.path] = OwnModule(local, script.source, Reach.SURELY, error)
        return own
    own.needs = syntax.needs
    own.start_at(PythonFile(script.path, syntax.tree, called=script.function), local, script.source, script.package)
    for other in (script.module, *script.also):
        if isinstance(other, Path):
            own.add_file(other, Reach.PERHAPS)
        elif other:
            own.add_module(other)
    return own


def _sources_of(script: Script, importer: Importer, sent: Sequence[str], note: Callable[[str], None]) -> ScriptSources:
    """Collect the script's sources, including editable installs, which count as the user's own code."""
    is_newer = importer.has_block and bool(_ASKS_FOR_NEWER.search(importer.source))
    sources = ScriptSources(script, sent, is_newer)
    layout = script.layout
    places = editable_places(importer, (one.name for one in sources.imported))
    if not (places := [place for place in places if place not in layout.within]):
        return sources
    note(ImportantNote(f"taking your own code from {', '.join(map(str, places))}"))
    last = (*layout.last, *(place.parent for place in places))
    within = (*(layout.within or [layout.folder]), *places)
    return _sources_of(script._replace(project=layout._replace(last=last, within=within)), importer, sent, note)


def _new_enough(runtimes: list[PublishedRuntime], needs: tuple[int, ...], path: str) -> list[PublishedRuntime]:
    if able := [each for each in runtimes if tuple(map(int, each.runtime.version.split("."))) >= needs]:
        return able
    what = "the script has the syntax of Python {}.{}, which the runtime {} does not support".format(
        *needs, runtimes[-1].name
    )
    raise BadScript(what, field=path, fix="allow a newer one with --runtime or requires-python")


def _locate_in_notebook(problem: ScriptProblem, script: Script) -> ScriptProblem:
    if script.notebook:
        problem.error.field = script.notebook.place(script.path, problem.error.field)
    return problem


def _failed_relative_import(file: Path, place: str) -> MissingPackage:
    shown = relative_path(file)
    if os.path.isfile(file) or os.path.isdir(file.with_suffix("")):
        what = f"this relative import cannot reach {shown.removesuffix('.py')}"
        return MissingPackage(
            what, field=place, fix="run it with -m PACKAGE.MODULE from the directory above the package"
        )
    what = f"this relative import needs {shown}, which does not exist"
    return MissingPackage(what, field=place, fix="put the file there, or correct the import")


def _missing(module: ImportedModule, runtime: str, script: Script) -> ScriptProblem:
    problem = module.missing(runtime)
    if module.reach and not any(module.name in each.modules for each in published()):
        problem.error.fix = advice_on_own(module.name, script.layout.within) or problem.error.fix
    return problem
