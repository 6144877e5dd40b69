"""Adds the files that a script needs to its request, if the user confirms or has allowed it with an option.

If the user cannot be prompted, an error names the options to pass. Two kinds of file always need confirmation:
- a file outside the working directory, unless git tracks it in the same repository and the job runs locally
- a file with keys or credentials that the script does not name
"""

from __future__ import annotations

import os
import posixpath
from collections.abc import Iterable, Sequence
from dataclasses import replace
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from quorate.errors import Fix, Options, TooLarge, UnsentFiles
from quorate.files.file_formatting import file_size, plural, some
from quorate.files.operating_system import is_link, relative_path
from quorate.model.demands import MISSING_PACKAGES
from quorate.model.runs.workspace import FILES_MAX
from quorate.scripts.excluded_files import is_secret
from quorate.scripts.job_files import AS_ARCHIVE, FoundFile, is_below, named_as, placed
from quorate.scripts.tracked_files import find_tracked

if TYPE_CHECKING:
    from quorate.scripts.request import RunRequest

OPTIONS_MAX = 8  # with more options to pass, the error may suggest --send-needed or --dir instead
_HEARSAY = "named only by the providers"


class Need(NamedTuple):
    """The files that a script needs for one name or pattern, which messages display as `shown`.

    `options` lists the command-line options that would send them, as pairs of `file` or `dir` and a value. `is_stated`
    is true if the script's source names each file.
    """

    shown: str
    files: list[FoundFile]
    options: list[tuple[str, str]]
    is_stated: bool = False
    is_hearsay: bool = False
    """Whether the only evidence for this need is a report from the providers."""
    typed: Sequence[tuple[str, str]] = ()
    """Options with the same effect that are easier to type."""
    is_outside: bool = False
    """Whether a file is outside the project. `with_needs` sets this field."""
    is_guarded: bool = False
    """Whether a file is outside the working directory, and is hidden or looks secret. `with_needs` sets this field."""


def with_needs(request: RunRequest, script_name: str, needs: Sequence[Need], *, is_guess: bool = False) -> RunRequest:
    """Return the request with the needed files added, after asking the user where consent is required.

    `is_guess` means that the script may not read them all. `request.readers` is empty for a job on this machine. If the
    user declines, the result has `needed="skip"`. Raises TooLarge, or UnsentFiles with the options to pass.
    """
    if request.is_observed and len(_files_of(needs)) > FILES_MAX and is_guess:
        return request  # the observed run will show which of these files the script reads
    if not needs or request.needed == "skip":
        return request
    _check_file_count(script_name, needs)
    needs = _mark_outside(needs, stays_here=not request.readers)
    is_allowed = request.needed == "send" or not request.readers
    # A run whose reads are observed needs consent only to publish, but an untrusted script must not read keys.
    doubtful = [need for need in needs if need.is_guarded or not request.is_observed]
    doubtful = [
        need for need in doubtful if not is_allowed or _why_confirm(need) or (request.public and _warning(need))
    ]
    if doubtful and request.ask is None:
        raise _unsent_error(request, script_name, needs, doubtful)
    if doubtful and request.ask is not None:
        end = f"{request.readers}. Send?" if request.readers else "The job stays on this machine. Let it read them?"
        end = "Let it read them?" if request.is_observed else end
        if not request.ask(f"{script_name} reads {_describe_needs(doubtful)}. {end}"):
            request = replace(request, needed="skip")
            needs = [need for need in needs if need not in doubtful]
    if not (request.readers or request.is_observed) and (taken := [need for need in needs if need not in doubtful]):
        request.note(f"{script_name} reads {_describe_needs(taken)}: included; the job stays on this machine")
    options = [option for need in needs for option in need.options]
    files, folders = ([named for option, named in options if option == kind] for kind in ("file", "dir"))
    return replace(request, files=[*request.files, *files], folders=[*request.folders, *folders])


def _mark_outside(needs: Sequence[Need], *, stays_here: bool) -> list[Need]:
    here = os.path.realpath(os.getcwd())  # Windows does not resolve a mapped drive by itself
    resolve_folder = cache(os.path.realpath)

    def resolve(source: Path) -> str:
        folder, name = os.path.split(source)
        return os.path.realpath(source) if is_link(source) else os.path.join(resolve_folder(folder), name)

    places = ([resolve(file.source) for file in need.files] for need in needs)
    outside = [{Path(place) for place in own if not is_below(place, here)} for own in places]
    tracked = find_tracked(set().union(*outside)) if stays_here else set()
    marked = []
    for need, own in zip(needs, outside, strict=True):
        is_guarded = here != "/" and any(map(_is_guarded, own))
        marked.append(need._replace(is_outside=is_guarded or not own <= tracked, is_guarded=is_guarded))
    return marked


def _why_confirm(need: Need) -> str:
    """Return why the user must confirm this need, or "" if an option is enough to allow it."""
    if need.is_outside:
        return "outside this directory"
    is_sensitive = not need.is_stated and any(is_secret(file.source, Path()) for file in need.files)
    return "keys or credentials" if is_sensitive else _HEARSAY if need.is_hearsay else ""


def _is_guarded(place: Path) -> bool:
    """Return whether a file outside the working directory is hidden or looks secret."""
    path = Path(relative_path(place))
    return is_secret(path, Path()) or any(name[0] == "." and name != ".." for name in path.parts)


