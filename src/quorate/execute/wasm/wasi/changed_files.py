"""Finds the files that come back from a run: those in the working folder that are new or have other bytes.

A result carries only paths and bytes. So it says nothing of removed files, empty folders, dates or symbolic links.
"""

from __future__ import annotations

from collections.abc import Iterator

from quorate.execute.engine import Task
from quorate.execute.wasm.wasi.inodes import FileInode, FolderInode, Inode, LinkInode
from quorate.execute.wasm.wasi.meter import GuestStopped
from quorate.execute.wasm.wasi.tree import FileTree
from quorate.model.runs.trap import RunStatus
from quorate.model.runs.workspace import FILES_MAX, PATH_BYTES_MAX, RunFile, path_fault


def changed_files(tree: FileTree, task: Task, printed_bytes: int) -> tuple[tuple[RunFile, ...], str]:
    """The files, sorted by path, and a remark on what stays behind. Raises GuestStopped if a result cannot carry
    them."""
    sent = {file.path: file.content for file in task.workspace.files}
    found: dict[str, FileInode] = {}
    link = ""
    for path, inode in _leaves(tree):
        if isinstance(inode, LinkInode):
            link = link or path
        elif isinstance(inode, FileInode) and not inode.fixed and not _has(inode, sent.get(path)):
            _require_carried(path, len(found))
            found[path] = inode
    # Sizes come before bytes, because a file with many names would be copied for each.
    size = printed_bytes + sum(len(path.encode()) + file.size for path, file in found.items())
    if size > task.limits.output_bytes:
        largest = max(found, key=lambda path: found[path].size)
        raise GuestStopped(
            RunStatus.OUTPUT_LIMIT,
            f"output and new files have {size:,} bytes, and may have {task.limits.output_bytes:,}; "
            f"the largest file is {_shown(largest)}; files under /tmp do not count",
        )
    remark = link and f"symbolic links such as {_shown(link)} do not come back; write a copy instead"
    return tuple(RunFile(path=path, content=found[path].read(0, found[path].size)) for path in sorted(found)), remark


def _leaves(tree: FileTree) -> Iterator[tuple[str, Inode]]:
    """Everything but folders. A path that is too long is cut, and is still too long."""
    ahead = [("", name, inode) for name, inode in tree.listed(tree.root)]
    while ahead:
        above, name, inode = ahead.pop()
        path = above + name.decode()
        if isinstance(inode, FolderInode):
            above = path + "/" if len(above) <= PATH_BYTES_MAX else above
            ahead += [(above, *entry) for entry in tree.listed(inode)]
        else:
            yield path, inode


def _has(file: FileInode, content: bytes | None) -> bool:
    return content is not None and file.size == len(content) and file.read(0, file.size) == content


def _require_carried(path: str, count: int) -> None:
    if fault := path_fault(path):
        raise GuestStopped(RunStatus.FILE_LIMIT, f"the new file {_shown(path)} {fault}; give it a shorter path")
    if count == FILES_MAX:
        reason = f"the program left more than {FILES_MAX:,} new files; join them in an archive, or put them under /tmp"
        raise GuestStopped(RunStatus.FILE_LIMIT, reason)


def _shown(path: str) -> str:
    """`repr` would depend on the Unicode tables of the provider's Python."""
    return ascii(path[:80])
