"""Finds the local files that a container's shell command names, and that the job does not have.

Only the files that are words of the command itself are sent, so a name inside `sh -c` or inside a script would make the
job fail after it has been paid for. Without an index such as `reads.bam.bai`, a tool may even succeed with another
result. The search is a heuristic, and therefore never decides what is sent. It stops the job where the log would not
show the lack. Any other such file may be an old result, and gets a note.
"""

from __future__ import annotations

import os
import re
from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Sequence
from itertools import pairwise, takewhile
from pathlib import Path

from quorate.errors import Fix, Options, UnsentFiles
from quorate.files.file_formatting import quote_words, some
from quorate.files.operating_system import normal_path
from quorate.files.user_notes import ImportantNote
from quorate.model.runs.workspace import Workspace
from quorate.scripts.job_files import placed
from quorate.scripts.languages.shell.files import WORD, find_files
from quorate.scripts.languages.text_search import text_of
from quorate.scripts.request import RunRequest

SHELLS = ("sh", "ash", "bash", "dash", "ksh", "zsh")
OPTIONS_MAX = 6
"""If more options would be needed, the note suggests sending the whole directory."""
_RUNS_TEXT = re.compile(r"-[a-zA-Z]*c[a-zA-Z]*")
_CODE_OPTIONS = {
    rf"{'|'.join(SHELLS)}|t?csh|fish|(python|pypy)[0-9.]*": r"-[a-zA-Z]*c[a-zA-Z]*|--command",
    r"R|Rscript|julia|perl|ruby|octave(-cli)?": r"-[a-zA-Z]*[eE]|--eval|--print",
    r"node": r"-e|-p|--eval|--print",
}
"""For shells and interpreters, the options after which an argument is code."""
_TAKE_SCRIPTS = ("--rcfile", "--init-file", "--load", "--require", "-L", "-r")
"""Options whose value is a script that runs before the code."""
_SCRIPT = re.compile(r"(?i)[^\s;(]+\.(sh|bash|csh|py|r|jl|js|pl|rb|m)")
_SHEBANG = re.compile(rb"#![^\n]*[/ ](%s)\b" % "|".join(SHELLS).encode())
_SUFFIX = re.compile(r"\.\w+")
_SILENT_USE = re.compile(r"(?:>>|\btee\s+(?:-a|--append)\s|(?:\[|\btest)\s+(?:!\s+)?-[defrsxL]\s)\s*([^\s;|&]+)")
"""Matches the file to which shell code appends, or for which it tests."""
_HIDES_ERRORS = re.compile(r"(2|&)>\s*/dev/null|/dev/null\s+2>&1")
_INDEX_SUFFIXES = (".bai", ".crai", ".csi", ".dict", ".fai", ".gzi", ".idx", ".tbi")
_CREATES = re.compile(r"(?:>|\s-o\s|\s--?out(?:put)?[\s=]) *([^\s;|&]+)|\bmkdir ([^\n;|&]+)")


def check_unsent_in_shell(
    request: RunRequest, workspace: Workspace, sent: Collection[str], is_in_image: Callable[[str], bool]
) -> None:
    """Print a note if the container's shell code names local files or directories that are neither among the `sent`
    paths nor in the image, or if such files lie beside an input and are named after it. Raises UnsentFiles if
    the run would go on without one of them in silence."""
    command = [workspace.name, *request.arguments]
    text = _collect_shell_code(command, workspace)
    unsent = [path for path in _list_unsent(text, sent) if not is_in_image(path)]
    words = dict.fromkeys(word.removeprefix("./") for word in command)
    inputs = {*request.each_files, *(word for word in words if word in sent and os.path.isfile(word))}
    present = set(sent)
    found = set(_find_companions(inputs, text)).difference(inputs, unsent)
    companions = sorted(path for path in found if placed(path)[0] not in present and not is_in_image(path))
    silent = [] if request.needed == "skip" or request.is_of_old_batch else _list_silent_uses(text, unsent, companions)
    present.update(folder.as_posix() for path in sent for folder in Path(path).parents)
    silent = [path for path in silent if placed(path)[0] not in present and not is_in_image(path)]
    unsent = list(dict.fromkeys([*unsent, *(path for path in silent if path not in companions)]))
    causes = []
    if unsent:
        causes.append(f"the shell command names {some(unsent, 3)}")
    if companions:
        causes.append(f"the program may look beside its input for {some(companions, 3)}")
    if not causes:
        return
    fix = "add what it needs to the job's files or folders"
    if request.command_with:
        # With --file or --dir, the files that are words of the command are no longer sent unless they are listed too.
        named = [word for word in words if word in request.files]
        fix = _advise_on_options([*unsent, *companions], named, is_each=bool(request.each_files))
    message = f"{', and '.join(causes)}, which the job does not have"
    if silent:
        raise UnsentFiles(message, fix=Fix(f"to send that, {fix}; to run without it, add ", Options("skip_missing")))
    request.note(ImportantNote(f"{message}; to send that, {fix}"))


