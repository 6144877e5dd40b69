"""Collects the files that a jail has created or changed, after all of its processes have ended."""

from __future__ import annotations

import filecmp
import os
import stat
from collections.abc import Collection, Iterator, Mapping, Sequence
from itertools import chain
from pathlib import Path
from typing import NamedTuple, TypeAlias

from quorate.execute.sandbox import scratch
from quorate.execute.sandbox.command import LARGE_INPUT_DATE_S, JailCommand
from quorate.execute.sandbox.durations import record_durations
from quorate.execute.sandbox.result_scan import store_large_files
from quorate.execute.trees.result_trees import EntriesLeft, ResultTree, describe_result_tree, list_left_out
from quorate.execute.trees.segment_symlinks import select_symlinks
from quorate.files.job_paths import OUTSIDE, name_kept, name_of
from quorate.guest.starter import RECORD
from quorate.model.runs.large_files import INLINE_TOTAL_BYTES_MAX, LARGE_RESULTS_FILE, select_large_paths
from quorate.model.runs.segments import list_folders_above
from quorate.model.runs.vote_patterns import VotePatterns
from quorate.model.runs.workspace import FILES_MAX, RunFile, Symlinks, files_bytes, path_problem

_SET_BY_SHIM_NS = 2**32 * 10**9
"""File times after this one were set by a program: the shim shifts those by twice as much (SHIFT_S in its
`shim.h`)."""
_Entries: TypeAlias = Mapping[str, os.DirEntry[str]]


class FilesLeft(NamedTuple):
    """The new and changed files, and the paths of the entries that a result cannot contain. For a segment of a
    chain, `missing` has the paths of the inputs that no longer exist, and `symlinks` the links that pass on. The
    record among `files` has the `tree` too."""

    files: tuple[RunFile, ...]
    left_out: list[str]
    missing: tuple[str, ...] = ()
    symlinks: Symlinks = ()
    tree: ResultTree = ResultTree()


def collect_files(
    command: JailCommand,
    printed_bytes: int,
    result_folder: int | None = None,
    *,
    is_stopped: bool = False,
    strays: Sequence[str] = (),
) -> FilesLeft | None:
    """Return the files that the run created or changed, or None if they are too many or too large.

    `printed_bytes` of standard output count towards the limit. Large files go to the directory descriptor
    `result_folder`. Raises WorldError if the disk is full, or ReserveReached. The result also names the entries that
    were left out, such as pipes. `is_stopped` says that the run was killed at a limit. `strays` are the results that a
    container has written outside its working directory.
    """
    work = _find_stopped_folder(command) if is_stopped else scratch.place(command.folder)
    if work.is_symlink() or not work.is_dir():  # a link would lead this process to the provider's own files
        return FilesLeft(files=(), left_out=["."], missing=tuple(sorted(_list_segment_inputs(command))))
    entries = dict(_list_entries(command, work))
    sources, left_out = _find_results(command, entries)
    missing = {path for path in _list_segment_inputs(command) - sources.keys() if not _is_present(command, work, path)}
    if command.inputs_layer:  # an unchanged large file of an earlier segment is only in the overlay's lower layer
        unchanged = set(command.carried or ()) - missing - sources.keys()
        sources |= {path: scratch.BASE / command.inputs_layer / command.locate(path) for path in unchanged}
    symlinks = () if is_stopped else _find_symlinks(command, entries, sources, missing)
    passing = {link.path for link in symlinks}
    left_out = [path for path in left_out if path not in passing]
    tree = ResultTree()
    if command.tree and is_stopped:
        tree = ResultTree(is_unfinished=True)
    elif command.tree:
        tree, left_out = _describe_tree(command, entries, sources, left_out, strays)
    sizes = {path: source.lstat().st_size for path, source in sources.items()}
    # What a stopped run has measured so far differs between providers.
    durations = record_durations() if command.records_durations and not is_stopped else b""
    if own_record := tree.encode_entry() + durations:
        sizes[RECORD] = sizes.get(RECORD, 0) + len(own_record)
    total_bytes = printed_bytes + sum(len(path.encode()) + size for path, size in sizes.items())
    if total_bytes > command.limits.output_bytes or len(sizes) > FILES_MAX or tree.is_too_large:
        return None
    room_bytes = INLINE_TOTAL_BYTES_MAX - printed_bytes
    large = select_large_paths(sizes, room_bytes)
    contents = {path: sources[path].read_bytes() for path in sources.keys() - large}
    if own_record:
        contents[RECORD] = own_record + contents.get(RECORD, b"")
    files = [RunFile(path, content) for path, content in contents.items()]
    if large:
        if result_folder is None or (own_record and RECORD in large):
            return None
        files.append(store_large_files({path: sources[path] for path in large}, result_folder, command.reserve_bytes))
    if files_bytes(files) > room_bytes:
        return None
    return FilesLeft(tuple(sorted(files, key=lambda file: file.path)), left_out, tuple(sorted(missing)), symlinks, tree)


