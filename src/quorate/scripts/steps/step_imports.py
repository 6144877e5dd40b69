"""Adds the packages that a job's steps import or start to the job's `WantedPackages`. The *reach* of an import says how
surely its failure would stop the run, and is 0 if it is optional."""

from __future__ import annotations

import re
import sys
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress

from packaging.requirements import InvalidRequirement, Requirement

from quorate.environments.import_reach import Reach
from quorate.environments.projects.known_packages import PACKAGE_OF, WITH_PANDAS, imported_on_demand
from quorate.environments.projects.own_modules import advice_on_own
from quorate.environments.projects.own_package import OwnPackage
from quorate.environments.projects.project import normalised
from quorate.environments.pure.package import name_of
from quorate.environments.wheels.imported_packages import WantedPackages
from quorate.environments.wheels.uv import minor_of
from quorate.errors import MissingPackage
from quorate.files.script_source import PYTHON_2_FIX
from quorate.model.locks.environment_lock import PYTHON_VERSIONS
from quorate.scripts.languages.python.preflight_checks import ImportedModule, ScriptProblem
from quorate.scripts.languages.python.script import ReadScript
from quorate.scripts.languages.python.unsupported_calls import GPU
from quorate.scripts.steps.job_packages import JobNeeds

_OF_SOME_VERSIONS = {
    range(8): "macpath",
    range(9): "dummy_threading",
    range(10): "formatter parser symbol",
    range(11): "binhex",
    range(12): "asynchat asyncore distutils imp smtpd",
    range(13): (
        "aifc audioop cgi cgitb chunk crypt imghdr lib2to3 mailcap nis nntplib ossaudiodev pipes sndhdr spwd sunau "
        "telnetlib uu xdrlib"
    ),
    range(15): "sre_compile sre_constants sre_parse",
    range(7, 99): "contextvars dataclasses",
    range(9, 99): "graphlib zoneinfo",
    range(11, 99): "tomllib",
    range(14, 99): "annotationlib compression",
    range(15, 99): "profiling",
    range(0): "idlelib msilib msvcrt nt turtledemo winreg winsound",
}
"""The standard library modules that only some versions have in a job, keyed by the range of minor versions."""
VERSIONS_OF = {module: minors for minors, modules in _OF_SOME_VERSIONS.items() for module in modules.split()}
_NAME_PACKAGE = "list its package in requirements.txt, or install it and activate that environment"
_OF_PYTHON_2 = ("ConfigParser", "Queue", "StringIO", "Tkinter", "cPickle", "cStringIO", "commands", "urllib2")
_FOR_GPUS = ("cudf", "cuml", "cupy", "pycuda")
_INTERPRETER = re.compile(r"python[\d.]*|pip3?|uv|pipenv|poetry|pdm|nbexec")
_PACKAGES_OF_PROGRAM = {
    **dict.fromkeys(("jupyter", "jupyter-nbconvert", "nbconvert"), ("nbconvert", "ipykernel")),
    **dict.fromkeys(("jupyter-execute", "nbclient"), ("nbclient", "ipykernel")),
    "nbexec": ("nbexec", "ipykernel"),
    **dict.fromkeys(("pytest", "py.test"), ("pytest",)),
    **dict.fromkeys(
        ("in2csv", "csvcut", "csvgrep", "csvjoin", "csvlook", "csvsort", "csvsql", "csvstack"), ("csvkit",)
    ),
    "ipython": ("ipython",),
    "snakemake": ("snakemake",),
    "papermill": ("papermill", "ipykernel"),
}

ImportProblem = tuple[ReadScript, str, ScriptProblem]
"""A step, a module for which no package is known, and the error."""


class _UnknownModule(MissingPackage):
    """Raised for a module that neither a known package nor the project provides."""


def needs_python(needs: JobNeeds) -> bool:
    return bool(needs.steps or needs.helpers or needs.own_package or starts_python(needs.programs or ()))


def starts_python(programs: Iterable[str]) -> bool:
    return any(_INTERPRETER.fullmatch(name) or name in _PACKAGES_OF_PROGRAM for name in programs)


def add_needs(wanted: WantedPackages, needs: JobNeeds) -> list[ImportProblem]:
    """Add the packages that the job's code imports or starts to `wanted`, and return the steps' unresolved imports.

    The imports of a helper file are optional, because only the run shows whether a step starts it.
    """
    if needs.own_package:  # add build requirements first, so that they come from an index even if installed locally
        _add_build_requirements(wanted, needs.own_package)
    problems = [problem for read in needs.steps for problem in _add_imports(wanted, read, Reach.SURELY)]
    for read in needs.helpers:
        list(_add_imports(wanted, read, Reach.PERHAPS))
    own = {name for read in needs.steps for name in read.importer.own}
    for module in needs.modules:
        with suppress(MissingPackage):
            if module not in own and not _is_provided(module, wanted) and not wanted.add_import(module, Reach.PERHAPS):
                wanted.guess(module)
    for name in needs.packages:
        wanted.add(name)
        wanted.named.append(name)
    wanted.add_required()
    for read in (*needs.steps, *needs.helpers):
        wanted.add_mentioned(read.code)
    _add_runners(wanted, needs)
    if wanted.extras.keys() & WITH_PANDAS.split():
        # If pyarrow is installed, pandas stores strings in it, which changes the rules for case and patterns.
        wanted.add_if_used_here("pyarrow")
    wanted.add_optional_dependencies()
    return problems


