"""Keeps the author's decisions about private data in `quorate.toml`, so that they hold for every later bundle.

`withhold` has what was ever passed to `--withhold`. `private-outputs` and `public-outputs` have the answers about the
outputs that derive from it. Unlike `disclose`, an answer never turns the search for leaks off.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Collection, Iterable, Sequence
from pathlib import Path
from typing import NamedTuple, TypeAlias

from msgspec.structs import replace

from quorate.bundle.code_files import is_never_withheld
from quorate.errors import PolicyRefused, QuorateError, UserError
from quorate.files.file_formatting import some
from quorate.files.project_files import SAVED_COMMAND_FILE
from quorate.files.user_notes import ImportantNote
from quorate.publishing.progress import Progress
from quorate.publishing.saved_command import (
    SavedCommand,
    edit_command,
    mentions_private_files,
    read_command,
    write_command,
)

Select: TypeAlias = Callable[[str, Sequence[str]], Collection[int]]
"""Shows a question and its choices, and returns the indexes of those that may be public."""


class Decisions(NamedTuple):
    """What the author has decided so far. The names may belong to other commands, so they need not match a file."""

    withheld: tuple[str, ...] = ()
    private_outputs: tuple[str, ...] = ()
    public_outputs: tuple[str, ...] = ()

    @property
    def has_answers(self) -> bool:
        return bool(self.private_outputs or self.public_outputs)


class Consent(NamedTuple):
    """What may become public in one bundle: the options of its command, and the project's `decisions`.

    `ask` and `select` put questions to the author, and are None without a terminal.
    """

    withheld: Sequence[str] = ()
    disclosed: Sequence[str] = ()
    decisions: Decisions = Decisions()
    ask: Callable[[str], bool] | None = None
    select: Select | None = None
    is_hosted: bool = False

    @property
    def private_names(self) -> tuple[str, ...]:
        return (*self.withheld, *self.decisions.withheld)


def read_decisions() -> Decisions:
    """Return the decisions of the project in the current directory. Raises a UserError if they cannot be read."""
    try:
        saved = read_command() or SavedCommand()
    except UserError:
        if mentions_private_files():
            raise
        return Decisions()  # a command that names its program needs nothing else from the file
    return Decisions(tuple(map(os.path.expanduser, saved.withhold)), saved.private_outputs, saved.public_outputs)


def apply_options(saved: SavedCommand, withhold: Iterable[str], disclose: Iterable[str]) -> SavedCommand:
    """Return the saved command with what the typed `--withhold` and `--disclose` decide.

    `--disclose` ends the decision for one file. With a directory it only allows the names in it, and a saved one that
    is typed again only gives its permission.
    """
    hidden = list(dict.fromkeys(map(_normalize, withhold)))
    shown = {name for name in map(_normalize, disclose) if not os.path.isdir(name)}
    shown -= {*hidden, *map(_normalize, saved.disclose)}
    kept = [name for name in saved.withhold if _normalize(name) not in shown]
    added = [name for name in hidden if name not in map(_normalize, kept)]
    return replace(
        saved,
        withhold=(*kept, *added),
        disclose=tuple(name for name in saved.disclose if os.path.isdir(name) or _normalize(name) not in added),
        private_outputs=tuple(name for name in saved.private_outputs if name not in shown),
        public_outputs=(*saved.public_outputs, *(name for name in saved.private_outputs if name in shown)),
    )


def save_options(withhold: Sequence[str], disclose: Sequence[str], progress: Progress) -> None:
    """Save the typed options before the run, because they must also hold if this command stops.

    A name that is not yet a file may be misspelled, so `save_withheld` gets it only once it has matched an output.
    """
    data = [name for name in withhold if os.path.lexists(_normalize(name)) and not is_never_withheld(name, ())]
    shown = {*map(_normalize, disclose)} - {*map(_normalize, withhold)}
    if data or shown:
        _update(lambda saved: apply_options(saved, data, shown), progress)


def save_withheld(names: Sequence[str], progress: Progress) -> None:
    if names:
        _update(lambda saved: apply_options(saved, names, ()), progress)


def save_answers(private: Sequence[str], public: Sequence[str], progress: Progress) -> None:
    def add(saved: SavedCommand) -> SavedCommand:
        return replace(
            saved, private_outputs=(*saved.private_outputs, *private), public_outputs=(*saved.public_outputs, *public)
        )

    if private or public:
        _update(add, progress)


def require_none_withheld(names: Iterable[str]) -> None:
    """Raise PolicyRefused if the project withholds one of these files of a bundle that cannot withhold any."""
    decisions = read_decisions()
    tops = [os.path.realpath(name) for name in (*decisions.withheld, *decisions.private_outputs)]
    if found := [name for name in names if any(map(Path(os.path.realpath(name)).is_relative_to, tops))]:
        said = f"{SAVED_COMMAND_FILE} withholds {some(found)}, and this kind of bundle cannot withhold files"
        fix = f"use quorate run --bundle without --runtime; to publish the file, remove it from {SAVED_COMMAND_FILE}"
        raise PolicyRefused(said, field="withhold", fix=fix)


def _normalize(name: str) -> str:
    """Return one spelling for a path. Inside the project it is relative, so that it also holds in a clone."""
    path = os.path.normpath(os.path.expanduser(name))
    return os.path.relpath(path) if Path(os.path.abspath(path)).is_relative_to(Path.cwd()) else path


def _update(change: Callable[[SavedCommand], SavedCommand], progress: Progress) -> None:
    """Change the file, or create it. A read-only project can still be published, so a failure is only a warning."""
    try:
        before = read_command() or SavedCommand()
        after = change(before)
        if after == before:
            return
        write_command(edit_command(after))
    except (QuorateError, OSError) as fault:
        reason = fault.message if isinstance(fault, QuorateError) else fault.strerror
        said = f"your decision was not saved in {SAVED_COMMAND_FILE} ({reason}); repeat --withhold for each bundle"
        progress("warning", ImportantNote(said))
        return
    if dropped := [name for name in before.withhold if name not in after.withhold]:
        progress("saved", ImportantNote(f"{SAVED_COMMAND_FILE} no longer withholds {some(dropped)}"))
    if added := [name for name in after.withhold if name not in before.withhold]:
        progress("saved", f"{SAVED_COMMAND_FILE} withholds {some(added)} from later bundles too")
    if not dropped and not added:
        progress("saved", f"your answers in {SAVED_COMMAND_FILE}")
