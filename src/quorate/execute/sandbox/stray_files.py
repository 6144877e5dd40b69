"""Names the files that a container has written outside its working directory, because those are not returned.

The remark becomes part of the log. Providers may vote on the log, so it must then not depend on a random name.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from pathlib import Path

from quorate.execute.sandbox.command import JailCommand
from quorate.model.runs.output import STRAY_REMARK
from quorate.model.units import KIB

NAMES_MAX = 6
NAME_LENGTH_MAX = 80
DEPTH_MAX = 8
SCRIPT_BYTES_MAX = 256 * KIB
"""A larger input file is not searched for paths."""
SCRATCH_FOLDERS = ("/tmp", "/var/tmp", "/run", "/var/run", "/var/lock", "/var/cache")
CACHE_NAMES = ("__pycache__", ".cache")
PACKAGE_FOLDERS = ("site-packages", "dist-packages")
SYSTEM_FOLDERS = ("bin", "etc", "home", "lib", "lib64", "opt", "root", "sbin", "usr", "var")
"""Programs keep their own settings, logs and packages there, which nobody expects back."""
_ABSOLUTE_PATH = re.compile(rb"(?:/[\w.+\x80-\xff-]{1,255}){1,%d}" % DEPTH_MAX)

Names = tuple[str, ...]
"""The components of a path. A last component `*` stands for files below that directory."""


def find_stray_files(command: JailCommand, changes: Path, image: Path) -> set[Names]:
    """Return the files that a container has written outside its working directory.

    `changes` is the upper directory of the root's overlay, and `image` the lower one. No process may still be running.
    """
    found = {names for names in _list_files(changes, ()) if _join(names) not in command.system_files}
    if found and command.is_log_voted:
        mentioned = _list_mentioned_paths(command)
        found = {_drop_unpredictable(names, image, mentioned) for names in found}
    return found


def list_stray_results(found: set[Names]) -> list[str]:
    """Return the paths of the stray files that the user may have expected among the results."""
    own = (names for names in found if names[0] not in SYSTEM_FOLDERS)
    return [_join(names) for names in own if not any(name.startswith(".") for name in names)]


def describe_stray_files(found: set[Names]) -> bytes:
    """Return a line for the log that names the stray files, or nothing if there are none."""
    if not found:
        return b""
    # Summarize deep paths first, so that the many files of an installed package cannot hide a result.
    for depth in range(DEPTH_MAX, 0, -1):
        if len(found) > NAMES_MAX:
            found = {(*names[:depth], "*") if len(names) > depth else names for names in found}
    shown = [ascii(path[:NAME_LENGTH_MAX]) for path in sorted(map(_join, found))[:NAMES_MAX]]
    return STRAY_REMARK + (", ".join(shown) + (" and more" if len(found) > NAMES_MAX else "") + "\n").encode()


def _join(names: Names) -> str:
    return "/" + "/".join(names)


def _list_files(top: Path, above: Names) -> Iterator[Names]:
    """Yield the regular files below a directory, except scratch files and caches. No link is followed."""
    with os.scandir(top.joinpath(*above)) as entries:
        for entry in entries:
            names = (*above, entry.name)
            if entry.is_file(follow_symlinks=False):
                yield _summarize(names)
            elif not entry.is_dir(follow_symlinks=False) or _is_scratch(names):
                continue
            elif len(names) < DEPTH_MAX:
                yield from _list_files(top, names)
            else:
                yield _summarize((*names, "*"))


def _is_scratch(names: Names) -> bool:
    return names[-1] in CACHE_NAMES or _join(names) in SCRATCH_FOLDERS


def _summarize(names: Names) -> Names:
    """Let a hidden directory, or one for Python's packages, stand for all files below it."""
    for depth, name in enumerate(names[:-1], 1):
        if name.startswith(".") or name in PACKAGE_FOLDERS:
            return (*names[:depth], "*")
    return names


def _list_mentioned_paths(command: JailCommand) -> set[str]:
    """Return the absolute paths in the command, its variables and its small files, with the directories above them."""
    texts = [os.fsencode(word) for word in (*command.argv, *command.environment)]
    texts += [file.content for file in command.files if len(file.content) <= SCRIPT_BYTES_MAX]
    paths = {os.fsdecode(match[0]) for text in texts for match in _ABSOLUTE_PATH.finditer(text)}
    return {path.rsplit("/", depth)[0] for path in paths for depth in range(path.count("/"))}


def _drop_unpredictable(names: Names, image: Path, mentioned: set[str]) -> Names:
    """Cut a path before the first name that neither the job nor its image has, as that name could be random."""
    is_in_image = True
    for depth in range(1, len(names) + 1):
        place = image.joinpath(*names[:depth])
        # A link of the image would lead to this machine's own files, so nothing below one is looked up.
        is_in_image = is_in_image and os.path.lexists(place) and not place.is_symlink()
        if not is_in_image and _join(names[:depth]) not in mentioned:
            return (*names[: depth - 1], "*")
    return names
