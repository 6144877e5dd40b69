"""Writes the files of a result into a directory of the user.

Providers chose the paths, and the program may be a stranger's. Unless the caller allows it, nothing is therefore
written through a link. A file of the user that a result replaces or deletes is kept for `quorate undo`.
"""

from __future__ import annotations

import contextlib
import os
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from pathlib import Path

from quorate.client.results.large_files import (
    FileContent,
    LargeContent,
    NodeSource,
    ResultFiles,
    RunFolderSource,
    measure_content,
)
from quorate.client.results.partial_downloads import download_file, measure_partial
from quorate.client.results.save_plan import (
    MayReplace,
    OwnRules,
    SavedFile,
    SavePlanner,
    build_out_error,
    has_content,
    require_folders,
)
from quorate.client.results.tree_entries import Deleted, Entry, WithMode, describe_lost
from quorate.client.results.tree_writing import complete_tree, set_executable
from quorate.errors import DISK_FULL_CODES, DiskFull, InvalidField
from quorate.files.disk_names import is_odd_on_windows
from quorate.files.file_formatting import printable, some
from quorate.files.free_space import find_nearest_folder, measure_free_bytes
from quorate.files.job_paths import name_of
from quorate.files.operating_system import is_link
from quorate.files.replacement import open_replacement
from quorate.files.undo import keep_file, plan_backups
from quorate.model.runs.workspace import FILES_MAX, require_paths

__all__ = [
    "MayReplace",
    "OwnRules",
    "SavedFile",
    "describe_dangling",
    "describe_folded",
    "describe_unreplaced",
    "require_folders",
    "save_files",
]

FOLDERS_MAX = 2 * FILES_MAX
"""The most directories in a result. Each takes only two bytes of the result, but kilobytes of the disk."""
_FOR_STRANGERS = OwnRules()


def save_files(
    files: Mapping[str, Entry],
    out: Path | None = None,
    right: Callable[[str, Path], MayReplace] = lambda path, place: "yes",
    is_expected: Callable[[str], bool] = lambda path: False,
    *,
    rules: OwnRules = _FOR_STRANGERS,
    before: Callable[[list[SavedFile]], None] = lambda planned: None,
) -> list[SavedFile]:
    """Write each file atomically, by default readable only by the user. Raises a UserError.

    In `out`, a file replaces an older one if `right` allows it. Without `out`, files go to the current directory, and
    only replace those that the `rules` accept. A path above the working directory is used only if `is_expected`
    accepts it; otherwise the file goes into `outside/`. `before` is called with the plan before anything is written.
    """
    files = files.contents if isinstance(files, ResultFiles) else files
    require_paths(sorted(path for path in files if not isinstance(files[path], Deleted)), "result")
    _require_few_folders(files)
    try:
        paths = {_choose_path(path, files[path], out, is_expected): path for path in sorted(files)}
        if len(paths) < len(files):
            raise InvalidField(
                "two files of the result have the same name", field="result", fix="let the program rename one"
            )
        planner = SavePlanner({name: files[path] for name, path in paths.items()}, out, rules)
        named = planner.entries
        saved = planner.plan_all({name: partial(right, path) for name, path in paths.items()})
        unwritten = {
            file.place: _drop_mode(named[file.path]) for file in saved if _needs_writing(file, named[file.path])
        }
        stamps = {place: _stamp(place) for place in unwritten}
        contents = {place: one for place, one in unwritten.items() if isinstance(one, bytes | LargeContent)}
        downloaded_bytes = sum(measure_partial(content, place) for place, content in contents.items())
        _require_space([*contents.values()], out or Path(), downloaded_bytes)
        before(saved)
        backups = plan_backups(planner.users_files | planner.own_files, needed=planner.doubted_files)
        for place, content in contents.items():
            is_kept = rules.keeps_modes and place in planner.users_files and not is_link(place)
            old_mode = place.stat().st_mode & 0o777 if is_kept else None
            vacate = partial(_vacate, place, stamps[place], backups.get(place))
            _write(place, content, 0o600 if rules.is_private(place) else 0o666, vacate)
            if old_mode is not None:
                place.chmod(old_mode if rules.is_local else old_mode & 0o666)  # providers chose the content
        for file in saved:
            if isinstance(entry := named[file.path], WithMode) and file.how != "withheld":
                set_executable(file.place, entry.is_executable)
        for place in unwritten.keys() - contents.keys():
            _vacate(place, stamps[place], None)
        complete_tree(unwritten, backups, out or Path(), kept=planner.existing_folders)
    except OSError as error:
        what = f"{error.filename or out or '.'}: {error.strerror}"
        if error.errno in DISK_FULL_CODES:
            raise DiskFull(what, field="out", fix="free some space, then run quorate result") from None
        raise build_out_error(what) from None
    return [
        file if file.place in planner.own_files else file._replace(backup=backups.get(file.place)) for file in saved
    ]


