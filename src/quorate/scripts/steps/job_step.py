"""Recognises the programs that can be a step of a job, and reads their sources."""

from __future__ import annotations

import os
import re
import shlex
import shutil
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from quorate.errors import InvalidField, UnreadableFile
from quorate.files.script_source import command_source
from quorate.model.job import INPUT_BYTES_MAX
from quorate.model.runs.workspace import path_problem
from quorate.model.text_encodings import as_utf8
from quorate.scripts.job_files import Named, placed
from quorate.scripts.languages.latex.language import LATEX_PROGRAMS
from quorate.scripts.languages.notebook_cells import NOTEBOOK_SUFFIX
from quorate.scripts.languages.python.entry_points import is_python
from quorate.scripts.languages.python.script import MODULE, ReadScript, Script
from quorate.scripts.languages.python.starter import Start
from quorate.scripts.languages.python2.imports import read_with_modules
from quorate.scripts.languages.python2.language import PYTHON_2_KIND
from quorate.scripts.languages.shell.language import MAKEFILES
from quorate.scripts.languages.snakemake.language import SNAKEFILES, SNAKEMAKE_COMMAND
from quorate.scripts.languages.table import COMMAND_TYPES, INTERPRETER

MAKE = "make"
_MAKE_OPTION = re.compile(r"(?:-([fC])|--(file|makefile|directory)=?)(.*)")
_COMMAND = re.compile(r"[\w./][\w./+-]*")
_SUPPLIED = frozenset({"R", *LATEX_PROGRAMS})
"""Programs that the job provides, so they need not be installed locally."""
_BUILT_SUFFIXES = ("", ".out", ".exe", ".x", ".bin")


class JobStep(NamedTuple):
    """One program of a job.

    `path` is its file's job path, and `source` the local path. `files` holds the sources that are sent without a
    prompt. `texts` holds a command's arguments and inline code, which are searched like files with these names, but not
    sent. `script`, `start`, `parts` and `read` are for Python. `parts` has the settings of the job's startup code, and
    `read` is the script with its modules, or None if the step cannot run natively.
    """

    kind: str
    path: str
    source: Path | None
    files: Mapping[str, bytes]
    arguments: tuple[str, ...] = ()
    script: Script | None = None
    start: Start | None = None
    parts: Mapping[str, object] = {}
    read: ReadScript | None = None
    texts: Mapping[str, bytes] = {}

    @property
    def name(self) -> str:
        """The name of the step in messages."""
        return (self.script.function or self.script.module or self.path) if self.script else self.path


def kind_of_file(path: Path, *, is_named: bool = False) -> str | None:
    """Return the kind of a non-Python script, or None. `is_named` means that the user has named the file as a step."""
    types = [one for one in COMMAND_TYPES.values() if is_named or not one.must_be_named]
    name = path.name
    suffix = path.suffix.lower()
    for one in types:
        if name in one.file_names or suffix in map(str.lower, one.suffixes):
            return one.kind
    if suffix or not _is_readable(path):
        return None
    with path.open("rb") as file:
        start = as_utf8(file.read(256))
    return next((one.kind for one in types if one.shebang and re.match(one.shebang, start)), None)


def command_kind(program: Named, arguments: Sequence[str] = ()) -> str | None:
    """Return the kind of a non-Python step, or None. Without a Makefile, `make` is treated as a function's name."""
    if os.fspath(program) == MAKE and not os.path.isfile(MAKE):
        return "make" if makefile_of(arguments) else None
    path = Path(_find_snakefile(program) or program)
    if path.suffix.lower() != NOTEBOOK_SUFFIX or not _is_readable(path):
        return kind_of_file(path, is_named=True)
    with path.open("rb") as file:
        content = file.read(INPUT_BYTES_MAX)
    return next((one.kind for one in COMMAND_TYPES.values() if one.has_kernel and one.has_kernel(content)), None)


def _find_snakefile(program: Named) -> str | None:
    is_command = os.fspath(program) == SNAKEMAKE_COMMAND and not os.path.isfile(SNAKEMAKE_COMMAND)
    return next(filter(os.path.isfile, SNAKEFILES), None) if is_command else None


def is_command_notebook(kind: str) -> bool:
    """Return whether a step of this kind is a notebook in a language other than Python."""
    return kind in COMMAND_TYPES and COMMAND_TYPES[kind].has_kernel is not None


def _is_readable(path: Path) -> bool:
    return os.path.isfile(path) and os.access(path, os.R_OK)


def is_step(program: Named, arguments: Sequence[str] = ()) -> bool:
    return command_kind(program, arguments) is not None or is_python(program)


