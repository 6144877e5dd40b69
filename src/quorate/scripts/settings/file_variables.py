"""Finds the variables that a script gets from a file and not from the shell: environment.yml, and R's .Renviron."""

from __future__ import annotations

import os
import re
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from quorate.environments.projects.local_pythons import text_of
from quorate.environments.projects.project_files import ProjectFiles
from quorate.errors import UserError
from quorate.execute.packages.user_pythons import list_activated_prefixes
from quorate.files.file_formatting import some
from quorate.files.user_notes import SECRET_VARIABLE
from quorate.scripts.job_files import placed
from quorate.scripts.languages.r.language import R
from quorate.scripts.request import RunRequest
from quorate.scripts.settings.user_variables import list_user_variables
from quorate.scripts.steps.job_step import JobStep

RENVIRON = ".Renviron"
_OF_THIS_MACHINE = re.compile(
    r"HOME|PATH|TMP(DIR)?|TEMP|PYTHON(PATH|HOME)|R_(LIBS\w*|HOME|(PROFILE|ENVIRON|MAKEVARS)\w*)"
    r"|(LD|CONDA|RENV|QUORATE)_\w+|(?i:\w+_proxy)"
)
"""A job has its own directories and packages, and these would lead it away from them."""
_ASSIGNMENT = re.compile(r"(?m)^[ \t]*([A-Za-z_]\w*)[ \t]*=[ \t]*(\S.*?)\s*$", re.ASCII)
_REFERENCE = re.compile(r"\$\{(\w+)(?::?-([^{}]*))?\}")


def with_conda_variables(request: RunRequest, step: JobStep) -> RunRequest:
    """Return the request with the variables of its conda environment file, as far as the plain program has them.

    A secret, or a value that the user has changed, is the user's own variable, which is never sent unasked.
    """
    if request.is_uploaded or request.is_of_old_batch or step.kind == "function":
        return request
    folder = step.script.importer.folder if step.script else step.source and step.source.resolve().parent
    try:
        stated = ProjectFiles(folder, request.versions).variables
    except UserError:  # locking reports a malformed file, if the job needs that
        return request
    is_activated = bool(stated and list_activated_prefixes())  # then conda has set them, or the file is not in use
    variables = {
        name: value
        for name, value in stated.items()
        if _may_travel(name) and not SECRET_VARIABLE.search(name)
        if os.environ.get(name, None if is_activated else value) == value
    }
    return replace(request, environment={**variables, **request.environment})


def with_r_variables(request: RunRequest, steps: Sequence[JobStep]) -> RunRequest:
    """Return the request with those of .Renviron among the user's variables, if the job may start R."""
    names = {placed(named)[0] for named in request.files}
    has_r = any(step.kind in (*R.kinds, "quarto") for step in steps)
    has_r |= any(name.lower().endswith((".r", ".rmd")) for name in names)
    has_r |= any(b"Rscript" in content for step in steps for content in (*step.files.values(), *step.texts.values()))
    if request.is_of_old_batch or steps[0].kind == "function" or not has_r or RENVIRON in names:
        return request
    found = read_renviron()
    own = {name: found[name] for name in sorted(found.keys() - request.environment.keys()) if _may_travel(name)}
    if not own:
        return request
    if request.takes_variables:
        request.note(f"R reads the variable {some(list(own))} from {RENVIRON}: included; the job stays on this machine")
        return replace(request, environment={**own, **request.environment})
    known = list_user_variables() if request.user_variables is None else request.user_variables
    return replace(request, user_variables=sorted({*known, *own}))


def _may_travel(name: str) -> bool:
    return name.isascii() and name.isidentifier() and not _OF_THIS_MACHINE.fullmatch(name)


def read_renviron() -> dict[str, str]:
    """Return the variables that the user's R sets when it starts in the working directory."""
    default = RENVIRON if os.path.isfile(RENVIRON) else f"~/{RENVIRON}"
    path = Path(os.path.expanduser(os.environ.get("R_ENVIRON_USER") or default))
    found: dict[str, str] = {}

    def expand(reference: re.Match[str]) -> str:
        return found.get(reference[1]) or os.environ.get(reference[1]) or reference[2] or ""

    for name, text in _ASSIGNMENT.findall(text_of(path)):
        # R removes quotes, and outside of them also the backslash before a character.
        parts = re.findall(r""""([^"]*)"|'([^']*)'|\\(.)|(.)""", _REFERENCE.sub(expand, text))
        found[name] = "".join(map("".join, parts))
    return found
