"""Chooses the working directory that a script has inside its job. A name that is hidden from the job becomes `_`."""

from __future__ import annotations

import os
import re
from collections.abc import Collection
from pathlib import Path

from quorate.errors import BadScript
from quorate.files.job_paths import NAMELESS_HOME, OUTSIDE, JobFolders, job_folders, name_of
from quorate.scripts.request import RunRequest

_SAVES = rb"""quorate\.saved?\b|from quorate import .*\bsave|import quorate as|["']/resume["']"""
_JAIL_SYSTEM_PATH = r"/(bin|lib|lib64|proc|sys)(/|$)|/etc$"
_ASKS_NAME = rb"(cwd\(\)|\.parent|\.parents\[\d\])\.(name|stem|parts)|basename\(.*(getcwd|dirname)"
_ASKS_OWN_FOLDER = rb"__file__.*\.parent|dirname\(.*__file__"


def usual_folders(request: RunRequest) -> JobFolders:
    if request.is_uploaded:
        return JobFolders("/_/_/_", NAMELESS_HOME)
    return job_folders(is_nameless=request.public or request.anonymous)


def root_names(code: bytes) -> list[str]:
    """Return each NAME that the code may open as `/NAME`, unless `/NAME` exists locally."""
    names = map(os.fsdecode, set(re.findall(rb"""["']/([\w.-]+)[/"']""", code)))
    return sorted(name for name in names if not os.path.lexists(f"/{name}"))


def folders_for(request: RunRequest, code: bytes, paths: Collection[str], *, is_native: bool = False) -> JobFolders:
    """Return the working directory and the home directory of the script in its job. Raises BadScript.

    `paths` lists the job's files. A script that saves its state runs in `/`, because saving collects the files from
    there. A script that opens a sent file as `/NAME`, as earlier releases allowed, also runs in `/`. Neither rule
    applies to a native script.
    """
    tops = {path.partition("/")[0] for path in paths}
    if not is_native and (re.search(_SAVES, code) or tops.intersection(root_names(code))):
        if far := next((path for path in paths if path.startswith(OUTSIDE)), ""):
            what = f"a script that saves its state, or opens its files as /NAME, cannot use {name_of(far)}"
            raise BadScript(what, field="program", fix="move that into the working directory")
        return JobFolders()
    folders = usual_folders(request)
    program = Path(request.program)
    if is_native and re.match(_JAIL_SYSTEM_PATH, folders.folder):
        folders = folders._replace(folder="/_" * folders.folder.count("/"))
    is_apart = not request.is_uploaded and program.is_file() and not program.resolve().is_relative_to(Path.cwd())
    if is_apart and re.search(_ASKS_OWN_FOLDER, code):
        request.note(
            f"in the job {program.name} is located in the working directory; for its true __file__, start above it"
        )
    if folders.folder.startswith("/_") and re.search(_ASKS_NAME, code):
        request.note("the names of your directories are not sent with this job: each is called _ there")
    return folders
