"""Names the variables and paths that a run looked for in vain, and that exist on the author's machine.

With them, the run might have taken another branch. The lookups come from the observation of all processes, so they
include those of libraries. Nothing here reads the value of a variable or the content of a file.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from pathlib import Path

from quorate.execute.native.edition_starter import settings_of
from quorate.files.file_formatting import plural, printable, some
from quorate.files.user_notes import ReaderNote, note_unsent_variables
from quorate.publishing.projects.project_results import ProjectRun

NAMES_MAX = 8
_HARMLESS_VARIABLES = re.compile(
    "|".join(
        (
            # The terminal, the desktop and the account.
            r"TERM\w*|COLUMNS|LINES|\w*COLOR\w*|\w*DISPLAY|XDG_\w+|DBUS_\w+|\w*DESKTOP\w*|SSH_\w+|TMUX\w*|VSCODE_\w+",
            r"\w*PAGER|EDITOR|VISUAL|BROWSER|LESS\w*|SHELL|SHLVL|PS1|_|USER|USERNAME|LOGNAME|HOSTNAME|CI",
            # A job has its own directories, locale and time zone. Other notes say where those matter.
            r"HOME|PATH|PWD|OLDPWD|TMP|TEMP|TMPDIR|\w*CACHE_?DIR|LANG|LANGUAGE|LC_\w+|TZ|TZDIR|QUORATE_\w+",
            # These lead to the packages, which the job has in another place.
            r"_?(CONDA|MAMBA|PIXI|PIP|UV|PYENV|RENV)_\w+|VIRTUAL_ENV\w*|PYTHONPATH|R_LIBS\w*|LD_LIBRARY_PATH",
            # A job has no network, and a fixed number of cores.
            r"(?i:\w+_proxy)|\w*SSL_\w+|\w+_CA_(BUNDLE|CERTS)|\w+_(NUM|MAX)_THREADS",
            r"PYTHON(UNBUFFERED|DONTWRITEBYTECODE|NOUSERSITE|STARTUP|FAULTHANDLER)|RUST_BACKTRACE",
        )
    )
)
_HARMLESS_PATHS = re.compile(
    "|".join(
        (
            # Programs, headers and libraries, which the job has from its own packages.
            r"(/usr(/local)?)?/(s?bin|lib\w*|include)(/.*)?",
            # The identity of the system, its network, and its tables of locales, zones, terminals and file types.
            r"/etc/([\w.-]*[-_](release|version|id)|host\w*(\.conf)?|(nsswitch|resolv|gai)\.conf|ld\.so\..*)",
            r".*/(ssl|pki|ca-certificates|selinux|locale|zoneinfo|localtime|timezone|\.?terminfo|\.?inputrc)(/.*)?",
            r".*/(\.?mime\.types|mime|\.?fonts|fontconfig|X11)(/.*)?",
            # Caches, temporary files, and the directories that libraries search for their settings.
            r"(/tmp|/var/tmp|/var/cache|/run|~/\.cache|.*/__pycache__)(/.*)?",
            r"/usr(/local)?(/share|/etc)?|/var|~/\.(config|local|local/share)|~/\.local/(bin|lib)(/.*)?",
        )
    )
)


def list_missed_lookups(run: ProjectRun) -> Iterator[ReaderNote]:
    """Yield the notes. `RunRecord.notes` names the variables that the script itself has looked up."""
    if names := _list_variables(run):
        yield note_unsent_variables("the run looked for", names, f"--env {printable(names[0])}")
    if paths := _list_paths(run):
        subject = f"the run looked for {some(paths, NAMES_MAX)}"
        clause = "which the author's machine has but the job did not"
        yield ReaderNote(
            f"{subject}, which you have but the job did not, so it may have taken another branch than it does here",
            f"{subject}, {clause}",
            f"the run looked for {plural(len(paths), 'path')}, {clause}",
        )


def _list_variables(run: ProjectRun) -> list[str]:
    observed = {name for step in run.steps for name in step.result.unset if not _HARMLESS_VARIABLES.fullmatch(name)}
    sent = {entry.partition("=")[0] for entry in run.task.workspace.environment}
    return sorted(observed.difference(run.list_recorded("variables")).intersection(os.environ) - sent)


def _list_paths(run: ProjectRun) -> list[str]:
    """Return the missed paths that exist here. Those in the project do not count, because a job sees all of the
    project except what was hidden on purpose, such as old results."""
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
