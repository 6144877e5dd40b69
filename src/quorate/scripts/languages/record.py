"""`Language`: how Quorate recognises the scripts of one language, and finds their files and packages."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from quorate.scripts.languages.text_search import NamedFiles, find_quoted_files

if TYPE_CHECKING:
    from quorate.environments.conda.interpreter_needs import InterpreterNeeds
    from quorate.environments.conda.project import CondaProject
    from quorate.environments.version_options import VersionOptions


@dataclass(frozen=True, kw_only=True)
class StepType:
    """One kind of step, and the files that run as such a step."""

    kind: str
    title: str
    """The name in messages, such as "an R script"."""
    suffixes: tuple[str, ...] = ()
    """File suffixes in their usual spelling. Matching ignores case."""
    file_names: tuple[str, ...] = ()
    shebang: bytes = b""
    """A pattern for the start of a file without a suffix."""
    has_kernel: Callable[[bytes], bool] | None = None
    """For a notebook type: returns whether the notebook with the given content has this type's kernel."""
    must_be_named: bool = False
    """Whether a file has this kind only if the user names it as a step, because data files have the same suffix."""
    launcher: str = ""
    """The shell command that runs a script, without the script's name, if the job's startup code cannot run this kind.
    The job then gets a shell step with this command, which every edition and every reader of a bundle supports."""
    own_command: str = ""
    """The words before the script's name with which users run it without Quorate. Notebooks and Python have none."""
    list_commands: Callable[[str], str] | None = None
    """For a file that a tool runs: converts its text into shell commands that need the same programs and modules."""


@dataclass(frozen=True, kw_only=True)
class Language:
    """The static description of one language, with the functions that analyse its scripts before a run."""

    name: str
    step_types: tuple[StepType, ...]
    interpreter: str
    """A pattern for the interpreter name that users may type before a script, or "". The script's file, and not this
    name, determines the kind of the step."""
    find_files: Callable[[Path, str, str | None], NamedFiles] = find_quoted_files
    """Takes a script's path, its text without comments, and its kind. Returns the files that it seems to read."""
    find_needs: Callable[[Mapping[str, bytes], CondaProject, VersionOptions], InterpreterNeeds] | None = None
    """Takes the job's code in this language by path, and the project. Returns what the code needs from conda-forge."""
    conda_packages: str = ""
    """A pattern for the language's conda-forge packages. An environment file that lists one applies to its steps."""
    program: str = ""
    """The executable that the language's conda package installs."""
    start_in_shell: str = ""
    """A shell script or a Makefile that matches this pattern counts as code in this language too."""
    list_caches: Callable[[Mapping[str, bytes]], Iterable[str]] = lambda files: ()
    """Takes a job's files by name. Returns the directories where tools cache old results, which no run may see."""
    is_rendered: Callable[[str], bool] = lambda name: False
    """Returns whether a tool without the determinism shim may replace the named file, so it must not be mounted."""
    profile: str = ""
    """The project file that the interpreter runs automatically at startup."""
    simplify_profile: Callable[[bytes], bytes] = lambda content: content
    """Returns the part of the `profile` file that a project run gets. If the result is empty, the file is hidden."""

    @property
    def kinds(self) -> tuple[str, ...]:
        return tuple(step_type.kind for step_type in self.step_types)
