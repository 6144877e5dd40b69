"""Names the variables and paths that a run looked for in vain, and that exist on the machine that started the run.

With them, the run might have taken another branch. The lookups come from the observation of all processes, so they
include those of libraries. No note has the value of a variable or the content of a file.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from pathlib import Path

from quorate.bundle.code_files import is_code
from quorate.client.records.draft_origin import Unsent
from quorate.execute.native.edition_starter import settings_of
from quorate.files.file_formatting import plural, printable, some
from quorate.files.user_notes import LACKED_BY_JOB, ReaderNote, note_unsent_variables
from quorate.model.runs.workspace import PACKAGES
from quorate.publishing.projects.project_results import ProjectRun
from quorate.scripts.excluded_files import has_secret_name
from quorate.scripts.settings.user_variables import list_user_variables

NAMES_MAX = 8
_HARMLESS_PATHS = re.compile(
    "|".join(
        (
            # Programs, headers and libraries, which the job has from its own packages.
            r"(/usr(/local)?)?/(s?bin|lib\w*|include)(/.*)?",
            # The identity of the system, its network, and its tables of locales, zones, terminals and file types.
            r"/etc/([\w.-]*[-_](release|version|id)|host\w*(\.conf)?|(nsswitch|resolv|gai)\.conf|ld\.so\..*)",
            r".*/(ssl|pki|ca-certificates|selinux|locale|zoneinfo|localtime|timezone|\.?terminfo|\.?inputrc)(/.*)?",
            r".*/(\.?mime\.types|mime|\.?fonts|fontconfig|X11)(/.*)?",
            # Caches, and the directories in which libraries search for settings or keep temporary files.
            r"(/var)?/tmp|(/var/cache|/run|~/\.cache|.*/__pycache__)(/.*)?",
            r"/usr(/local)?(/share|/etc)?|/var|~/\.(config|local|local/share)|~/\.local/(bin|lib)(/.*)?",
        )
    )
)


def list_missed_lookups(run: ProjectRun) -> Iterator[ReaderNote]:
    """Yield the notes. `RunRecord.notes` names the variables that the script itself has looked up."""
    if names := _list_variables(run):
        yield note_unsent_variables("the run looked for", names, f"--env {printable(names[0])}")
    if paths := _list_paths(run):
        message = f"the run looked for {some(paths, NAMES_MAX)}, which you have but the job did not"
        yield ReaderNote(
            f"{message}, so it may have taken another branch than here; the readers of a bundle are told",
            _describe_paths(paths, public=[path for path in paths if not _is_private(path)]),
            _describe_paths(paths, public=[]),
        )


def list_named_variables(run: ProjectRun) -> list[Unsent]:
    """Return the user's variables that a process looked for in vain, and whose names the project's code quotes.

    The starter sees only Python and R. Names that the code lacks are the affair of libraries, and stop nothing.
    """
    origin = run.draft.origin
    names = set(origin.unsent_variables if origin else ()).intersection(_list_variables(run))
    paths = (path for path in run.inputs if names and is_code(path) and not path.startswith(PACKAGES))
    code = (content for path in paths if isinstance(content := run.view.tree.files.get(path), bytes))
    quoted = {word.decode() for content in code for word in re.findall(rb"""["'](\w+)(?=["'])""", content)}
    return [Unsent("", name, is_variable=True) for name in sorted(names & quoted)]


def _describe_paths(paths: list[str], public: list[str]) -> str:
    """Return the warning for readers, which names the `public` paths and counts the others."""
    subjects = [some(public, NAMES_MAX)] if public else []
    if count := len(paths) - len(public):
        subjects.append(plural(count, "other path" if public else "path"))
    return f"the run looked for {' and '.join(subjects)}, {LACKED_BY_JOB}"


def _is_private(path: str) -> bool:
    """Return whether the mere existence of the path may be private, like that of `~/.aws/credentials`."""
    return any(part.startswith(".") or has_secret_name(part) for part in Path(path).parts)


def _list_variables(run: ProjectRun) -> list[str]:
    observed = {name for step in run.steps for name in step.result.unset}
    sent = {entry.partition("=")[0] for entry in run.task.workspace.environment}
    return sorted(observed.difference(run.list_recorded("variables")).intersection(list_user_variables(sent)))


def _list_paths(run: ProjectRun) -> list[str]:
    """Return the missed paths that exist here. Those in the project do not count, because a job sees all of the
    project except what was hidden on purpose, such as old results and files with secret names."""
    settings = settings_of(run.task.workspace)
    found = set()
    for path in {path for step in run.steps for path in step.result.missing}:
        if Path(path).is_relative_to(settings.folder):
            continue
        is_in_home = path.startswith(f"{settings.home}/")
        name = "~" + path.removeprefix(settings.home) if is_in_home else path
        if not _HARMLESS_PATHS.fullmatch(name) and os.path.exists(os.path.expanduser(name)):
            found.add(name)
    return sorted(found)