def _list_silent_uses(text: str, unsent: Sequence[str], companions: Sequence[str]) -> list[str]:
    """Return the local paths whose absence would change the result without a line in the log."""
    used = (normal_path(word.strip("\"'")) for word in _SILENT_USE.findall(text))
    paths = [path for path in used if os.path.exists(path) and path.partition("/")[0] not in ("", ".", "..")]
    paths += unsent if _HIDES_ERRORS.search(text) else ()
    return paths + [path for path in companions if path.endswith(_INDEX_SUFFIXES)]


def _advise_on_options(unsent: Sequence[str], named: Sequence[str], *, is_each: bool) -> str:
    """Return the options that send the `unsent` paths together with the files that the command has `named`."""
    paths = [*unsent, *named]
    if len(paths) > OPTIONS_MAX:
        folders = sorted({os.path.dirname(path) for path in unsent})
        if any(folder.startswith(os.pardir) for folder in folders):  # --dir would not put them beside their inputs
            return "pass --file for each of them, and for each file that the command names"
        paths = [*folders, *(path for path in named if os.path.dirname(path) not in folders)]
        if "" in folders or len(paths) > OPTIONS_MAX:  # the results of --each may not lie in a directory that is sent
            return "pass --dir ." + (", and --out with a directory outside this one" if is_each else "")
    options = [word for path in paths for word in ("--dir" if os.path.isdir(path) else "--file", path)]
    return f"pass {quote_words(options)}"


def _find_companions(inputs: Collection[str], text: str) -> Iterator[str]:
    """Yield the files beside the inputs that add a suffix to an input's name, as `a.dat.idx` does. One that replaces
    the suffix, as `a.idx` does, counts only if the shell code `text` has that suffix."""
    names = defaultdict(set)
    for name in inputs:
        names[os.path.dirname(name)].add(os.path.basename(name))
    created = {Path(word).suffix for match in _CREATES.findall(text) for word in WORD.findall(" ".join(match))}
    mentioned = set(_SUFFIX.findall(text))
    for folder, own in names.items():
        stems = {Path(name).stem for name in own}
        for path in Path(folder).glob("*.*"):
            is_companion = path.stem in own or (path.stem in stems and path.suffix in mentioned)
            if is_companion and path.suffix not in created and path.is_file():
                yield path.as_posix()


def find_inline_code(command: Sequence[str]) -> list[str]:
    """Return the words that a shell or an interpreter in the command runs as code, as in `sh -c CODE`."""
    code: list[str] = []
    for start, program in enumerate(map(os.path.basename, command)):
        for programs, option in _CODE_OPTIONS.items():
            if re.fullmatch(programs, program):
                arguments = command[start + 1 :]
                if program.startswith("py"):  # what follows -m belongs to the module
                    arguments = list(takewhile(lambda word: word != "-m", arguments))
                code += _find_code_words(arguments, option, is_repeatable="--eval" in option)
    return code


def _find_code_words(arguments: Sequence[str], option: str, *, is_repeatable: bool) -> Iterator[str]:
    """Yield the code that follows an `option` among the interpreter's own arguments, which end at a script.

    A word after any other option counts as its value, unless it looks like a script.
    """
    expects_code = False
    for before, word in pairwise(["", *arguments]):
        if word.startswith(("-", "+")):
            name, _, value = word.partition("=")
            if value and re.fullmatch(option, name):
                yield word
            expects_code |= bool(re.fullmatch(option, word))
        elif expects_code and not re.fullmatch("[-+][a-z]*[oO]", before):  # `-o pipefail` has a value
            yield word
            if not is_repeatable:
                return
            expects_code = False
        elif not before.startswith(("-", "+")) or (_SCRIPT.fullmatch(word) and before not in _TAKE_SCRIPTS):
            return


def _collect_shell_code(command: Sequence[str], workspace: Workspace) -> str:
    """Return the words after a shell's option -c, and the sent shell scripts that the command or those words name."""
    shell = next((place for place, word in enumerate(command) if os.path.basename(word) in SHELLS), len(command))
    given = command[shell + 1 :]
    start = next((place for place, word in enumerate(given) if _RUNS_TEXT.fullmatch(word)), len(given))
    texts = [os.fsencode(word) for word in given[start + 1 :]]
    named = {normal_path(word) for word in WORD.findall(" ".join(command))}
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
    return [path.as_posix() for path in paths if created.isdisjoint((path, *path.parents))]
