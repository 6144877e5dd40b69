"""Finds the files that a run returns: those in the working directory that are new or whose content has changed.

If the inputs are a tree, the record also gets the empty directories, the symbolic links and the removed inputs. A
segment of a chain also returns the unchanged files of earlier segments and the links to them, and names the inputs
that it has removed.
"""

from __future__ import annotations

import ast
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from quorate.execute.engine import Task
from quorate.execute.trees.input_trees import list_with_parents
from quorate.execute.trees.result_trees import (
    EntriesLeft,
    ResultTree,
    describe_result_tree,
    list_executables,
    list_left_out,
)
from quorate.execute.trees.segment_symlinks import select_symlinks
from quorate.execute.wasm.wasi.inodes import FileInode, FolderInode, Inode, LinkInode
from quorate.execute.wasm.wasi.meter import GuestStopped
from quorate.execute.wasm.wasi.tree import STARTER_PATH, FileTree
from quorate.guest.starter import RECORD
from quorate.model.runs.trap import RunStatus
from quorate.model.runs.workspace import FILES_MAX, PATH_BYTES_MAX, RunFile, Symlink, files_bytes, path_problem


class ChangedFiles(NamedTuple):
    """The files of a result, the links that a segment passes on, and a log line about the other links."""

    files: tuple[RunFile, ...]
    symlinks: tuple[Symlink, ...]
    remark: str


def changed_files(tree: FileTree, task: Task, printed_bytes: int, top: FolderInode | None = None) -> ChangedFiles:
    """Return the files that are new or changed, sorted by path. Read-only (`fixed`) files never count.

    `top` is the working directory, if that is not the root. Raises GuestStopped above a limit."""
    carried = set(task.workspace.segment.carried if task.workspace.segment else ())
    sent = {file.path: file.content for file in task.workspace.files if file.path not in carried}
    found: dict[str, FileInode] = {}
    targets: dict[str, str] = {}
    inputs = []
    for path, inode in _leaves(tree, top):
        if isinstance(inode, LinkInode):
            targets[path] = inode.target.decode(errors="surrogateescape")
        elif isinstance(inode, FileInode) and not inode.fixed and not _has_content(inode, sent.get(path)):
            _require_returnable(path, len(found))
            found[path] = inode
        else:
            inputs.append(path)
    # Check the sizes before reading, because a file with many hard links would be copied once for each.
    size = printed_bytes + sum(len(path.encode()) + file.size for path, file in found.items())
    if size > task.limits.output_bytes:
        largest = max(found, key=lambda path: found[path].size)
        raise GuestStopped(
            RunStatus.OUTPUT_LIMIT,
            f"output and new files have {size:,} bytes, and may have {task.limits.output_bytes:,}; "
            f"the largest file is {_quote(largest)}; files under /tmp do not count",
        )
    segment = task.workspace.segment
    symlinks = select_symlinks(targets, found, inputs) if segment and segment.keeps_symlinks else ()
    for passing in symlinks:
        del targets[passing.path]
    files = tuple(RunFile(path=path, content=found[path].read(0, found[path].size)) for path in sorted(found))
    return ChangedFiles(files, symlinks, _remark_on_links(targets))


def add_result_tree(tree: FileTree, task: Task, changed: ChangedFiles, printed_bytes: int) -> ChangedFiles:
    """Return the result of a finished run, with its tree if the job has one. Raises GuestStopped above a limit."""
    if tree.arranged is None:
        return changed
    files, given = tree.arranged
    entries = dict(_leaves(tree, with_empty=True))
    links = {path: inode for path, inode in entries.items() if isinstance(inode, LinkInode)}
    inputs = {*(file.path for file in files), *(link.path for link in given.symlinks)}
    executables = list_executables(given, next((file.content for file in changed.files if file.path == RECORD), b""))
    left = EntriesLeft(
        modes={file.path: file.path in executables for file in changed.files},
        targets={path: inode.target.decode(errors="surrogateescape") for path, inode in links.items()},
        folders=[path for path, inode in entries.items() if isinstance(inode, FolderInode)],
        missing=inputs.union(given.folders).difference(*map(list_with_parents, entries)),
    )
    described = describe_result_tree(given, inputs, left)
    with_tree = add_to_record(changed.files, described)
    size = printed_bytes + files_bytes(with_tree)
    if described.is_too_large or len(with_tree) > FILES_MAX or size > task.limits.output_bytes:
        raise GuestStopped(RunStatus.OUTPUT_LIMIT, "the result's files, links and directories exceed its limits")
    return ChangedFiles(with_tree, (), _remark_on_links(list_left_out(given, left, described)))