def _describe_tree(
    command: JailCommand, entries: _Entries, sources: Mapping[str, Path], left_out: Sequence[str], strays: Sequence[str]
) -> tuple[ResultTree, list[str]]:
    """Return the tree of the result, and those of the entries `left_out` that it cannot contain either."""
    assert command.tree is not None
    work = scratch.place(command.folder)
    targets = {path: os.readlink(entries[path]) for path in left_out if entries[path].is_symlink()}
    others = [path for path in left_out if path not in targets]
    folders = [path for path, entry in entries.items() if _is_empty_folder(path, entry)]
    if scratch.list_folder_layers(command):  # the overlay also copies a directory in which a file was made and removed
        folders = [path for path in folders if not os.listdir(scratch.MERGED / command.locate(path))]
    inputs = {*_list_inputs(command), *(link.path for link in command.tree.symlinks)}
    present = {path for path, entry in entries.items() if entry.is_symlink() or entry.is_file(follow_symlinks=False)}
    missing = {path for path in inputs - present if not _is_present(command, work, path)}
    missing.update({*command.tree.folders} - entries.keys() - {*chain.from_iterable(map(list_folders_above, entries))})
    modes = {path: _is_executable(source.lstat()) for path, source in sources.items()}
    left = EntriesLeft(modes, targets, folders, missing, (*others, *strays))
    folder = command.moved_folder or command.image_folder or command.folder
    tree = describe_result_tree(command.tree, inputs, left, command.vote_on, folder)
    return tree, sorted([*others, *list_left_out(command.tree, left, tree)])


def _is_executable(status: os.stat_result) -> bool:
    return bool(status.st_mode & stat.S_IXUSR)


def _is_empty_folder(path: str, entry: os.DirEntry[str]) -> bool:
    """`_list_entries` yields no other directory with a valid path."""
    return entry.is_dir(follow_symlinks=False) and not path_problem(path)


def _find_symlinks(command: JailCommand, entries: _Entries, written: Collection[str], missing: set[str]) -> Symlinks:
    """Return the links that a segment passes on. A large input of a script is a link too, but counts as a file."""
    if command.symlinks is None:
        return ()
    large = find_inputs(command)
    targets = {path: os.readlink(entry) for path, entry in entries.items() if entry.is_symlink()}
    own = {path: target for path, target in targets.items() if target not in large}
    # An input that no pattern matches returns in the next segment, and its removal must not influence the vote.
    patterns = VotePatterns(command.vote_on)
    removed = {path for path in missing if not command.vote_on or patterns.list_matching(name_of(path))}
    inputs = _list_segment_inputs(command).difference(removed, command.carried or ())
    roots = (command.moved_folder, command.image_folder, command.folder)
    return select_symlinks(own, written, inputs, command.vote_on, roots)


def _find_stopped_folder(command: JailCommand) -> Path:
    """Return where the files of a killed run are. A script's starter had no chance to move them back."""
    moved = scratch.TREE.resolve() / command.moved_folder.lstrip("/")
    # The job chose this path. A link or `..` in it would lead this process to the provider's own files.
    is_usable = command.moved_folder.strip("/") and os.path.realpath(moved) == str(moved) and os.path.isdir(moved)
    return moved if is_usable else scratch.place(command.folder)


def match_left_out(left_out: Sequence[str], vote_on: tuple[str, ...]) -> tuple[list[str], tuple[str, ...]]:
    """Return the left-out entries that a pattern matches or names as a directory, and those patterns."""
    patterns = VotePatterns(vote_on)
    names = []
    incomplete: set[str] = set()
    for name in map(name_of, left_out if vote_on else ()):
        if found := [*patterns.list_matching(name), *(one for one in vote_on if one.startswith(f"{name}/"))]:
            names.append(name)
            incomplete.update(found)
    return sorted(names), tuple(sorted(incomplete))


def find_inputs(command: JailCommand) -> dict[str, Path]:
    """Map the path of each large input file inside the sandbox to the path at which this process can read it."""
    return {
        target: Path(command.local_sources.get(target) or scratch.BASE / mount.source / target[len(mount.target) + 1 :])
        for mount in command.mounts
        if mount.target == command.inputs_target
        for target in command.links.values()
        if target.startswith(f"{mount.target}/")
    }


