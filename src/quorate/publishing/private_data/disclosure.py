"""Asks for the author's consent before a bundle publishes a file that is probably private."""

from __future__ import annotations

import os
import subprocess
import tempfile
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from functools import cache
from pathlib import Path
from typing import NamedTuple

from quorate.bundle.code_files import is_code
from quorate.bundle.startup_code import list_announcements
from quorate.errors import Fix, Options, PolicyRefused
from quorate.files.file_formatting import printable, some
from quorate.scripts.excluded_files import describe_secret, has_secret_name, is_git_history, is_secret
from quorate.scripts.languages.table import LANGUAGE_OF_PROFILE
from quorate.scripts.tracked_files import GIT_S, find_tracked, find_untracked, git_variables

STDOUT = "stdout"
LOG = "log"
"""The names of the standard output and the log for `--disclose`. `--withhold` accepts only `STDOUT`."""
_NAMED_FILES_MAX = 20
_IGNORED = "git ignores it"
_UNTRACKED_PROFILE = "it often holds tokens, and git does not track it"
_UNKNOWN = "git could not tell whether it is ignored"


class PublicFile(NamedTuple):
    """A file that a bundle would publish.

    `name` is shown to the user. `source` is the file on this machine, and None for an output, the standard output or
    the log. `head` is the content, or the first block of a large file. `is_named` is set if the user passed this very
    file, with `--file` or as a step.
    """

    name: str
    source: Path | None
    head: bytes
    is_named: bool


def require_consent(files: Sequence[PublicFile], disclosed: Sequence[str], ask: Callable[[str], bool] | None) -> None:
    """Raise PolicyRefused unless the author agrees to publish each file that is probably private.

    See `find_doubtful` for those files and for `disclosed`. `ask` is called once, for all of them.
    """
    reasons = find_doubtful(files, disclosed)
    if not reasons:
        return
    doubtful = sorted(reasons, key=lambda file: file.name)
    lines = [printable(f"{file.name} ({reasons[file]})") for file in doubtful]
    question = "\n  ".join(["These files become public, for everyone who gets the bundle:", *lines])
    if ask is None or not ask(f"{question}\nPublish them?"):
        message = f"the bundle would publish {some(lines, _NAMED_FILES_MAX)}"
        raise PolicyRefused(message, field="bundle", fix=_suggest_options(doubtful))


def find_doubtful(files: Sequence[PublicFile], disclosed: Sequence[str]) -> dict[PublicFile, str]:
    """Return the files that are probably private and that the author has not disclosed, each with the reason.

    Such a file looks secret, is git-ignored, belongs to git's history, is an untracked `.Rprofile` with custom code, or
    is outside the project (the current directory and the files that git tracks in its repository). `disclosed` has the
    paths of `--disclose`. A file that looks secret must be listed there itself. For the others, a disclosed directory
    or `is_named` is enough.
    """
    project = Path.cwd()
    allowed = {place for path in disclosed for place in _list_places(Path(os.path.expanduser(path)))}
    reasons: dict[PublicFile, str] = {}
    inside: dict[PublicFile, tuple[Path, Path]] = {}
    outside: dict[PublicFile, Path] = {}
    for file in files:
        places = _list_places(file.source or Path(file.name))
        if file.name in disclosed or allowed.intersection(places):
            continue
        if secret := _find_secret(file, places, project):
            reasons[file] = secret
        elif file.source is None or file.is_named or any(allowed.intersection(one.parents) for one in places):
            continue
        elif is_git_history(places[1]):
            reasons[file] = "git's history may hold deleted files and logins"
        elif places[1].is_relative_to(project):
            inside[file] = places
        else:
            outside[file] = places[1]
    tracked = find_tracked(outside.values())
    reasons |= {file: "it lies outside the project" for file, place in outside.items() if place not in tracked}
    untracked = find_untracked(set(outside.values()) - tracked)
    reasons |= {file: "git does not track it" for file, place in outside.items() if place in untracked}
    ignored = find_ignored({one for both in inside.values() for one in both if one.is_relative_to(project)}, project)
    reasons |= {file: ignored[place] for file, places in inside.items() for place in places if place in ignored}
    # An interpreter loads its profile automatically, and users keep tokens there under names that no pattern detects.
    profiles = {file: both[1] for file, both in inside.items() if _is_own_profile(both[0].name, file.head)}
    tracked = find_tracked(profiles.values())
    return {file: _UNTRACKED_PROFILE for file, place in profiles.items() if place not in tracked} | reasons


def list_undisclosed(names: Iterable[str], disclosed: Sequence[str]) -> list[str]:
    """Return the names that `--disclose` covers neither directly nor by a directory."""
    allowed = {Path(os.path.abspath(name)) for name in disclosed}
    places = {name: Path(os.path.abspath(name)) for name in names}
    return [name for name, place in places.items() if allowed.isdisjoint((place, *place.parents))]