def add_to_record(files: tuple[RunFile, ...], described: ResultTree) -> tuple[RunFile, ...]:
    if not (entry := described.encode_entry()):
        return files
    contents = {file.path: file.content for file in files}
    contents[RECORD] = entry + contents.get(RECORD, b"")
    return tuple(RunFile(path, contents[path]) for path in sorted(contents))


def _remark_on_links(paths: Iterable[str]) -> str:
    link = next(iter(paths), "")
    return link and f"symbolic links such as {_quote(link)} do not come back; write a copy instead"


def list_missing_inputs(tree: FileTree, task: Task) -> tuple[str, ...]:
    """Return the paths of the inputs that are no longer files. Raises GuestStopped if a read-only file has got a new
    path, where the next segment would not find it."""
    read_only = {file.path for data in task.workspace.data for file in data.visible_files}
    missing = read_only.union(file.path for file in task.workspace.files)
    for path, inode in _leaves(tree):
        if not isinstance(inode, FileInode):
            continue
        if inode.fixed and path not in read_only:
            reason = f"a segment cannot move a file of a data set, as it did to {_quote(path)}; leave it in its place"
            raise GuestStopped(RunStatus.FILE_LIMIT, reason)
        missing.discard(path)
    return tuple(sorted(missing))


def find_moved_folder(tree: FileTree, task: Task) -> FolderInode | None:
    """Return the directory to which a script's starter has moved the job's files, or None.

    The starter moves them back when the script ends, but not if the fuel runs out. Its last line has its settings.
    """
    starter = next((file.content for file in task.workspace.files if file.path == STARTER_PATH), b"")
    try:
        settings = ast.literal_eval(starter.rpartition(b"\n")[2].partition(b".start")[2].decode())
        names = [name.encode() for name in settings["folder"].split("/") if name]
    except (AttributeError, LookupError, MemoryError, RecursionError, SyntaxError, TypeError, ValueError):
        return None
    inode: Inode | None = tree.root
    for name in names:
        inode = inode.entries.get(name) if isinstance(inode, FolderInode) else None
    return inode if isinstance(inode, FolderInode) else None


def _leaves(tree: FileTree, top: FolderInode | None = None, *, with_empty: bool = False) -> Iterator[tuple[str, Inode]]:
    """Yield all entries except directories, or those too if they are empty. An overlong path is shortened, but stays
    over the limit."""
    pending = [("", name, inode) for name, inode in tree.listed(tree.root if top is None else top)]
    while pending:
        above, name, inode = pending.pop()
        path = above + name.decode()
        if isinstance(inode, FolderInode) and (inode.entries or not with_empty):
            above = path + "/" if len(above) <= PATH_BYTES_MAX else above
            pending += [(above, *entry) for entry in tree.listed(inode)]
        else:
            yield path, inode


def _has_content(file: FileInode, content: bytes | None) -> bool:
    return content is not None and file.size == len(content) and file.read(0, file.size) == content


def _require_returnable(path: str, count: int) -> None:
    if problem := path_problem(path):
        raise GuestStopped(RunStatus.FILE_LIMIT, f"the new file {_quote(path)} {problem}; give it a shorter path")
    if count == FILES_MAX:
        reason = f"the program left more than {FILES_MAX:,} new files; join them in an archive, or put them under /tmp"
        raise GuestStopped(RunStatus.FILE_LIMIT, reason)


def _quote(path: str) -> str:
    """Quote a path for a message. `repr` would depend on the Unicode tables of the provider's Python."""
    return ascii(path[:80])
