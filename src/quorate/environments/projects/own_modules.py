"""Recognises a missing module as the user's own, so that no package of that name is fetched."""

from __future__ import annotations

import os
import shlex
from collections import deque
from collections.abc import Iterable, Iterator
from contextlib import suppress
from itertools import islice
from pathlib import Path

from quorate.files.operating_system import relative_path

_SEARCHED_FOLDERS_MAX = 300
_SEARCHED_NAMES_MAX = 2000


def is_own_module(module: str, project: Path) -> bool:
    """Return whether the module is so clearly the user's own that no package should be installed for it."""
    # Require __init__.py: far from the script, a directory named like a library often holds only examples for it.
    return bool(advice_on_own(module, [project], distant_pattern="__init__.py"))


def advice_on_own(module: str, near: Iterable[Path] = (), *, distant_pattern: str = "*.py") -> str:
    """Return the fix for a missing module if a file or directory of the user has its name, or else an empty string.

    A package of that name on an index would be a stranger's. A directory far from `near` and from the current directory
    counts only if it contains a file that matches `distant_pattern`.
    """
    here = Path.cwd()
    starts = [*near, here, here.parent]
    for folder in _folders_below(starts):
        file = folder / f"{module}.py"
        package = folder / module
        pattern = "*.py" if {folder, folder.parent} & {*starts} else distant_pattern
        if os.path.isfile(file) or (os.path.isdir(package) and any(package.glob(pattern))):
            option, own = ("--file", file) if os.path.isfile(file) else ("--dir", package)
            shown = relative_path(own)
            named = shlex.quote(shown if folder == here else f"{own.name}={shown}")
            if option == "--file" and folder != here and folder.is_relative_to(here):
                return f"{shown} is your own: put PYTHONPATH={shlex.quote(os.path.dirname(shown))} before the command"
            return f"{shown} is your own: add {option} {named}"
    return f"{module} is your own directory: add --dir {module}" if os.path.isdir(module) else ""


def _folders_below(starts: list[Path]) -> Iterator[Path]:
    """Yield each start and some directories below it, breadth first. The last start is searched only one level deep."""
    for start in dict.fromkeys(starts):
        queue = deque([start])
        for _ in range(_SEARCHED_FOLDERS_MAX):
            if not queue:
                break
            yield (folder := queue.popleft())
            if (start != starts[-1] or folder == start) and not os.path.isfile(folder / "pyvenv.cfg"):
                queue += _folders_in(folder)


def _folders_in(folder: Path) -> list[Path]:
    with suppress(OSError), os.scandir(folder) as entries:
        names = (one.name for one in islice(entries, _SEARCHED_NAMES_MAX) if one.is_dir(follow_symlinks=False))
        return [folder / name for name in sorted(names) if name[0] != "." and not name.endswith("-packages")]
    return []
