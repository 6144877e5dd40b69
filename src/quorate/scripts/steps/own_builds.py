"""Lets a job build the project's own package, always in a step or a step's command so that readers see the build."""

from __future__ import annotations

import os
import re
import shlex
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from pathlib import Path

from quorate.environments.import_reach import Reach
from quorate.environments.projects.local_pythons import text_of
from quorate.environments.projects.own_package import SETUP, OwnPackage, find_own_package
from quorate.errors import MissingPackage
from quorate.files.operating_system import relative_path
from quorate.files.user_notes import ImportantNote
from quorate.scripts.languages.python.entry_points import is_python, script_of
from quorate.scripts.languages.python.script import MODULE, ReadScript, read_script
from quorate.scripts.request import RunRequest
from quorate.scripts.steps.job_step import JobStep, command_kind, split_command

_IN_PLACE = ("-q", "build_ext", "--inplace")
_ACTIONS = ("build_ext", "build", "install", "develop")
_HERE = r"""["']?\.{1,2}/?(\[.*\])?["']?(?![^\s;])"""  # the path . or .. as a requirement for pip
_BUILDS = re.compile(rf"\bpip3? +install\b[^;&|\n]* {_HERE}|\bsetup\.py\b.* ({'|'.join(_ACTIONS)})\b")
_LISTS_ITSELF = re.compile(rf"(?m)^((-e|--editable) +)?{_HERE}")


def with_build_step(request: RunRequest) -> RunRequest:
    """Prepend a setup.py build step if all steps are Python and one surely imports a module that setup.py compiles."""
    package = None if request.is_uploaded or not os.path.isfile(SETUP) else find_own_package(Path.cwd())
    if not (package and package.is_compiled):
        return request
    program = os.fspath(request.program)
    commands = [(program, tuple(request.arguments)), *map(split_command, request.then)]
    if any(Path(name).name == SETUP or command_kind(name, words) or not is_python(name) for name, words in commands):
        return request
    reads = [read_script(script_of(*command), (), lambda line: None) for command in commands]
    if not any(reach is Reach.SURELY for _, reach in _list_compiled_imports(reads)):
        return request
    words = program.split(maxsplit=1) if program.startswith(f"{MODULE} ") else [program]
    then = (shlex.join([*words, *request.arguments]), *request.then)
    return replace(request, program=SETUP, arguments=_IN_PLACE, then=then)


def find_built_package(steps: Sequence[JobStep], arguments: Sequence[str], shell_text: str) -> OwnPackage | None:
    """Return the project's package if a step builds it. `arguments` are those of the first step."""
    words = {*arguments, *(word for step in steps for word in step.arguments)}
    is_step = any(step.path == SETUP for step in steps) and not words.isdisjoint(_ACTIONS)
    if is_step or _BUILDS.search(shell_text):
        return find_own_package(Path.cwd())
    package = find_own_package(Path.cwd()) if re.search(r"\bpip3? +install\b.*requirements", shell_text) else None
    is_listed = package and package.is_compiled and _LISTS_ITSELF.search(text_of(package.folder / "requirements.txt"))
    return package if is_listed else None


def report_unbuilt(steps: Sequence[ReadScript], helpers: Sequence[ReadScript], note: Callable[[str], None]) -> None:
    """In a job without a build, raise MissingPackage if a step needs a compiled module, or warn if it only may."""
    for read in (*steps, *helpers):
        for name, reach in _list_compiled_imports([read]):
            package = read.sources.package
            assert package is not None
            place = "" if package.folder == Path.cwd() else f"change to {relative_path(package.folder)}, and "
            fix = f"{place}run a shell script that has `pip install -e .` before the script's own command"
            message = f"{name} is the project's own compiled module, and no step builds it"
            error = MissingPackage(message, field=read.script.path, fix=fix)
            if reach is Reach.SURELY and read in steps:
                raise error
            note(ImportantNote(str(error)))


def _list_compiled_imports(reads: Iterable[ReadScript]) -> list[tuple[str, Reach]]:
    return [item for read in reads for item in sorted(read.sources.compiled.items())]
