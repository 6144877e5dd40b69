"""The paths that a script sees in its job, and the paths under which its files travel.

A file travels under its name from the working folder. No job can carry `../x` or `tmp/x`, so these travel as
`.outside/1/x` and `.outside/0/tmp/x`: the number counts the steps up.
"""

from __future__ import annotations

import os
import posixpath
import re
from typing import NamedTuple

from quorate.model.runs.workspace import PATH_BYTES_MAX, RESERVED_NAMES

OUTSIDE = ".outside/"
NAMELESS_HOME = "/_home"
_OUTSIDE_PATH = re.compile(rf"(?s){re.escape(OUTSIDE)}(\d\d?)(?:/(.*))?")


class JobFolders(NamedTuple):
    """The working folder and the home folder in the job."""

    folder: str = "/"
    home: str = "/tmp"

    def path_of(self, name: str) -> str:
        """The path under which the file travels that the script calls `name`. Empty for the working folder."""
        name = self.home + name[1:] if name.partition("/")[0] == "~" else name
        whole = posixpath.normpath(posixpath.join(self.folder, name))
        inner = whole.removeprefix(f"{self.folder}/")  # for thousands of files, `relpath` is slow
        steps = (posixpath.relpath(whole, self.folder) if inner == whole else inner).split("/")
        levels = steps.count("..")
        if levels or steps[0] in RESERVED_NAMES:
            return "/".join([f"{OUTSIDE}{levels}", *steps[levels:]])
        return "" if steps == ["."] else "/".join(steps)


def job_folders(*, is_nameless: bool) -> JobFolders:
    """Those of this machine. Where their names must not travel, or a job cannot have them, only the depth stays."""
    here, home = os.getcwd(), os.path.normpath(os.path.expanduser("~"))
    return JobFolders(
        here if not is_nameless and _is_free(here) else "/_" * here.count("/"),
        home if not is_nameless and _is_free(home) else NAMELESS_HOME,
    )


def _is_free(folder: str) -> bool:
    is_short = len(os.fsencode(folder)) < PATH_BYTES_MAX // 2
    return (
        is_short and folder.isprintable() and bool(re.match(r"/(?!(dev|resume|usr)(/|$)|tmp$|tmp/\.|\.)[^/]", folder))
    )


def name_of(path: str) -> str:
    """What the file that travels under `path` is called from the working folder."""
    found = _OUTSIDE_PATH.fullmatch(path)
    return posixpath.normpath("../" * int(found[1]) + (found[2] or "")) if found else path
