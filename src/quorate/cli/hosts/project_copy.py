"""Selects the files to send to a host: the whole project, because only running it shows which files it reads."""

from __future__ import annotations

import contextlib
import os
import shlex
from collections.abc import Collection, Iterable, Iterator
from pathlib import Path

from quorate.cli.hosts.messages import GIVEN, MADE, PROJECT
from quorate.environments.projects.project import folders_above
from quorate.errors import InvalidField, TooLarge, UnreadableFile, UnsentFiles
from quorate.model.runs.workspace import path_problem
from quorate.scripts.excluded_files import Sieve, is_tool_directory
from quorate.scripts.tracked_files import list_tracked

FILES_MAX = 100_000
NEIGHBOURS_MAX = 1000  # the most entries that are listed of each directory above the project


class HostFiles:
    """The files to upload. `places` maps each path on the host to a local file. The run starts in `folder`."""

    def __init__(self) -> None:
        self.places: dict[str, Path] = {}
        self.folders = [PROJECT, MADE]
        self.folder = PROJECT
        self.links: dict[str, str] = {}
        self.sieve = Sieve()  # leaves out keys and the directories of tools, and records them
        self._top: Path | None = None
        self._named: set[Path] = set()

    def add_project(self, excluded: Collection[Path]) -> Path:
        """Add the current directory, or the Git repository that tracks it, and return its root. May raise UserError."""
        *_, top = folders_above(Path.cwd()) if list_tracked() else [Path.cwd()]
        if Path.home().resolve().is_relative_to(top):
            fix = "run the command in a directory that holds only the project"
            raise InvalidField("the host would get your whole home directory", field="on", fix=fix)
        self._top = top
        self.folder = Path(PROJECT, Path.cwd().relative_to(top)).as_posix()
        self._walk(top, PROJECT, {*(path.resolve() for path in excluded), top / ".git"}, top)
        self.folders.append(self.folder)
        if (top / ".git").is_dir():  # Send enough of .git to mark the root and the tracked files, but no history.
            self.folders += [f"{PROJECT}/.git/objects", f"{PROJECT}/.git/refs"]
            for name in filter(lambda name: (top / name).is_file(), (".git/HEAD", ".git/index")):
                self.places[f"{PROJECT}/{name}"] = top / name
        return top

    def add(self, place: Path, path: str) -> str:
        """Add a file or directory that the user named. Return its host path, relative to the working directory."""
        self._named.add(place)
        if place.is_dir():
            self._walk(place, path, (), place if path.startswith(PROJECT) else None)
        elif place.is_file():
            self.places[path] = place
        else:
            raise UnreadableFile(f"{place} is not a regular file or a directory", field="on", fix="check its name")
        return self.reach(path)

    def add_given(self, place: Path) -> str:
        return self.add(place, f"{GIVEN}/{len(self.places)}-{len(self.folders)}/{place.resolve().name}")

    def reach(self, path: str) -> str:
        """Return the host's `path` relative to the directory in which the run starts."""
        return os.path.relpath(path, self.folder)

    def list_unsent(self) -> list[str]:
        """Return the paths that are not uploaded. Directory paths end with a slash."""
        places = {*map(Path, self.sieve.left_out)} - self._named
        return sorted(os.path.relpath(place) + "/" * place.is_dir() for place in places)

    def require_sent(self, names: Iterable[str], option: str, purpose: str) -> None:
        """Raise UnsentFiles if any of these files, or any part of these directories, would not be uploaded."""
        unsent = {Path(os.path.abspath(name)): name for name in self.list_unsent() if not is_tool_directory(Path(name))}
        sent = set(self.places.values())
        for place in sorted({Path(os.path.abspath(name)) for name in names} - sent):
            for other, name in unsent.items():
                if other.is_relative_to(place) or (place.is_relative_to(other) and place not in self._named):
                    fix = f"add --{'dir' if name.endswith('/') else 'file'} {shlex.quote(name)}"
                    raise UnsentFiles(f"the host would not get {name}, but needs it {purpose}", field=option, fix=fix)

    def list_neighbours(self) -> Iterator[str]:
        """Yield the entries of the two directories above the project, to tell if the run misses one of them."""
        for folder in self._top.parents[:2] if self._top else ():
            above = os.path.relpath(folder)
            with contextlib.suppress(OSError):
                yield from (
                    f"{above}/{name}"
                    for name in os.listdir(folder)[:NEIGHBOURS_MAX]
                    if name[0] != "." and not path_problem(f"_/{name}")
                )

    def _walk(self, folder: Path, path: str, excluded: Collection[Path], top: Path | None) -> None:
        """Add a directory recursively. If `top` is None, also add keys, tool directories and symlinked files."""
        self.folders.append(path)
        for place in sorted(folder.iterdir()):
            is_folder = place.is_dir()
            inner = f"{path}/{place.name}"
            if place in excluded or not (is_folder or (place.is_file() and not _is_own_output(place))):
                continue
            if top and not self.sieve.passes(place, top, is_folder=is_folder):
                continue
            is_link = place.is_symlink() and bool(top or is_folder)
            # Keep a symlink as a symlink, or --withhold would not recognise its target.
            if is_link and self._top and (real := place.resolve()).is_relative_to(self._top):
                self.links[inner] = os.path.relpath(Path(PROJECT, real.relative_to(self._top)), path)
            elif is_link or path_problem(inner) or not os.access(place, os.R_OK):
                self.sieve.left_out.append(str(place))
            elif is_folder:
                self._walk(place, inner, excluded, top)
            else:
                self.places[inner] = place
            if len(self.places) + len(self.folders) > FILES_MAX:
                fix = "keep large data on the host, and let the script read it there by its absolute path"
                raise TooLarge("the project has too many files", field="on", limit=f"{FILES_MAX:,}", fix=fix)


def _is_own_output(place: Path) -> bool:
    """Return whether this command's output goes to the file, such as nohup.out, so that it changes on every run."""
    with contextlib.suppress(OSError):
        return any(os.path.samestat(place.stat(), os.fstat(stream)) for stream in (1, 2))
    return False
