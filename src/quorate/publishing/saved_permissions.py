"""Keeps an untrusted `quorate.toml` from accessing anything outside the project, and keeps secrets out of that file.

A saved option with such access needs the user's permission, given by typing the option or by confirming a prompt.
Permissions are stored in the user's cache, because a cloned repository could supply any file in the project.
"""

from __future__ import annotations

import contextlib
import glob
import hashlib
import os
import re
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from quorate.errors import InvalidField, NotAllowed
from quorate.files.file_formatting import printable, quote_words
from quorate.files.project_files import SAVED_COMMAND_FILE
from quorate.files.tilde import expanded
from quorate.files.user_cache import cache_folder
from quorate.files.user_notes import SECRET_VARIABLE
from quorate.publishing.saved_command import SavedCommand
from quorate.scripts.excluded_files import PRIVATE_KEY, has_password_in_address, is_secret, is_tool_directory
from quorate.scripts.job_files import placed
from quorate.scripts.steps.job_step import MAKE, makefile_of, split_command


class Permission(NamedTuple):
    """An option that accesses something outside the project.

    `target` identifies what it accesses. A path is resolved, so that a changed symbolic link needs a new permission.
    """

    words: tuple[str, ...]  # the option as it is typed on the command line
    effect: str  # what it does, as shown to the user
    target: str = ""

    def locate(self) -> Path:
        """Return the path of the marker file that exists if the user has given this permission in this directory."""
        name = hashlib.sha256(os.fsencode("\0".join((os.getcwd(), self.words[0], self.target)))).hexdigest()
        return cache_folder() / "permissions" / name


def list_permissions(command: SavedCommand) -> Iterator[Permission]:
    """Yield the options of the command that need the user's permission."""
    for name in command.env:
        if "=" not in name:
            yield Permission(("--env", name), "passes your variable", name)
    if command.fetch:
        yield Permission(("--fetch",), "uses the network")
    if command.fetch_private:
        yield Permission(("--fetch-private",), "uses the network, including private addresses")
    for name in command.data:  # The name may mean one of the user's data sets, which takes precedence over a path.
        yield Permission(("--data", name), "reads your data", f"{name}\0{_resolve(placed(name)[1])}")
    for name in command.disclose:
        yield Permission(("--disclose", name), "publishes a private file", _resolve(name))
    if command.out is not None and (_is_outside(command.out) or _belongs_to_tool(command.out)):
        yield Permission(("--out", command.out), f"writes to {_resolve(command.out)}", _resolve(command.out))
    sources: list[tuple[str, str, str | Path]] = [
        *(("--file", name, placed(name)[1]) for name in command.file),
        *(("--dir", name, placed(name)[1]) for name in command.dir),
        *(("--withhold", name, placed(name)[1]) for name in command.withhold if _is_outside(placed(name)[1])),
        *(("--each", command.each, name) for name in glob.glob(command.each, recursive=True)),
        *(("--each-row", name, name) for name in [command.each_row] if name),
        *(("--input", name, name) for name in [command.input] if name is not None),
        *(("--packages-from", name, name) for name in [command.packages_from] if name is not None),
    ]
    for option, name, source in sources:
        if _is_outside(source) or _belongs_to_tool(source) or is_secret(Path(source), Path()):
            effect = "reads, and may save results in," if option == "--dir" and os.path.islink(source) else "reads"
            yield Permission((option, name), f"{effect} {_resolve(source)}", _resolve(source))


def list_missing(command: SavedCommand, typed: Sequence[Permission]) -> list[Permission]:
    """Return the permissions that the command needs, and that the user has neither typed nor given before."""
    given = {one.locate() for one in typed}
    return [one for one in list_permissions(command) if not (one.locate() in given or os.path.exists(one.locate()))]


def require_permissions(command: SavedCommand, typed: Sequence[Permission], ask: Callable[[str], bool] | None) -> None:
    """Ask once for the permissions that the user has neither typed nor given before. Raise NotAllowed if refused."""
    missing = list_missing(command, typed)
    if not missing:
        return
    listed = ", ".join(f"{quote_words(one.words)} ({one.effect})" for one in missing)
    text = f"quorate.toml has options that you have not yet allowed in this directory: {listed}"
    if not (ask and ask(f"{text}. Allow them from now on?")):
        options = quote_words([word for one in missing for word in one.words])
        raise NotAllowed(text, fix=f"remove them from quorate.toml, or allow them by adding to your command: {options}")
    remember_permissions(missing)


def remember_links(folders: Sequence[str | os.PathLike[str]]) -> None:
    """Record permission to save results through the symbolic links among these directories, which the user passed."""
    links = (os.path.normpath(placed(name)[1]) for name in folders)
    remember_permissions([*list_permissions(SavedCommand(dir=tuple(filter(os.path.islink, links))))])


def require_link_permission(link: Path, ask: Callable[[str], bool] | None) -> None:
    """Raise InvalidField unless the user allows saving results through a link, which may be untrusted."""
    for permission in list_permissions(SavedCommand(dir=(str(link),))):
        if not os.path.exists(permission.locate()):
            message = printable(f"{link} is a link to {permission.target}, which you have not yet allowed for results")
            if not (ask and ask(f"{message}. Allow it from now on?")):
                option = printable(quote_words(permission.words))
                fix = f"allow it by adding {option} to one run, or save the results with --out DIR"
                raise InvalidField(message, field="dir", fix=fix)
            remember_permissions([permission])


def remember_permissions(permissions: Sequence[Permission]) -> None:
    for permission in permissions:
        with contextlib.suppress(OSError):  # If this fails, the user is asked again.
            path = permission.locate()
            path.parent.mkdir(0o700, parents=True, exist_ok=True)
            path.touch()


def require_steps_inside(command: SavedCommand) -> None:
    """Raise InvalidField for a step outside the project, whose source would be read and published without consent."""
    for program, arguments in ((command.program, command.arguments), *map(split_command, command.then)):
        source = (program == MAKE and makefile_of(arguments)) or program
        if _is_outside(source):
            message = f"a saved command cannot run {source}, which is outside the current directory"
            raise InvalidField(
                message, field=SAVED_COMMAND_FILE, fix="save the command in a directory that contains all its steps"
            )


def refuse_secret_values(variables: Sequence[str]) -> None:
    """Raise InvalidField if a value of --env looks secret. The error does not repeat it."""
    for name, _, value in (entry.partition("=") for entry in variables):
        content = os.fsencode(value)
        if value and (
            SECRET_VARIABLE.search(name) or has_password_in_address(content) or re.search(PRIVATE_KEY, content)
        ):
            message = f"the value of {name[:40]} looks secret, so it cannot be saved in quorate.toml"
            raise InvalidField(message, field="env", fix=f"set the variable in your shell, and pass --env {name[:40]}")


def _resolve(path: str | Path) -> str:
    return os.path.realpath(expanded(path))


def _is_outside(path: str | Path) -> bool:
    return not Path(_resolve(path)).is_relative_to(Path.cwd())


def _belongs_to_tool(path: str | Path) -> bool:
    """Return whether a path inside the project is hidden or in a tool's directory, such as `.git/hooks` or `venv`."""
    inner = Path(_resolve(path)).relative_to(Path.cwd())
    return any(part.name.startswith(".") or is_tool_directory(part) for part in (inner, *inner.parents) if part.name)