def _find_results(command: JailCommand, entries: _Entries) -> tuple[dict[str, Path], list[str]]:
    """Find the files that a sandboxed command created or changed among the `entries` of its working directory.

    Returns the file with the content of each, by relative path, and the entries that a result cannot contain,
    such as links and pipes.
    """
    before: dict[str, bytes | Path] = {file.path: file.content for file in command.files}
    inputs = find_inputs(command) if command.limits.allows_large else {}
    before |= {target.removeprefix(f"{command.inputs_target}/"): source for target, source in inputs.items()}
    if command.inputs_layer:  # the overlay copies a file that is opened for writing, even if nothing is written
        before |= {path: Path(entry) for path, entry in _list_entries(command, scratch.BASE / command.inputs_layer)}
    for path in command.carried or ():
        before.pop(path, None)
    sources = {}
    left_out = []
    executables = command.list_executables()
    for path, entry in entries.items():
        if _is_empty_folder(path, entry):
            continue
        status = entry.stat(follow_symlinks=False)
        moved = inputs.get(os.readlink(entry)) if entry.is_symlink() else None  # a renamed large input
        if entry.is_symlink() and f"{command.folder}/{path}" in command.links and moved in (None, before.get(path)):
            continue
        if stat.S_ISCHR(status.st_mode):  # an overlay's whiteout, which marks a removed file
            continue
        if not (moved or stat.S_ISREG(status.st_mode)) or not _can_return(command, path):
            left_out.append(path)
        elif moved or _is_written(command, path, status) or _differs(Path(entry), status, before.get(path)):
            sources[path] = moved or Path(entry)
        elif command.tree and isinstance(before[path], bytes) and _is_executable(status) != (path in executables):
            sources[path] = Path(entry)
    return sources, left_out


def _list_segment_inputs(command: JailCommand) -> set[str]:
    """Return the paths of all inputs in the working directory, or none unless the command is a segment of a chain."""
    return set() if command.carried is None else _list_inputs(command)


def _list_inputs(command: JailCommand) -> set[str]:
    prefix = f"{command.folder}/"
    paths = {file.path for file in command.files}
    paths |= {link.removeprefix(prefix) for link in command.links if link.startswith(prefix)}
    if command.inputs_layer:
        paths |= {path for path, _ in _list_entries(command, scratch.BASE / command.inputs_layer)}
    return paths


def _is_present(command: JailCommand, work: Path, path: str) -> bool:
    """Return whether the program would still find its input at `path`. No link is followed."""
    top = scratch.MERGED if command.inputs_layer else work
    path = command.locate(path)
    if any(os.path.islink(top / parent) for parent in reversed(Path(path).parents[:-1])):
        return False
    if os.path.islink(top / path):
        return os.readlink(top / path) == command.links.get(f"{command.folder}/{path}")
    return os.path.isfile(top / path)


def _can_return(command: JailCommand, path: str) -> bool:
    """Return whether an output may have this `path`. It must not collide with Quorate's list of the large outputs."""
    shorter, longer = sorted((f"{path}/", f"{LARGE_RESULTS_FILE}/"), key=len)
    return not path_problem(path) and not (command.limits.allows_large and longer.startswith(shorter))


def _differs(path: Path, status: os.stat_result, given: bytes | Path | None) -> bool:
    """Return whether the file at `path`, whose stat is `status`, is new or was changed by the run.

    `given` is the original input: its content, the path of a large input, or None if there was no such file.
    """
    if isinstance(given, Path):  # a large input that was opened for writing
        return not filecmp.cmp(path, given, shallow=False)
    return given is None or status.st_size != len(given) or path.read_bytes() != given


def _is_written(command: JailCommand, path: str, status: os.stat_result) -> bool:
    """Return whether a file counts as an output because the program rewrote it, even with the same content.

    This applies only with `command.returns_rewritten`. A file was written if its modification time is neither the
    initial time of inputs, nor in the far future, where the determinism shim stores times that a program sets itself.
    """
    if command.inputs_layer and status.st_mtime_ns == LARGE_INPUT_DATE_S * 10**9:
        return False  # The overlay has copied a large input, but nothing was written to it.
    initial_s = command.dates_s.get(path, command.started_ms // 1000)
    is_set_by_kernel = status.st_mtime_ns != initial_s * 10**9 and status.st_mtime_ns < _SET_BY_SHIM_NS
    return command.returns_rewritten and is_set_by_kernel


def _list_entries(command: JailCommand, top: Path, prefix: str = "") -> Iterator[tuple[str, os.DirEntry[str]]]:
    """Yield the path in the job and the entry of everything below `top / prefix`, without following links.

    A directory with a valid path is yielded only if it is empty, and the result is a tree.
    """
    for entry in list(os.scandir(top / prefix)):
        name = prefix + entry.name
        path = name_kept(name, command.kept_folders)
        if command.kept_folders and f"{name}/" == OUTSIDE:  # the kept files need this name, so it gets an invalid one
            yield f"./{name}", entry
        elif entry.is_dir(follow_symlinks=False) and not path_problem(path):
            inner = _list_entries(command, top, name + "/")
            if first := next(inner, (path, entry) if command.tree else None):
                yield first
                yield from inner
        else:
            yield path, entry
