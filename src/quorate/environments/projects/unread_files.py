"""Names the environment files that a job has not read, and decides which files `--packages-from` can take."""

from __future__ import annotations

import os
import re
from collections.abc import Collection, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from quorate.environments.projects.project_files import ProjectFiles
from quorate.environments.version_options import UnmetPin, VersionOptions
from quorate.errors import UserError

if TYPE_CHECKING:
    from quorate.environments.conda.project import CondaProject

_UNREADABLE = re.compile(
    r"(?i).*\.(py|cfg|ini|json|nix)|pixi\.lock|(?!.*pyproject|pylock\.).*\.toml|.*conda-lock\.ya?ml"
    r"|.*requirements.*\.lock|dockerfile"
)
_READABLE = "a file such as requirements.txt, pyproject.toml, uv.lock, environment.yml or renv.lock"


class JobLanguages(NamedTuple):
    """The languages that a job runs. Make counts as a shell.

    `others` has the name of each further language, with the pattern of its packages on conda-forge.
    """

    has_python: bool = True
    others: Mapping[str, str] = {}
    has_shell: bool = False

    def use(self, conda: CondaProject) -> bool:
        """Return whether the job needs the project's conda environment file."""
        return (
            self.has_shell or conda.names_any(self.others.values()) or (self.has_python and bool(conda.python_source))
        )


def require_usable(options: VersionOptions, languages: JobLanguages) -> None:
    """Raise a UserError if the file of `--packages-from` cannot be read, or if the job has no use for it."""
    path = options.packages_from
    if path is None:
        return
    if _UNREADABLE.fullmatch(path.name):
        raise UnmetPin(f"Quorate cannot read packages from {path.name}", field="packages-from", fix=f"pass {_READABLE}")
    conda = ProjectFiles(None, options).conda
    if conda.environment:
        is_used = languages.use(conda)
        problem = "lists no package for the languages of this job"
    elif name := next(iter(conda.language_files), ""):
        is_used = name in languages.others
        problem = f"is for {name}, which this job does not run"
    else:
        is_used = languages.has_python
        problem = "is for Python, which this job does not run"
    if not is_used:
        raise UnmetPin(
            f"{path.name} {problem}", field="packages-from", fix="omit --packages-from, or pass another file"
        )


def describe_unread(
    searched: Sequence[ProjectFiles], read: Collection[Path], languages: JobLanguages | None
) -> list[str]:
    """Return a warning that names the environment files that were not read, or an empty list.

    Without `languages`, the job cannot take `--packages-from`, so that option is not suggested.
    """
    real = set(map(os.path.realpath, read))
    found = {path: name for files in searched for path, name in files.environment_files().items()}
    unread = {path: name for path, name in found.items() if os.path.realpath(path) not in real}
    if not unread:
        return []
    line = f"these environment files are not read: {', '.join(unread.values())}"
    if usable := [name for path, name in unread.items() if languages and _is_usable(path, languages)]:
        which = "one of them" if len(usable) == len(unread) else " or ".join(usable)
        line += f"; to use {which}, add --packages-from FILE"
    if any(path.name == "pixi.toml" and os.path.isdir(path.with_name(".pixi")) for path in unread):
        line += "; to use pixi's environment, type `pixi run quorate ...`"
    return [line]


def _is_usable(path: Path, languages: JobLanguages) -> bool:
    try:
        require_usable(VersionOptions(packages_from=path), languages)
    except UserError:
        return False
    return True
