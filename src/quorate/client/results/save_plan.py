"""Decides where each entry of a result goes in a directory of the user, and which entries are withheld.

Files from others that tools run automatically are never saved in the user's working directory: the next script would
import a `pandas.py`. Nor is a link from others to a file that they were not given, which the next job could send to
them.
"""

from __future__ import annotations

import hashlib
import os
import posixpath
import re
from collections.abc import Callable, Collection, Iterable, Mapping
from functools import cached_property
from itertools import chain
from pathlib import Path
from types import MappingProxyType
from typing import Literal, NamedTuple, TypeAlias

from quorate.client.results.large_files import (
    LargeContent,
    measure_content,
)
from quorate.client.results.tree_entries import Deleted, Entry, Folder, Link, WithMode, hash_entry
from quorate.errors import InvalidField
from quorate.execute.trees.input_trees import find_destination
from quorate.files.disk_names import LOOSEST, DiskNames, list_numbered
from quorate.files.file_formatting import printable
from quorate.files.operating_system import IS_WINDOWS, is_link, relative_path
from quorate.files.undo import BYTES_MAX as UNDO_BYTES_MAX

_OF_TOOLS = re.compile(r"(^|/)(\.(?!\./)[^/]*|__pycache__)/")
"""Matches the files in hidden directories, which are mostly the caches of tools."""
_OF_GIT = re.compile(r"(?i)(^|/)(\.git(/|$)|HEAD$)")
"""Matches what could configure git, which a shell's prompt starts without any command of the user."""
_AUTO_RUN_FILES = re.compile(
    r"(^|/)\.|\.(py|pyc|so|go|rs)$|(^|/)(site-packages|node_modules)/"
    r"|(^|/)(HEAD|(GNUm|m|M)akefile|(Cargo|pyproject)\.toml|rust-toolchain(\.toml)?|go\.(mod|work)|package\.json)$"
)
"""Matches hidden files, modules, files of build tools, and `HEAD`, which makes git see a directory as a repository."""
_AUTO_RUN_FILES_IN_ANY_CASE = re.compile(_AUTO_RUN_FILES.pattern, re.IGNORECASE)
_AUTO_RUN_FILES_OF_WINDOWS = re.compile(
    r"(?i)\.(pyd|pyw|dll|exe|com|bat|cmd|ps1|psm1|vb[se]|jse|ws[fh]|msc|scr|cpl|hta|pif|lnk|url|scf|(library|search)-ms"
    r"|searchconnector-ms|appref-ms|settingcontent-ms|ms[ip]|reg|jar|chm|xll|psd1|pyz|theme)$"
    r"|(^|/)(desktop\.ini|autorun\.inf)$|^[^/]*\.js$"
)
"""Matches modules, libraries, programs that `cmd` prefers to those on the PATH, and files that Explorer acts on."""
MayReplace: TypeAlias = Literal["yes", "no", "unknown"]
"""Whether the plain program would have replaced an existing file. With `unknown`, only `--out` replaces it."""


class SavedFile(NamedTuple):
    """Where and how the result's file `path` was saved.

    In `how`, `beside` means saved under another name, because a different file has this name. `withheld` means not
    saved, because tools might run the file, or because it is a link that `leads_astray`. `equivalent` means not
    saved, because the user's file differs only in metadata or last digits. `lost` means that no result can contain it.
    `undeleted` means that the program deleted the file, but that doing so here could lose data.

    `backup` is where the old file is kept for `quorate undo`. `is_protected` means that the user's file would be
    kept even with `--out`, and `is_missed` that a later step could miss a withheld file. `difference` describes how a
    project's result differs from the file of the user's own run. `is_folded` means that the file is `beside` because
    the disk forbids its name, or ignores a difference between two names, such as their case. `is_copy` marks the
    executed copy of a notebook. A link was saved without a target if it has an `absent_input`, the place of that.
    """

    path: str
    place: Path
    how: Literal["new", "same", "replaced", "beside", "withheld", "equivalent", "deleted", "undeleted", "lost"]
    backup: Path | None = None
    is_protected: bool = False
    difference: str = ""
    is_folded: bool = False
    is_copy: bool = False
    leads_astray: bool = False
    is_missed: bool = False
    absent_input: str = ""