def _files_of(needs: Iterable[Need]) -> list[FoundFile]:
    return list({file.path: file for need in needs for file in need.files}.values())


def _describe_needs(needs: Sequence[Need], *, is_question: bool = True) -> str:
    """Describe the needs by their names, number of files and size.

    Names with a warning come first, so that the list never shortens them to "and 3 more". Only where an answer
    gives consent does that include every file for which the providers' word is the only doubt.
    """
    names = {need.shown: _why_confirm(need) or _warning(need) for need in needs}
    careful = [f"{name} [{doubt}]" for name, doubt in names.items() if doubt]
    careful.sort(key=lambda text: text.endswith(f"[{_HEARSAY}]"))
    count = sum(bool(doubt) and (is_question or doubt != _HEARSAY) for doubt in names.values())
    shown = some([*careful, *(name for name, doubt in names.items() if not doubt)], max(5, count))
    files = _files_of(needs)
    return f"{shown} ({plural(len(files), 'file')}, {file_size(sum(file.size_bytes for file in files))})"


def _warning(need: Need) -> str:
    return "keys or credentials" if any(is_secret(file.source, Path()) for file in need.files) else ""


def _check_file_count(script_name: str, needs: Sequence[Need]) -> None:
    if len(_files_of(needs)) > FILES_MAX:
        raise too_many(script_name, max(needs, key=lambda need: len(need.files)).shown)


def common_name(files: Sequence[FoundFile]) -> str:
    """Return the option value that names the only file, or the innermost directory that contains all the files."""
    path = posixpath.commonpath([file.path for file in files])
    source = files[0].source
    for _ in range(len(Path(files[0].path).parts) - len(Path(path).parts)):
        source = source.parent
    return named_as(path, source)


def too_many(script_name: str, shown: str) -> TooLarge:
    """Return the error for a script that reads more files than a job can have."""
    what = f"the script reads {shown}, which is more than {FILES_MAX:,} files"
    return TooLarge(what, field=script_name, limit=f"{FILES_MAX:,} files", fix=AS_ARCHIVE)


def missed_modules_error(script: str, modules: Sequence[str], *, is_function: bool = False) -> UnsentFiles:
    message = f"{script} tried to import {some(modules)}, which your environment has but the job did not"
    place = "function" if is_function else "script"
    fix = f"write `import {modules[0]}` in the {place}, or list its package in requirements.txt"
    return UnsentFiles(message, fix=Fix(f"{fix}; or accept the result with ", Options(allow=[MISSING_PACKAGES])))


def _list_options(request: RunRequest, needs: Sequence[Need]) -> list[tuple[str, str]]:
    """Return the options that send the files, with their directory in place of many that only the providers name."""
    groups: dict[str, list[Need]] = {}
    for need in needs:
        if _why_confirm(need) == _HEARSAY and need.files:
            groups.setdefault(posixpath.dirname(need.files[0].path), []).append(need)
    sent = {placed(named)[0] for named in request.folders}  # --dir has left out what such a directory still lacks
    folders: dict[str, tuple[str, str]] = {}
    for path, group in groups.items():
        if len(group) > OPTIONS_MAX and path not in sent:
            folders |= dict.fromkeys((need.shown for need in group), ("dir", common_name(_files_of(group))))
    own = ([folders[need.shown]] if need.shown in folders else need.typed or need.options for need in needs)
    return list(dict.fromkeys(option for options in own for option in options))


def _unsent_error(
    request: RunRequest, script_name: str, needs: Sequence[Need], doubtful: Sequence[Need]
) -> UnsentFiles:
    options = _list_options(request, doubtful)
    words = [word for option, named in options for word in (f"--{option}", named)]
    if len(options) > OPTIONS_MAX and request.needed == "ask" and request.readers:
        named = _list_options(request, [need for need in needs if _why_confirm(need)])
        words = ["--send-needed", *(word for option, value in named for word in (f"--{option}", value))]
    readers = f". {request.readers} if you send them" if request.readers else ""
    what = f"{script_name} reads {_describe_needs(doubtful, is_question=False)}, which the job does not have{readers}"
    if request.command_with:
        way = "pass --skip-missing in place of --send-needed" if request.needed == "send" else "add --skip-missing"
        if request.is_project and "--send-needed" not in (command := request.command_with(["--skip-missing"])):
            way = f"run `{command}`"  # `publish` does not have that option
        has_more = not set(options) <= {option for need in doubtful for option in need.typed or need.options}
        sent = "them with the rest of their directory" if has_more else "them"
        return UnsentFiles(what, fix=f"to run without them, {way}; to send {sent}, type: {request.command_with(words)}")
    lists = {
        "files": [
            *(os.fspath(named) for named in request.files),
            *(named for option, named in options if option == "file"),
        ],
        "dirs": [
            *(os.fspath(named) for named in request.folders),
            *(named for option, named in options if option == "dir"),
        ],
    }
    given = ", ".join(f"{name}={values!r}" for name, values in lists.items() if values)
    given = "send_needed=True" if words == ["--send-needed"] else given
    return UnsentFiles(what, fix=f"pass {given}, or skip_missing=True to run without them")