def is_plain_command(program: Named, arguments: Sequence[str] = ()) -> bool:
    """Return whether the command starts a program that is not a script. It need not be installed locally."""
    name = os.fspath(program)
    if not _COMMAND.fullmatch(name) or name in (MAKE, SNAKEMAKE_COMMAND):
        return False
    if os.path.isdir(name):  # a package often has the name of its console script
        return bool(shutil.which(name)) and not os.path.isfile(Path(name, "__main__.py"))
    if is_step(name, arguments):
        return False
    if INTERPRETER.fullmatch(name):
        return bool(arguments) and arguments[0].startswith("-") and arguments[0] != MODULE
    if not os.path.lexists(name) and Path(name).suffix in _BUILT_SUFFIXES:
        return True
    found = _find_program(name)
    if not found or not _is_readable(Path(found)):
        return False
    with open(found, "rb") as file:
        return file.read(4).startswith((b"\x7fELF", b"#!"))


def _find_program(name: str) -> str | None:
    """Return the file that a shell would start. It need not be executable, as saved results lose their file modes."""
    return name if "/" in name and os.path.isfile(name) else shutil.which(name)


def require_program(program: str, arguments: Sequence[str], *, is_first: bool) -> None:
    """Raise UnreadableFile if a command seems misspelt. A later step may name a file that an earlier step builds."""
    is_supplied = INTERPRETER.fullmatch(program) or program in _SUPPLIED or ("/" in program and not is_first)
    if is_plain_command(program, arguments) and not is_supplied and not _find_program(program):
        fix = "check its name, or activate its environment; write ./NAME for a program that an earlier step builds"
        raise UnreadableFile(f"{program} is neither a file nor an installed program", field="program", fix=fix)


def join_texts(steps: Sequence[JobStep]) -> dict[str, bytes]:
    """Return the `texts` of all steps, concatenating texts that have the same name."""
    names = dict.fromkeys(name for step in steps for name in step.texts)
    return {name: b"\n".join(step.texts[name] for step in steps if name in step.texts) for name in names}


def makefile_of(arguments: Sequence[str]) -> Path | None:
    """Return the file that `make` reads first with these arguments, if it exists."""
    folder = Path()
    names = list[str]()
    for word, following in zip(arguments, [*arguments[1:], ""], strict=False):
        if option := _MAKE_OPTION.fullmatch(word):
            if option[1] == "C" or option[2] == "directory":
                folder /= option[3] or following
            else:
                names.append(option[3] or following)
    return next(filter(os.path.isfile, (folder / name for name in names or MAKEFILES)), None)


def command_step(kind: str, program: Named, arguments: Sequence[str]) -> JobStep:
    """Read a program that is not written in Python, and return it as a step.

    `arguments` only serve to find a Makefile; the caller adds them to the step. Raises a UserError.
    """
    is_make_command = os.fspath(program) == MAKE
    path, source = placed((is_make_command and makefile_of(arguments)) or _find_snakefile(program) or program)
    if is_make_command and not Path(os.path.abspath(source)).is_relative_to(Path.cwd()):
        raise InvalidField(
            f"{source} is outside the current directory", field="program", fix="run the command in a directory above it"
        )
    if not os.path.lexists(source):
        raise UnreadableFile(f"{source} does not exist", field="program", fix="pass a file that you can read")
    path = source.name if path_problem(path) else path
    own_arguments = ("-f", path) if kind == "make" and not is_make_command else ()
    if kind == PYTHON_2_KIND:
        return JobStep(kind, path, source, read_with_modules(path, source))
    content = command_source(source)
    if is_command_notebook(kind):
        from quorate.scripts.languages.python.notebooks import repair_notebook  # nbformat is slow to import

        content = repair_notebook(path, content)
    return JobStep(kind, path, source, {path: content}, own_arguments)


def split_command(command: str) -> tuple[str, tuple[str, ...]]:
    """Return the program and the arguments in the value of `--then`. Raises InvalidField."""
    try:
        words = [command] if os.path.lexists(command) else shlex.split(command)
    except ValueError as error:
        raise InvalidField(
            f"{command[:80]!r} cannot be parsed: {error}", field="then", fix="close the quotes"
        ) from None
    if words[1:] and INTERPRETER.fullmatch(words[0]) and not os.path.lexists(words[0]):
        if "." in words[0]:
            fix = "write python, and set the version for the whole job with --python-version"
            raise InvalidField(
                f"a step cannot have its own {words[0]}, because all steps of a job use the same Python version",
                field="then",
                fix=fix,
            )
        if not is_plain_command(words[0], words[1:]):
            del words[0]
    if words[1:] and words[0] == MODULE:
        words[:2] = [f"{MODULE} {words[1]}"]
    if not words or not (is_step(words[0], words[1:]) or is_plain_command(words[0], words[1:])):
        *titles, last = (one.title for one in COMMAND_TYPES.values() if one.suffixes or one.file_names)
        limit = f"Python, a notebook, {', '.join(titles)} or {last}"
        fix = 'pass it with its arguments in the same quotes: --then "fit.R 100" or --then "./sim 100"'
        raise InvalidField(
            f"{command[:80]!r} cannot be a step of the job, because it names neither a script nor a program",
            field="then",
            limit=limit,
            fix=fix,
        )
    return words[0], tuple(words[1:])
