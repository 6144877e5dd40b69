"""Warns if a container's shell command names local files that the job does not have.

Only the files that are words of the command itself are sent, so a name inside `sh -c` or inside a script would make the
job fail after it has been paid for. The search is a heuristic, and therefore never decides what is sent.
"""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Collection, Sequence
from pathlib import Path

from quorate.files.file_formatting import quote_words, some
from quorate.files.user_notes import ImportantNote
from quorate.model.runs.workspace import Workspace
from quorate.scripts.languages.shell.files import WORD, find_files
from quorate.scripts.languages.text_search import text_of
from quorate.scripts.request import RunRequest

SHELLS = ("sh", "ash", "bash", "dash", "ksh", "zsh")
OPTIONS_MAX = 6
"""If more options would be needed, the note suggests sending the whole directory."""
_RUNS_TEXT = re.compile(r"-[a-zA-Z]*c[a-zA-Z]*")
_SHEBANG = re.compile(rb"#![^\n]*[/ ](%s)\b" % "|".join(SHELLS).encode())
_CREATES = re.compile(r"(?:>|\s-o\s|\s--?out(?:put)?[\s=]) *([^\s;|&]+)|\bmkdir ([^\n;|&]+)")


def note_unsent_in_shell(
    request: RunRequest, workspace: Workspace, sent: Collection[str], is_in_image: Callable[[str], bool]
) -> None:
    """Print a note if the container's shell code names local files or directories that are neither among the `sent`
    paths nor in the image."""
    command = [workspace.name, *request.arguments]
    text = _collect_shell_code(command, workspace)
    unsent = [path for path in _list_unsent(text, sent) if not is_in_image(path)]
    if not unsent:
        return
    fix = "add what it needs to the job's files or folders"
    if request.command_with:
        # With --file or --dir, the files that are words of the command are no longer sent unless they are listed too.
        words = dict.fromkeys(word.removeprefix("./") for word in command)
        paths = [*unsent, *(word for word in words if word in request.files)]
        options = [word for path in paths for word in ("--dir" if os.path.isdir(path) else "--file", path)]
        fix = f"pass {quote_words(options) if len(paths) <= OPTIONS_MAX else '--dir .'}"
    message = f"the shell command names {some(unsent, 3)}, which the job does not have; to send that, {fix}"
    request.note(ImportantNote(message))


def _collect_shell_code(command: Sequence[str], workspace: Workspace) -> str:
    """Return the words after a shell's option -c, and the sent shell scripts that the command or those words name."""
    shell = next((place for place, word in enumerate(command) if os.path.basename(word) in SHELLS), len(command))
    given = command[shell + 1 :]
    start = next((place for place, word in enumerate(given) if _RUNS_TEXT.fullmatch(word)), len(given))
    texts = [os.fsencode(word) for word in given[start + 1 :]]
    named = {os.path.normpath(word) for word in WORD.findall(" ".join(command))}
    for file in workspace.files:
        is_script = file.path.endswith((".sh", ".bash")) or file.path in given[:1] or _SHEBANG.match(file.content)
        if is_script and file.path in named:
            texts.append(file.content)
    return "\n".join(map(text_of, texts))


def _list_unsent(text: str, sent: Collection[str]) -> list[str]:
    """Return the local files and directories that the shell code seems to read, and that are not sent."""
    if not text:
        return []
    found = find_files(Path("command"), text, "shell")
    # What the code itself creates exists here only because an earlier run has returned it.
    created = {Path(word) for match in _CREATES.findall(text) for word in WORD.findall(" ".join(match))}
    present = {folder for path in map(Path, sent) for folder in (path, *path.parents)}
    files = sorted({*found.stated, *found.matched})
    folders = sorted(set(found.folders) - {folder for file in set(files) - created for folder in file.parents})
    paths = (path for path in (*files, *folders) if path not in present and path.parts[0] != "..")
    return [str(path) for path in paths if created.isdisjoint((path, *path.parents))]