def _drop_mode(entry: Entry) -> Entry:
    return entry.content if isinstance(entry, WithMode) else entry


def describe_unreplaced(saved: Sequence[SavedFile], again: str) -> InvalidField | None:
    """Return the error for results in whose place the next program would find an old file.

    `again` tells how to get the files that were withheld.
    """
    if lost := [file.path for file in saved if file.how == "lost"]:
        return describe_lost(lost)
    if withheld := [file for file in saved if file.how == "withheld" and file.is_missed]:
        cause = (
            "it links to other files of yours"
            if all(file.leads_astray for file in withheld)
            else "your tools might run it"
        )
        message = (
            f"the result has a new {some([file.path for file in withheld])}, which is not saved here because {cause}"
        )
        fix = f"{again} to save all files; read them there, and copy them over"
        return InvalidField(printable(message), field="out", fix=fix)
    if not (kept := [file for file in saved if file.how == "beside" and not (file.is_folded or file.is_copy)]):
        return describe_dangling(saved) or _describe_undeleted([file.path for file in saved if file.how == "undeleted"])
    if all(file.is_protected for file in kept):
        cause = "which has changed since the job began, or which the job did not have"
    else:
        cause = "which is a script or a link, or may not be the file that the job wrote to"
    paths = some([file.path for file in kept])
    message = f"the result is in {some([str(file.place) for file in kept])}, and did not replace {paths}, {cause}"
    return InvalidField(printable(message), field="out", fix="compare them, and give the right one that name")


def describe_dangling(saved: Sequence[SavedFile]) -> InvalidField | None:
    """Return the error for saved links to inputs of the job that cannot be found on this machine."""
    if not (links := [file for file in saved if file.absent_input]):
        return None
    places = some([str(file.place) for file in links])
    message = f"the result is saved, but {places} links to an input that is not there"
    fix = f"put that input at {some(sorted({file.absent_input for file in links}))}"
    return InvalidField(printable(message), field="out", fix=printable(fix))


def _describe_undeleted(paths: Sequence[str]) -> InvalidField | None:
    if not paths:
        return None
    cause = "it lies behind a link, is too large for quorate undo, or may have moved to a file that was not saved"
    message = f"the result is saved, but {some(paths)} was not deleted as in the job, because {cause}"
    return InvalidField(printable(message), field="out", fix="delete it yourself if you no longer need it")


def describe_folded(saved: Iterable[SavedFile]) -> str:
    """Return a phrase that names the files that the disk has forced to take other names, or "" if there are none."""
    renamed = [file for file in saved if file.is_folded]
    if not renamed:
        return ""
    pairs = some([f"{file.path} as {file.place}" for file in renamed])
    if any(is_odd_on_windows(name) for file in renamed for name in file.path.split("/") if name != ".."):
        return f"saved {pairs}, since this disk forbids some names, or confuses them with others"
    return f"saved {pairs}, since this disk confuses names that differ only in case or Unicode form"