class OwnRules(NamedTuple):
    """The rules for saving results of the user's own job or project. The defaults are the rules for a stranger's job.

    `is_own` returns whether the same program saved a file earlier; such a file is always replaced. The paths in
    `equivalent` leave the user's file as it is. If `is_private` returns false, a file's mode follows the
    umask. `allow_link` gets a link to a directory, and raises a UserError if results must not be saved through it.
    `may_replace_here` returns whether a file that the plain program would replace is replaced without `out` too.
    With `is_local`, the user has run the program on this machine, so its code and hidden files are saved too. With
    `keeps_modes`, a file gets the mode of the user's file that it replaces. `is_sent` returns whether the job had the
    user's file of this name, so that the result may delete it, or link to it. `renamed_inputs` has the user's file
    for other names in the job.
    """

    is_own: Callable[[Path], bool] = lambda place: False
    equivalent: Collection[str] = ()
    is_private: Callable[[Path], bool] = lambda place: True
    allow_link: Callable[[Path], None] | None = None
    may_replace_here: Callable[[str, Path], bool] = lambda path, place: False
    is_local: bool = False
    keeps_modes: bool = False
    is_sent: Callable[[str], bool] = lambda name: False
    renamed_inputs: Mapping[str, str] = MappingProxyType({})


def _is_worked_in(out: Path) -> bool:
    """Return whether `out` is a git repository, or contains the current directory or the user's home directory."""
    real, *own = (Path(os.path.realpath(folder)) for folder in (out, ".", os.path.expanduser("~")))
    return os.path.lexists(out / ".git") or any(folder.is_relative_to(real) for folder in own)


