"""Finds the files that a program's arguments name, and the withheld files that must not be sent to providers."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterable, Sequence
from pathlib import Path

from quorate.errors import PolicyRefused
from quorate.model.runs.workspace import path_problem


def list_named_files(command: Sequence[str]) -> list[str]:
    """Return the visible files under the current directory that a command names, as in `tool in.svg`."""
    paths = {word.removeprefix("./") for place, word in enumerate(command) if place or "/" in word}
    visible = (path for path in sorted(paths) if not path_problem(path) and "/." not in f"/{path}")
    return [path for path in visible if os.path.isfile(path) and os.path.realpath(path) == os.path.abspath(path)]


def list_module_inputs(arguments: Sequence[str]) -> list[str]:
    """Return the files that the arguments of a WASI command name, except keys and withheld files."""
    from quorate.scripts.excluded_files import is_secret

    named = [name for name in list_named_files(["", *arguments]) if not is_secret(Path(name), Path())]
    withheld = list_withheld() if named else []
    return [name for name in named if not find_overlap([name], withheld)]


def refuse_withheld(inputs: Iterable[str | os.PathLike[str]], option: str) -> None:
    """Raise PolicyRefused if the `option` would send a withheld file to providers."""
    if withheld := find_overlap(inputs, list_withheld()):
        message = f"quorate.toml withholds {withheld} or a file in it, so it cannot go to providers"
        raise PolicyRefused(message, field=option, fix="leave that file out, or run the command on this machine")


def list_withheld() -> list[Path]:
    """Return the paths that a quorate.toml in this directory or a parent keeps private. May raise a UserError."""
    from quorate.files.project_files import SAVED_COMMAND_FILE
    from quorate.publishing.private_data.decisions import read_decisions

    places = []
    for folder in (Path.cwd(), *Path.cwd().parents):
        if (folder / SAVED_COMMAND_FILE).exists():
            with contextlib.chdir(folder):
                decisions = read_decisions()
            places += [folder / name for name in (*decisions.withheld, *decisions.private_outputs)]
    return places


def find_overlap(inputs: Iterable[str | os.PathLike[str]], places: Sequence[str | Path]) -> str:
    """Return the first input that equals, is inside or contains one of `places`, or "". Links are followed."""
    tops = [os.path.join(os.path.realpath(place), "") for place in places]
    for name in inputs:
        real = os.path.join(os.path.realpath(name), "")
        if any(real.startswith(top) or top.startswith(real) for top in tops):
            return os.fspath(name)
    return ""