def _choose_path(path: str, entry: Entry, out: Path | None, is_expected: Callable[[str], bool]) -> str:
    """Return a file's relative path for saving. The program is untrusted, so this is never in a system directory."""
    if (name := name_of(path)).partition("/")[0] not in (".", "..") or isinstance(entry, Deleted):
        return name
    above = Path(os.path.abspath("../" * name.split("/").count("..")))
    is_near = len(above.parts) > 2 and os.path.realpath(out or ".") == os.path.realpath(os.getcwd())
    return name if is_near and is_expected(path) else path.removeprefix(".")


def _needs_writing(file: SavedFile, entry: Entry) -> bool:
    return file.how in ("new", "replaced", "deleted") or (file.how == "beside" and not has_content(file.place, entry))


def _require_space(contents: list[FileContent], folder: Path, downloaded_bytes: int) -> None:
    """Raise DiskFull before any large file is transferred, if the disk has no room for all the files."""
    large = [content for content in contents if isinstance(content, LargeContent)]
    if not large:
        return
    device = find_nearest_folder(folder).stat().st_dev
    moved = [one for one in large if isinstance(one.source, RunFolderSource) and one.source.can_move(one.file, device)]
    needed_bytes = sum(map(measure_content, contents)) - sum(map(measure_content, moved)) - downloaded_bytes
    if needed_bytes > (free_bytes := measure_free_bytes(folder)):
        message = (
            f"the files need {needed_bytes / 1e6:,.0f} MB in {folder}, whose disk has {free_bytes / 1e6:,.0f} MB free"
        )
        raise DiskFull(message, field="out", fix="free some space or choose another disk: quorate result --out DIR")


def _require_few_folders(files: Iterable[str]) -> None:
    folders: set[str] = set()
    for path in files:
        folders.update(path[: slash.start()] for slash in re.finditer("/", path))
        if len(folders) > FOLDERS_MAX:
            fix = "let the program pack its files into an archive"
            raise InvalidField("the result has too many directories", field="result", limit=f"{FOLDERS_MAX:,}", fix=fix)


def _stamp(place: Path) -> tuple[int, int, int] | None:
    if not (place.is_symlink() or place.is_file()):
        return None
    status = place.lstat()
    return status.st_ino, status.st_size, status.st_mtime_ns


def _vacate(place: Path, stamp: tuple[int, int, int] | None, backup: Path | None) -> None:
    """Move the old file to its `backup`, if any. Raises InvalidField if the user has written it since the plan."""
    if _stamp(place) not in (stamp, None):
        message = f"{printable(str(place))} changed while the result was being saved, so the rest was not saved"
        raise InvalidField(message, field="out", fix="type quorate result --out NEW_DIRECTORY")
    if backup and os.path.lexists(place):
        keep_file(place, backup)


def _write(place: Path, content: FileContent, mode: int, vacate: Callable[[], None]) -> None:
    place.parent.mkdir(parents=True, exist_ok=True)
    if isinstance(content, LargeContent) and isinstance(content.source, NodeSource):
        download_file(content.source, content.file, place, vacate)
        return
    with open_replacement(place, mode=mode, sync=None) as file:
        if not isinstance(content, LargeContent):
            file.write(content)
        elif not _move(content, Path(file.name)):
            content.write_into(file)
        file.close()  # if the disk is full, this fails while the old file still has its name
        vacate()
    if isinstance(content, LargeContent) and isinstance(content.source, RunFolderSource):
        content.source.note_renamed(content.file, place)


def _move(content: LargeContent, temporary: Path) -> bool:
    """Try to move a large file over the empty file `temporary`, keeping the latter's mode and group."""
    status = temporary.stat()
    if not isinstance(content.source, RunFolderSource) or not content.source.move(content.file, temporary):
        return False
    with contextlib.suppress(PermissionError):  # the user may not be in the directory's group
        os.chown(temporary, -1, status.st_gid)
    temporary.chmod(status.st_mode & 0o777)
    return True