class SavePlanner:
    """Decides where each of `files` goes, so that none overwrites another. Raises OSError or a UserError."""

    def __init__(self, files: Mapping[str, Entry], out: Path | None, rules: OwnRules) -> None:
        self._out = out
        self._root = out or Path()
        self._rules = rules
        self._redirected = {path: link for path, entry in files.items() if (link := self._redirect(path, entry))}
        self._files = self.entries = {**files, **self._redirected}
        self._names = DiskNames(self._root)
        self._is_guarded = out is None or _is_worked_in(out)
        written = {path for path, entry in files.items() if not isinstance(entry, Deleted)}
        allowed = {path for path in written if not (self._is_guarded and self._may_run(path))}
        for path in sorted(allowed):
            require_folders(self._root, Path(self._names.fit(path)), rules.allow_link)
        self._separated = self._names.separate(allowed)
        self._replaced: set[str] = set()
        self._is_incomplete = False
        self._deleted_bytes = 0
        self.users_files: dict[Path, bytes] = {}
        """The files to replace, except earlier results of the same project, each with the SHA-256 of its successor."""
        self.own_files: dict[Path, bytes] = {}
        """The same for those earlier results. They get a backup too, because a new run draws other numbers."""
        self.existing_folders: set[Path] = set()
        """The result's empty directories that the user has already."""
        self.doubted_files: set[Path] = set()
        """The files that get a backup whatever their size: deleted ones, and any that the program might have kept."""

    def _redirect(self, path: str, entry: Entry) -> Link | None:
        """Return a link to the user's own input in place of one to the job's, unless that would be the same link, or
        would lead to files that the job did not have."""
        if not (isinstance(entry, Link) and (name := entry.input_name)):
            return None
        source = Path(self._rules.renamed_inputs.get(name, name))
        found = [one.as_posix() for one in _list_files(source)] if source.exists() else []
        is_input = name in self._rules.renamed_inputs or all(map(self._rules.is_sent, found or [name]))
        folder = os.path.realpath((self._root / path).parent)
        wanted = os.path.join(os.path.realpath(source.parent), source.name)
        if not (is_input and source.exists()) or os.path.normpath(os.path.join(folder, entry.target)) == wanted:
            return None
        return Link(relative_path(wanted, folder))

    def _may_run(self, path: str) -> bool:
        """Return whether the user's tools could run this entry, or something below it, without being asked."""
        entry, name = self._files[path], self._names.fit(path)
        may_be_command = isinstance(entry, Link) or (isinstance(entry, WithMode) and entry.is_executable)
        if may_be_command and not self._rules.is_local:
            place = self._root / name
            if self._command_folders & {place.parent.resolve(), place.resolve()}:
                return True
        if isinstance(entry, Link | Folder) and self._is_auto_run(f"{name}/"):
            return True
        return not isinstance(entry, Folder) and self._is_auto_run(name)

    @cached_property
    def _command_folders(self) -> set[Path]:
        """The directories in which the user's shell looks for commands. A login adds `~/bin` once that exists."""
        return {Path(folder).resolve() for folder in (*os.get_exec_path(), os.path.expanduser("~/bin"))}

    def _leads_astray(self, path: str, link: Link) -> bool:
        """Return whether a link must not be made, because of what is or may come at its target."""
        if path in self._redirected:
            return False
        destination = find_destination(path, link.target)
        if destination is None or self._names.fit(destination) != destination:
            return True
        if self._rules.is_local or not self._is_guarded:
            return False
        place = self._root / destination
        if not os.path.lexists(place):  # the next program that writes to the link would create this file
            return self._is_auto_run(destination)
        found = _list_files(place)
        return not all(map(self._is_known_to_job, found))

    def _is_known_to_job(self, place: Path) -> bool:
        """Return whether the job had this file of the user's, or it will have the result's content."""
        name = place.relative_to(self._root).as_posix()
        is_same = name in self._files and has_content(place, self._files[name])
        return is_same or name in self._replaced or self._rules.is_sent(name)

    def _is_auto_run(self, path: str) -> bool:
        inner = re.sub(r"^(\.\./)+", "", path)
        if self._rules.is_local:
            return bool(_OF_GIT.search(LOOSEST.fold(inner)))
        if _AUTO_RUN_FILES.search(inner) or (IS_WINDOWS and _AUTO_RUN_FILES_OF_WINDOWS.search(inner)):
            return True
        if not _AUTO_RUN_FILES_IN_ANY_CASE.search(LOOSEST.fold(inner)):
            return False
        require_folders(self._root, Path(path), self._rules.allow_link)  # the disk's trial must not follow a link
        return self._names.find_rules(path).ignores_case

    def plan_all(self, rights: Mapping[str, Callable[[Path], MayReplace]]) -> list[SavedFile]:
        """Plan the entries at these paths. Links and then deletions come last, because they depend on the others."""
        planned = []
        for path in sorted(rights, key=lambda path: {Link: 1, Deleted: 2}.get(type(self._files[path]), 0)):
            if file := self._plan(path, rights[path]):
                planned.append(file._replace(absent_input=self._find_absent_input(file)))
                self._replaced.update([path] if file.how == "replaced" else [])
                self._is_incomplete |= file.how == "withheld"
        return planned

    def _find_absent_input(self, file: SavedFile) -> str:
        link = self._files[file.path]
        if not (isinstance(link, Link) and link.input_name) or file.how == "withheld":
            return ""
        place = os.path.normpath(file.place.parent / link.target)
        return "" if os.path.lexists(place) else place

    def _plan(self, path: str, right: Callable[[Path], MayReplace]) -> SavedFile | None:
        """Return where and how to save one entry, or None if there is nothing to do or to say about it.

        `right` says whether it may replace the file at its own path.
        """
        entry, place = self._files[path], self._root / self._names.fit(path)
        if isinstance(entry, Deleted):
            return self._plan_deletion(path, place, right)
        if path not in self._separated:
            is_of_tools = _OF_TOOLS.search(f"{path}/" if isinstance(entry, Folder) else path)
            is_missed = not is_of_tools and not has_content(place, entry)
            is_worth_naming = is_missed or not isinstance(entry, Folder)
            return SavedFile(path, place, "withheld", is_missed=is_missed) if is_worth_naming else None
        if isinstance(entry, Link) and not has_content(place, entry) and self._leads_astray(path, entry):
            return SavedFile(path, place, "withheld", is_missed=True, leads_astray=True)
        if isinstance(entry, Folder) and place.is_dir():
            self.existing_folders.add(place)
            return None
        if self._separated[path] != path:
            # A directory for results is updated as usual, if only the disk has changed the name.
            safe = self._separated[path]
            is_only_one = safe == self._names.fit(path) and not self._names.is_spelled_otherwise(safe)
            if is_only_one and not self._is_guarded and place.is_file() and right(place) == "yes":
                return SavedFile(path, place, "beside", is_folded=True)
            return SavedFile(path, self._find_free_place(path), "beside", is_folded=True)
        if not os.path.lexists(place):
            return SavedFile(path, place, "new")
        if has_content(place, self._files[path]):
            return SavedFile(path, place, "same")
        if self._rules.is_own(place):
            if place.is_symlink() or place.is_file():
                self.own_files[place] = hash_entry(entry)
            return SavedFile(path, place, "replaced")
        if self._names.is_spelled_otherwise(path):  # to the job that was another file, so even `out` keeps it
            return SavedFile(path, self._find_free_place(path), "beside", is_folded=True)
        # A large file is saved anyway, because a later run can skip a project's step only if its large files exist.
        if path in self._rules.equivalent and self._out is None and isinstance(entry, bytes):
            return SavedFile(path, place, "equivalent")
        is_relinked = isinstance(entry, Link) and place.is_symlink()
        given = "no" if (place.is_dir() and not is_relinked) or isinstance(entry, Folder) else right(place)
        # For a file, the plain program would change the target of the user's link, which a result must not do.
        is_replaceable = given == "yes" and (is_relinked or not is_link(place))
        is_replaced_here = is_replaceable and self._rules.may_replace_here(path, place)
        if is_replaced_here or (given != "no" and self._out is not None):
            self.users_files[place] = hash_entry(entry)
            if given == "unknown":
                self.doubted_files.add(place)
            return SavedFile(path, place, "replaced")
        return SavedFile(path, self._find_free_place(path), "beside", is_protected=given == "no")

    def _plan_deletion(self, path: str, place: Path, right: Callable[[Path], MayReplace]) -> SavedFile | None:
        """A file stays if the user has changed it since, or if the job had another file under its name."""
        if not (self._rules.is_sent(path) and os.path.lexists(place) and right(place) == "yes"):
            return None
        if place.is_dir() and not is_link(place) and os.listdir(place):
            return None
        self._deleted_bytes += place.lstat().st_size
        # The job had a copy in place of the link, so the plain program may have removed only the link.
        is_behind_link = any(is_link(self._root / parent) for parent in Path(path).parents[:-1])
        if is_behind_link or self._is_incomplete or self._deleted_bytes > UNDO_BYTES_MAX:
            return SavedFile(path, place, "undeleted")
        if is_link(place) or not place.is_dir():
            self.users_files[place] = b""
            self.doubted_files.add(place)
        return SavedFile(path, place, "deleted")

    def _find_free_place(self, path: str) -> Path:
        """Return a place other than `path` at which the file replaces nothing of the user's."""
        separated = self._separated[path]
        unnumbered = posixpath.join(posixpath.dirname(separated), self._names.fit(posixpath.basename(path)))
        names: Iterable[str] = filter(self._names.reserve, list_numbered(unnumbered))
        if separated != path:
            require_folders(self._root, Path(separated), self._rules.allow_link)
            names = chain([separated], names)
        places = (self._root / name for name in names)
        content = self._files[path]
        return next(
            one for one in places if not os.path.lexists(one) or self._rules.is_own(one) or has_content(one, content)
        )