def require_numba_consent(files: Sequence[PublicFile], disclosed: Sequence[str]) -> None:
    """Raise PolicyRefused unless numba's compiled files are disclosed. The search for withheld rows misses them."""
    if names := list_undisclosed((file.name for file in files if file.name.endswith(".nbc")), disclosed):
        place = [os.path.dirname(os.path.dirname(names[0])) or names[0]]  # numba's cache has one directory level.
        message = f"numba may have copied withheld data from global arrays into {some(names, 1)}"
        fix = Fix("to keep private, add ", Options(withhold=place), "; to publish, add ", Options(disclose=place))
        raise PolicyRefused(message, field="bundle", fix=fix)


def _is_own_profile(name: str, head: bytes) -> bool:
    return name in LANGUAGE_OF_PROFILE and bool(head and list_announcements({name: head}))


def _list_places(path: Path) -> tuple[Path, Path]:
    """Return the absolute path as it is written, and with its links resolved."""
    return Path(os.path.abspath(path)), Path(os.path.realpath(path))


def _find_secret(file: PublicFile, places: Sequence[Path], project: Path) -> str:
    if found := describe_secret(file.head):
        return f"it seems to contain {found}"
    tops = (project if place.is_relative_to(project) else Path(place.anchor) for place in places)
    if has_secret_name(file.name) or (file.source and any(map(is_secret, places, tops))):
        return "it looks like a file of keys or passwords"
    return ""


def _suggest_options(files: Sequence[PublicFile]) -> Fix:
    named = files[:_NAMED_FILES_MAX]
    data = [file for file in named if not is_code(file.name, file.head) and (file.source or file.name != LOG)]
    fix = Fix("to publish, add ", Options(disclose=[file.name for file in named]))
    if len(files) > len(named):
        fix = Fix(fix, " and so on, or ", Options("disclose"), " with a directory")
    if data:
        fix = Fix(fix, "; to keep private, add ", Options(withhold=[file.name for file in data]))
    if len(data) < len(named):
        fix = Fix(fix, "; code and the log cannot be withheld, so remove any secret from them")
    return fix


def find_ignored(paths: Collection[Path], project: Path) -> dict[Path, str]:
    """Return the reason for each path in the project that git ignores, or may ignore. Run git once per repository."""
    has_entry = cache(lambda folder, name: os.path.lexists(folder / name))
    top = next((folder for folder in (project, *project.parents) if has_entry(folder, ".git")), project)
    queries: dict[Path, dict[str, list[Path]]] = defaultdict(lambda: defaultdict(list))
    for path in paths:
        for repository, entry in _split_by_repository(path, top, has_entry):
            folders = (repository / folder for folder in entry.parents)
            if has_entry(repository, ".git") or any(has_entry(folder, ".gitignore") for folder in folders):
                queries[repository][f"./{entry}"].append(path)  # git would interpret a leading colon.
    reasons: dict[Path, str] = {}
    for repository, entries in queries.items():
        answer = _check_ignored(repository, entries)
        for name in entries.keys() if answer is None else entries.keys() & answer:
            reasons |= dict.fromkeys(entries[name], _UNKNOWN if answer is None else _IGNORED)
    return reasons


def _split_by_repository(path: Path, top: Path, has_entry: Callable[[Path, str], bool]) -> Iterator[tuple[Path, Path]]:
    """Yield each repository above `path`, with the part of the path in it. git does not enter submodules or links."""
    place = top
    for name in path.relative_to(top).parts:
        place /= name
        if place == path or os.path.islink(place):
            break
        if has_entry(place, ".git"):
            yield top, place.relative_to(top)
            top = place
    yield top, place.relative_to(top)


def _check_ignored(top: Path, entries: Collection[str]) -> set[str] | None:
    """Return the entries that git ignores in the directory `top`, or None if git cannot tell."""
    variables = git_variables()
    command = ("git", "-c", "core.fsmonitor=", "--work-tree=.", "check-ignore", "-z", "--stdin")
    try:
        with tempfile.TemporaryDirectory() as empty:
            if not os.path.lexists(top / ".git"):  # git reads .gitignore only in a repository, so make an empty one.
                for name in ("objects", "refs"):
                    Path(empty, name).mkdir()
                Path(empty, "HEAD").write_text("ref: refs/heads/main\n")
                variables["GIT_DIR"] = empty
            question = b"".join(os.fsencode(entry) + b"\0" for entry in entries)
            done = subprocess.run(command, cwd=top, env=variables, input=question, capture_output=True, timeout=GIT_S)
    except (OSError, subprocess.TimeoutExpired):
        return None
    return set(map(os.fsdecode, done.stdout.split(b"\0"))) if done.returncode in (0, 1) else None