def add_runner_needs(wanted: WantedPackages, needs: JobNeeds) -> None:
    """Add only the packages that build the project's package, or run its notebooks and workflows."""
    if needs.own_package:
        _add_build_requirements(wanted, needs.own_package)
    _add_runners(wanted, needs)


def _add_runners(wanted: WantedPackages, needs: JobNeeds) -> None:
    for read in (*needs.steps, *needs.helpers):
        if re.search(r"\b(papermill|nbclient|ExecutePreprocessor)\b", read.code):  # these do not install a kernel
            wanted.add_for_runner("ipykernel", is_optional=True)
        for name in read.script.notebook.runner_packages if read.script.notebook else ():
            wanted.add_for_runner(name, is_optional=read not in needs.steps or name != "ipython")
    for program in sorted({*(needs.programs or ()), *needs.modules}):
        for name in _PACKAGES_OF_PROGRAM.get(program, ()):
            wanted.add_for_runner(name, is_optional=True)


def _add_build_requirements(wanted: WantedPackages, package: OwnPackage) -> None:
    """Add the build requirements as optional, because the job may never reach a build in a Makefile.

    The build runs in the job's environment. Version limits in the project's other files therefore take precedence, and
    an extension is built for the numpy that will load it.
    """
    declared = wanted.declared
    # Packages for older Pythons may import pkg_resources, but old setuptools releases fail on Python 3.12 and later.
    is_old = int(declared.python.split(".")[1]) < 12
    for line in ["setuptools<81" if is_old else "setuptools>=68", *package.build_requirements]:
        try:
            need = Requirement(line)
        except InvalidRequirement:
            wanted.warnings.append(f"pyproject.toml: the build requirement {line[:60]!r} is invalid, and is ignored")
            continue
        name = name_of(need)
        if declared.holds(need.marker):
            if need.specifier and name != "numpy" and not declared.limits(name):
                declared.bounds.setdefault(name, []).append(need)
            wanted.add_for_runner(name, is_optional=True)


def _add_imports(wanted: WantedPackages, read: ReadScript, reach_max: Reach) -> Iterator[ImportProblem]:
    imports: dict[str, ImportedModule] = {}
    for one in sorted(read.foreign, key=lambda one: -one.reach):
        imports.setdefault(one.name, one._replace(reach=min(one.reach, reach_max)))
    for name in _on_demand(wanted, read, list(imports)):
        imports.setdefault(name, ImportedModule(name, read.script.path, Reach.PERHAPS))
    for name, place, reach in imports.values():
        try:
            if _is_provided(name, wanted) or wanted.add_import(name, reach) or not reach or name.startswith("_"):
                continue
            if name in VERSIONS_OF or not wanted.guess(name):
                yield read, name, ScriptProblem(reach, _missing(name, place, read, wanted))
        except MissingPackage as error:
            yield read, name, ScriptProblem(reach, type(error)(error.message, field=place, fix=error.advice))


def _on_demand(wanted: WantedPackages, read: ReadScript, modules: Sequence[str]) -> list[str]:
    """Return the modules that the imported libraries may load on demand.

    A project that has locked its packages, or lists BeautifulSoup without a parser, gets only some of these modules,
    because its results were computed without the others.
    """
    declared = wanted.declared
    names = [name for name in imported_on_demand(modules, read.code) if name not in read.importer.own]
    if declared.hashes:
        return [name for name in names if PACKAGE_OF.get(name) in declared.names]
    if "beautifulsoup4" in declared.required and not re.search(r"xml|read_html", read.code):
        return [name for name in names if name not in ("lxml", "charset_normalizer")]
    return names


def _is_provided(module: str, wanted: WantedPackages) -> bool:
    if module in VERSIONS_OF:
        return int(wanted.declared.python.split(".")[1]) in VERSIONS_OF[module]
    return module in sys.stdlib_module_names or module in ("quorate", "__main__")


def _missing(module: str, place: str, read: ReadScript, wanted: WantedPackages) -> MissingPackage:
    if module in VERSIONS_OF:
        what = f"the runtime native (Python {minor_of(wanted.declared.python)}) has no module {module}"
        having = [version for version in PYTHON_VERSIONS if int(version[2:]) in VERSIONS_OF[module]]
        fix = f", or specify Python {having[-1]} in a file .python-version" if having else ""
        return MissingPackage(what, field=place, fix=f"do without it{fix}")
    fix = advice_on_own(module, read.script.layout.within)
    if module in _OF_PYTHON_2 and not fix:
        return MissingPackage(f"only Python 2 has the module {module}", field=place, fix=PYTHON_2_FIX)
    if module in _FOR_GPUS and not fix:
        return MissingPackage(f"{module} needs a GPU (CUDA), which a job does not have", field=place, fix=GPU.instead)
    kind = MissingPackage if fix else _UnknownModule
    return kind(f"no package is known for the module {module}", field=place, fix=fix or _NAME_PACKAGE)


def suggest_packages(problems: list[ImportProblem]) -> None:
    """Extend each unknown module's advice with `--package` options for all sure imports, so one retry is enough.

    The names are never tried automatically, because anyone may have published a package under them.
    """
    unknown = [(module, problem) for _, module, problem in problems if isinstance(problem.error, _UnknownModule)]
    sure = [module for module, problem in unknown if problem.reach is Reach.SURELY]
    for module, problem in unknown:
        options = " ".join(
            f"--package {normalised(name)}" for name in dict.fromkeys(sure if module in sure else [module])
        )
        problem.error.fix += f", or put {options} before the program's name if the index has it under that name"
