"""Gives a script the user's environment variables that it reads, or stops it. No variable leaves this machine unasked.

The record of a run shows which variables Python and R have looked for. A search of the code finds most of them before
anything is paid. For bash and make, which copy the whole environment when they start, there is only that search.
"""

from __future__ import annotations

import os
import re
from collections.abc import Collection, Iterable, Sequence
from dataclasses import replace
from pathlib import Path

from quorate.errors import Fix, Options, UnsentFiles
from quorate.files.file_formatting import some
from quorate.files.job_paths import name_of
from quorate.model.demands import UNSENT_VARIABLES
from quorate.model.runs.workspace import PACKAGES, RunFile
from quorate.scripts.languages.shell.differences import list_used_variables
from quorate.scripts.languages.shell.language import SHELL
from quorate.scripts.request import RunRequest
from quorate.scripts.steps.job_step import kind_of_file

_HARMLESS = re.compile(
    "|".join(
        (
            # The terminal, the desktop and the account. A loose pattern would hide a setting such as COLOR_THRESHOLD.
            r"TERM|TERMINFO(_DIRS)?|TERM_PROGRAM(_VERSION)?|TERMCAP|TMUX(_PANE)?|VSCODE_\w+",
            r"(NO|FORCE)_COLOR|COLORTERM|COLORFGBG|CLICOLOR(_FORCE)?|(LS|GREP|GCC|PYTHON)_COLORS",
            r"(WAYLAND_)?DISPLAY|DESKTOP_SESSION|GNOME_DESKTOP_SESSION_ID|XDG_\w+|DBUS_\w+|SSH_\w+",
            r"(MAN|GIT_)?PAGER|EDITOR|VISUAL|BROWSER|LESS(OPEN|CLOSE)?|SHELL|SHLVL|PS1|_",
            r"USER|USERNAME|LOGNAME|HOSTNAME|CI",
            # A job has its own directories, locale and time zone. Other notes say where those matter.
            r"HOME|PATH|PWD|OLDPWD|TMPDIR|\w*CACHE_?DIR|LANG|LANGUAGE|LC_\w+|TZ|TZDIR|QUORATE_\w+",
            # These lead to the packages, which the job has in another place.
            r"_?(CONDA|MAMBA|PIXI|PIP|UV|PYENV|RENV)_\w+|VIRTUAL_ENV\w*|PYTHONPATH|R_LIBS\w*|LD_LIBRARY_PATH",
            # A job has no network, and a fixed number of cores.
            r"(?i:(https?|ftp|all|no)_proxy)|SSL_CERT_\w+|OPENSSL_\w+|\w+_CA_(BUNDLE|CERTS)|\w+_(NUM|MAX)_THREADS",
            r"PYTHON(UNBUFFERED|DONTWRITEBYTECODE|NOUSERSITE|STARTUP|FAULTHANDLER)|RUST_BACKTRACE",
        )
    )
)
_HARMLESS_SETTING = re.compile(r"(COLUMNS|LINES)=\d*|(TMP|TEMP)=.*[/\\].*")
"""Matches these variables only with the terminal's size or a directory. TEMP=300 is a setting of the user's."""
_LOOKUP = re.compile(
    r"""(?:environ\.get\(|getenv\(|environ\[(?![^]]*\]\s*=[^=]))\s*\\?["'](\w+)\\?["']"""
    r"""|["'](\w+)\\?["'] (?:not )?in (?:os\.)?environ"""
)
"""Matches where Python or R reads a variable by a literal name, also in the JSON of a notebook."""
_SOURCING = re.compile(r"(?m)(?:^|[;&|{]|\bthen|\bdo)[ \t]*(?:source|\.|-?include)[ \t]+([^\n;&|#]+)")
"""Matches where bash or make reads another file as a part of itself, with the rest of that command."""


def list_user_variables(sent: Collection[str] = ()) -> list[str]:
    """Return the names of the user's variables that may change a result, without those that are `sent`."""
    names = (name for name in os.environ if name.isascii() and name.isidentifier() and name not in sent)
    names = (name for name in names if not _HARMLESS_SETTING.fullmatch(f"{name}={os.environ[name]}"))
    return sorted(name for name in names if not (_HARMLESS.fullmatch(name) or _is_from_activation(os.environ[name])))


def _is_from_activation(value: str) -> bool:
    """Return whether a value, such as that of JAVA_HOME or CC, leads to packages. A job's own packages set theirs."""
    prefix = os.environ.get("CONDA_PREFIX", "")
    return bool(prefix) and (f"{prefix}/" in f"{value}/" or "-conda-linux-" in value)


def list_unsent_variables(request: RunRequest) -> list[str]:
    """Return the variables that the script of this request must not look for in vain."""
    if request.is_uploaded or UNSENT_VARIABLES in request.allow:
        return []
    names = list_user_variables() if request.user_variables is None else request.user_variables
    return [name for name in names if name not in request.environment]


def with_named_variables(request: RunRequest, script: str, code: Sequence[RunFile]) -> RunRequest:
    """Apply `with_variables` to those that the steps' own `code` names. Other sent scripts may never run."""
    named = {first or second for text in _read_own(code) for first, second in _LOOKUP.findall(text)}
    of_shells = (file for file in code if kind_of_file(Path(name_of(file.path))) in SHELL.kinds)
    named |= list_used_variables(_with_sourced_files(request, "\n".join(_read_own(of_shells))))
    unsent = sorted(named.intersection(list_unsent_variables(request)))
    return with_variables(request, script, unsent) if unsent else request


def _with_sourced_files(request: RunRequest, text: str) -> str:
    """Return shell code together with the files that it sources. A path often begins with a variable, so the last
    part is enough to find a file among those of the job, or beside the script."""
    texts, seen = [text], set[Path]()
    for each in texts:  # this list grows
        for word in re.findall(r"[\w./-]+", " ".join(_SOURCING.findall(each))):
            name = word.rpartition("/")[2]
            sent = (source for source in request.sources.values() if source.name == name)
            for path in {*sent, Path(word.lstrip("/")), Path(request.program).parent / word.lstrip("/")} - seen:
                seen.add(path)
                texts += [path.read_text("utf-8", "replace")] if path.is_file() else []
    return "\n".join(texts)


def _read_own(files: Iterable[RunFile]) -> list[str]:
    """Return the texts without their comment lines. Among the packages, only a function's file is the user's."""
    own = (file for file in files if not file.path.startswith(PACKAGES) or file.path.endswith(".value"))
    return [re.sub(r"(?m)^\s*#.*", "", file.content.decode(errors="replace")) for file in own]


def with_variables(request: RunRequest, script: str, names: Sequence[str]) -> RunRequest:
    """Return the request with these variables of the user. Raises UnsentFiles if that needs consent."""
    if not request.takes_variables:
        allowance = Options(allow=[UNSENT_VARIABLES])
        way = f"add env={{{', '.join(f'{name!r}: ...' for name in names)}}}"
        if request.command_with:
            way = f"type: {request.command_with(Options(env=list(names)).as_words())}"
        raise describe_unsent(script, names, Fix("to run without that, add ", allowance, f"; to send it, {way}"))
    request.note(f"{script} reads the variable {some(names)}: included; the job stays on this machine")
    return replace(request, environment={**request.environment, **{name: os.environ[name] for name in names}})


def describe_unsent(script: str, names: Sequence[str], fix: Fix) -> UnsentFiles:
    return UnsentFiles(f"{script} reads the variable {some(names)}, which you have set but a job does not get", fix=fix)