def _list_files(place: Path) -> Iterable[Path]:
    """Return the files and links that can be read through `place`."""
    return (one for one in place.rglob("*") if is_link(one) or not one.is_dir()) if place.is_dir() else [place]


def require_folders(root: Path, inner: Path, allow_link: Callable[[Path], None] | None) -> None:
    """Raise a UserError if a parent directory of the path `inner` is a file, or a link that is not allowed."""
    for folder in (root / parent for parent in inner.parents[:-1]):
        if allow_link and is_link(folder) and folder.is_dir():
            allow_link(folder)
        elif is_link(folder) or (folder.exists() and not folder.is_dir()):
            raise build_out_error(printable(f"{folder} is a link or a file, and the result needs a directory there"))


def has_content(place: Path, entry: Entry) -> bool:
    if isinstance(entry, Link):
        return place.is_symlink() and os.readlink(place) == entry.target
    if isinstance(entry, Folder | Deleted):
        return place.is_dir()
    content = entry.content if isinstance(entry, WithMode) else entry
    if not place.is_file() or place.stat().st_size != measure_content(content):
        return False
    if not isinstance(content, LargeContent):
        return place.read_bytes() == content
    with place.open("rb") as file:
        return hashlib.file_digest(file, "sha256").digest() == content.file.sha256


def build_out_error(what: str) -> InvalidField:
    return InvalidField(what, field="out", fix="save the files elsewhere: quorate result --out DIR")
