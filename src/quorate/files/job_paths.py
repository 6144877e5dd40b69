"""Maps between the paths that a script uses and the paths under which its files are sent with the job.

A file is sent under its path relative to the working directory. A job cannot contain `../x` or `tmp/x`, so these are
sent as `.outside/1/x` and `.outside/0/tmp/x`. The number counts the leading `..` components.
"""

from __future__ import annotations

import os
import posixpath
import re
from collections.abc import Collection
from typing import NamedTuple

from quorate.files.operating_system import without_drive
from quorate.model.runs.workspace import PATH_BYTES_MAX, RESERVED_NAMES

OUTSIDE = ".outside/"
NAMELESS_HOME = "/_home"  # the job's home directory when the user's own path is not used
_OUTSIDE_PATH = re.compile(rf"(?s){re.escape(OUTSIDE)}(\d\d?)(?:/(.*))?")


class JobFolders(NamedTuple):
    """The working directory and the home directory inside the job."""

    folder: str = "/"
    home: str = "/tmp"

    def path_of(self, name: str) -> str:
        """Return the path in the job for the script's file `name`, or "" for the working directory itself."""
        name = self.home + name[1:] if name.partition("/")[0] == "~" else name
        whole = posixpath.normpath(posixpath.join(self.folder, name))
        inner = whole.removeprefix(f"{self.folder}/")  # for thousands of files, `relpath` is slow
        steps = (posixpath.relpath(whole, self.folder) if inner == whole else inner).split("/")
        levels = steps.count("..")
        if levels or steps[0] in RESERVED_NAMES:
            return "/".join([f"{OUTSIDE}{levels}", *steps[levels:]])
        return "" if steps == ["."] else "/".join(steps)


def job_folders(*, is_nameless: bool) -> JobFolders:
    """Return this machine's directories, or placeholders if a job cannot use them or `is_nameless` hides them."""
    here, home = without_drive(os.getcwd()), without_drive(os.path.normpath(os.path.expanduser("~")))
    return JobFolders(
        here if not is_nameless and _is_usable(here) else "/_" * here.count("/"),
        home if not is_nameless and _is_usable(home) else NAMELESS_HOME,
    )


def _is_usable(folder: str) -> bool:
    is_short = len(os.fsencode(folder)) < PATH_BYTES_MAX // 2
    return (
        is_short and folder.isprintable() and bool(re.match(r"/(?!(dev|resume|usr)(/|$)|tmp$|tmp/\.|\.)[^/]", folder))
    )


def name_of(path: str) -> str:
    """Convert a path in the job back to a path relative to the working directory."""
    found = _OUTSIDE_PATH.fullmatch(path)
    return posixpath.normpath("../" * int(found[1]) + (found[2] or "")) if found else path


def locate_kept(path: str, kept: Collection[str]) -> str:
    """Return where a container has a job's file. That differs from its `path` in the `kept` reserved directories."""
    name = path.removeprefix(f"{OUTSIDE}0/")
    return name if name.partition("/")[0] in kept else path


def name_kept(name: str, kept: Collection[str]) -> str:
    """Return the path in a job of a container's file. This is the inverse of `locate_kept`."""
    return f"{OUTSIDE}0/{name}" if name.partition("/")[0] in kept else name
