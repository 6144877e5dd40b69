"""Makes a step of a command that names no script, such as `tally-all`, `python -c CODE` or `./build/sim`.

A launcher starts the program. The arguments stay those of the step, so no shell reads them, and readers see them.
"""

from __future__ import annotations

import os
import re
import tomllib
from collections.abc import Sequence
from contextlib import suppress
from itertools import pairwise, takewhile
from pathlib import Path

from quorate.environments.projects.local_pythons import environments, text_of
from quorate.environments.wheels.own_wheels import list_console_scripts
from quorate.model.runs.workspace import PACKAGES
from quorate.scripts.job_files import listed
from quorate.scripts.languages.launchers import LAUNCHER_SUFFIX, write_command_launcher
from quorate.scripts.languages.python.entry_points import start_of
from quorate.scripts.languages.python.import_paths import layout_of
from quorate.scripts.languages.python.language import PYTHON
from quorate.scripts.languages.python.script import Script, read_script
from quorate.scripts.request import RunRequest
from quorate.scripts.steps.job_step import JobStep


def read_command_step(request: RunRequest, program: str, arguments: Sequence[str]) -> JobStep:
    """Return the step that starts `program`. The caller adds the `arguments` to it. Raises a UserError."""
    launcher = write_command_launcher(program)
    name = launcher.path.removesuffix(LAUNCHER_SUFFIX)
    texts = {launcher.path: os.fsencode(" ".join((program, *arguments)))}
    step = JobStep("shell", launcher.path, Path(launcher.path), {launcher.path: launcher.content}, texts=texts)
    if program == "Rscript":
        texts[f"{name}.R"] = b"\n".join(os.fsencode(code) for option, code in pairwise(arguments) if option == "-e")
    options = takewhile(lambda word: word.startswith("-"), arguments[:-1])  # a later -c may be that of a script
    is_one_liner = bool(re.fullmatch(PYTHON.interpreter, program)) and "-c" in options
    code = os.fsencode(arguments[arguments.index("-c") + 1]) if is_one_liner else _find_console_script(program)
    if not code:
        return step
    path = f"{name}.py"
    texts[path] = code
    script = Script(path, code, Path.cwd(), needs=tuple(request.modules), project=layout_of(Path.cwd(), ""))
    sent = [file.path for file in listed(request.files, request.folders)]
    read = read_script(script._replace(versions=request.versions), sent, request.note)
    modules = {one: content for one, content in read.sources.files.items() if one != path}
    start, parts = start_of(script, read.sources.own)
    if modules and not is_one_liner:  # the project is sent as sources, so no wheel installs the script
        modules[f"{PACKAGES}bin/{program}"] = code
        start = start._replace(folders=("", *start.folders))  # the script's own directory replaces the first one
    return step._replace(files={**step.files, **modules}, start=start, parts=parts, read=read)


def _find_console_script(program: str) -> bytes:
    """Return the code of a console script, or empty bytes. Without an environment, pyproject.toml is used."""
    installed = [each for each in environments(Path.cwd()) if each.name][:1]
    declared = [text_of(record / "entry_points.txt") for each in installed for record in each.records.values()]
    with suppress(ValueError, LookupError, TypeError, RecursionError):  # a faulty file is reported with the packages
        target = tomllib.loads(text_of(Path("pyproject.toml")))["project"]["scripts"][program]
        declared.append(f"[console_scripts]\n{program} = {target}")
    scripts = (script for text in declared if program in text for script in list_console_scripts(text.encode()))
    return next((code for path, code in scripts if path == f"bin/{program}"), b"")
