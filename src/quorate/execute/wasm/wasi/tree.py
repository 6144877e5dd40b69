"""The file system of one run: a tree in memory, whose root is also the working directory.

Besides the job's files, the root has `tmp`, the read-only (`fixed`) `dev` and `usr`, and the file `resume`, in which a
guest saves its state. Listings omit these, so a program that walks its working directory finds only the user's files.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple, TypeVar

from quorate.errors import InvalidField
from quorate.execute.segment_dates import choose_dates, list_carried, list_with_folders
from quorate.execute.trees.input_trees import ArrangedInputs, arrange_inputs, find_tree
from quorate.execute.wasm.wasi.abi import CallRefused, Errno
from quorate.execute.wasm.wasi.file_content import HeldContent, Mount
from quorate.execute.wasm.wasi.inodes import FileInode, FolderInode, Inode, LinkInode, StreamInode
from quorate.execute.wasm.wasi.meter import ENTRY_BYTES, ENTRY_FUEL, NAME_FUEL, FuelMeter
from quorate.execute.wasm.wasi.streams import DEVICES, STREAM_RIGHTS
from quorate.model.runs.workspace import NAME_BYTES_MAX, PACKAGES, RESERVED_NAMES, RESUME_FILE, Workspace

SYSTEM_FOLDERS = tuple(name.encode() for name in RESERVED_NAMES)
STARTER_PATH = f"{PACKAGES}start.py"
LINKS_MAX = 32  # symbolic links followed in one path
AnyInode = TypeVar("AnyInode", bound=Inode)


class PathEnd(NamedTuple):
    """A resolved path: its directory, its last name, and the inode if it exists. The name is empty if the path ends in
    `.` or `..`. `wants_folder` means that the path ends with a slash."""

    folder: FolderInode
    name: bytes
    inode: Inode | None
    wants_folder: bool

    def existing(self) -> Inode:
        if self.inode is None:
            raise CallRefused(Errno.NOENT)
        if self.wants_folder and not isinstance(self.inode, FolderInode):
            raise CallRefused(Errno.NOTDIR)
        return self.inode


class FileTree:
    """A guest's directory tree. It is filled on first access, so a run that uses no files does not pay for it."""

    def __init__(self, meter: FuelMeter, workspace: Workspace, mounts: Sequence[Mount]) -> None:
        self._meter = meter
        self._workspace = workspace
        self._mounts = mounts
        self._dated: dict[str, Inode] = {}
        self._starter: Inode | None = None
        self._filled = False
        self.root = FolderInode()
        self.root.number = self.root.names = self._numbers = 1
        self.changed = False
        self.resume = FileInode()
        self.arranged: ArrangedInputs | None = None
        """The inputs of a job whose result is a tree, once the tree is filled."""

    def find(self, start: FolderInode, path: bytes, follow: bool) -> PathEnd:
        """Resolve `path`, which cannot escape from `start`. With `follow`, a final symlink is followed too."""
        self._fill()
        folder = start
        links = 0
        wants_folder = path.endswith(b"/")
        pending = self._split_path(path)
        while pending:
            name = pending.pop()
            if name == b".." and folder is start:
                raise CallRefused(Errno.NOTCAPABLE)
            if name in (b".", b".."):
                folder = folder if name == b"." else folder.parent
                continue
            inode = folder.entries.get(name)
            if isinstance(inode, LinkInode) and (pending or follow):
                links += 1
                if links > LINKS_MAX:
                    raise CallRefused(Errno.LOOP)
                wants_folder |= not pending and inode.target.endswith(b"/")
                pending += self._split_path(inode.target)
            elif not pending:
                return PathEnd(folder, name, inode, wants_folder)
            elif isinstance(inode, FolderInode):
                folder = inode
            else:
                raise CallRefused(Errno.NOENT if inode is None else Errno.NOTDIR)
        return PathEnd(folder, b"", folder, wants_folder)

    def listed(self, folder: FolderInode) -> list[tuple[bytes, Inode]]:
        """Return the entries of a directory, sorted by the bytes of their names."""
        self._fill()
        hidden = SYSTEM_FOLDERS if folder is self.root else ()
        return [(name, folder.entries[name]) for name in sorted(folder.entries) if name not in hidden]

    def show_notice(self) -> None:
        """Create `/dev/stopping`, which notifies the guest that it will be stopped. This costs no fuel."""
        self._fill()
        devices = self.root.entries[b"dev"]
        assert isinstance(devices, FolderInode)
        devices.entries.setdefault(b"stopping", devices.entries[b"null"])

    def forget(self) -> None:
        self.root.entries.clear()
        self._dated.clear()
        self._starter = None
        self.resume = FileInode()

    def add(self, end: PathEnd, inode: AnyInode) -> AnyInode:
        """Create the directory entry `end` for `inode`."""
        if end.inode is not None:
            raise CallRefused(Errno.EXIST)
        if end.wants_folder and not isinstance(inode, FolderInode):
            raise CallRefused(Errno.NOENT)
        _require_writable(end.folder)
        self.changed = True
        return self._enter(end.folder, end.name, inode, self._meter.civil_ns)

    def remove(self, end: PathEnd) -> None:
        inode = self._movable(end)
        if isinstance(inode, FolderInode):
            if inode.entries:
                raise CallRefused(Errno.NOTEMPTY)
            inode.parent = inode
        self._remove_entry(end.folder, end.name)
        # A script's starter removes itself just before the script begins. By then it has moved the files, and has
        # applied the user's dates even to paths that an earlier segment has replaced.
        if inode is self._starter:
            self._date_inputs()

    def move(self, old: PathEnd, new: PathEnd) -> None:
        inode = self._movable(old)
        if inode is new.inode:
            return
        _require_writable(new.folder)
        is_folder = isinstance(inode, FolderInode)
        if is_folder and self._is_inside(new.folder, inode):
            raise CallRefused(Errno.INVAL)
        if new.wants_folder and not is_folder:
            raise CallRefused(Errno.NOTDIR)
        if new.inode is not None:
            if is_folder != isinstance(new.inode, FolderInode):
                raise CallRefused(Errno.NOTDIR if is_folder else Errno.ISDIR)
            self.remove(new)
        self.add(new._replace(inode=None), inode)
        self._remove_entry(old.folder, old.name)

    def _split_path(self, path: bytes) -> list[bytes]:
        """Split a path into its components, in reverse order."""
        if not path:
            raise CallRefused(Errno.NOENT)
        if path.startswith(b"/"):
            raise CallRefused(Errno.NOTCAPABLE)
        names = path.split(b"/")
        self._meter.pay(NAME_FUEL * len(names))
        if max(map(len, names)) > NAME_BYTES_MAX:
            raise CallRefused(Errno.NAMETOOLONG)
        return [name for name in reversed(names) if name]

    def _movable(self, end: PathEnd) -> Inode:
        inode = end.existing()
        if not end.name:
            raise CallRefused(Errno.INVAL)
        if end.folder is self.root and end.name in SYSTEM_FOLDERS:
            raise CallRefused(Errno.ROFS)
        inode.require_changeable()
        return inode

    def _is_inside(self, folder: FolderInode, outer: Inode) -> bool:
        while folder is not outer and folder is not folder.parent:
            self._meter.pay(NAME_FUEL)
            folder = folder.parent
        return folder is outer

    def _enter(self, folder: FolderInode, name: bytes, inode: AnyInode, date_ns: int) -> AnyInode:
        self._meter.pay(ENTRY_FUEL)
        self._meter.hold(ENTRY_BYTES + len(name))
        if not inode.number:
            inode.number = self._numbers = self._numbers + 1
            if not inode.fixed:
                inode.accessed_ns = inode.modified_ns = date_ns
        if isinstance(inode, FolderInode):
            inode.parent = folder
        if not folder.fixed:
            folder.modified_ns = date_ns
        folder.entries[name] = inode
        inode.names += 1
        return inode

    def _remove_entry(self, folder: FolderInode, name: bytes) -> None:
        inode = folder.entries.pop(name)
        folder.modified_ns = self._meter.civil_ns
        folder.removals += 1
        if folder.removals > len(folder.entries):
            # A dict keeps the memory of removed keys, for which the guest no longer pays, so rebuild it.
            folder.entries, folder.removals = dict(folder.entries.items()), 0
        self._meter.hold(-ENTRY_BYTES - len(name))
        inode.names -= 1
        inode.free_if_unused(self._meter)

    def _fill(self) -> None:
        if self._filled:
            return
        self._filled = True
        saved = next((file for file in self._workspace.files if file.path == RESUME_FILE), None)
        self.resume = FileInode(HeldContent(saved.content) if saved else None)
        for name in SYSTEM_FOLDERS:
            self._place(name, self.resume if name == b"resume" else FolderInode(), fixed=name in (b"dev", b"usr"))
        for name, stream in DEVICES.items():
            self._place(b"dev/" + name, StreamInode(stream, STREAM_RIGHTS[stream]), fixed=True)
        for mount in self._mounts:
            for path, content in mount(self._meter):
                self._place(path.lstrip("/").encode(), FileInode(content), fixed=True)
        self._place_inputs()
        if list_carried(self._workspace):
            paths = [file.path for file in self._workspace.files]
            paths += [file.path for data in self._workspace.data for file in data.visible_files]
            self._dated = {path: inode for path in list_with_folders(paths) if (inode := self._look_up(path))}
            self._starter = self._look_up(STARTER_PATH)
            self._date_inputs()

    def _place_inputs(self) -> None:
        workspace = self._workspace
        files, folders = workspace.files, tuple[str, ...]()
        symlinks = workspace.segment.symlinks if workspace.segment else ()
        if given := find_tree(workspace):
            large_paths = (file.path for data in workspace.data for file in data.files)
            self.arranged = arrange_inputs(given, files, large_paths)
            files, folders, symlinks = self.arranged.files, self.arranged.tree.folders, self.arranged.tree.symlinks
        for file in files:
            if file.path != RESUME_FILE:
                self._place(file.path.encode(), FileInode(HeldContent(file.content)), fixed=False)
        for path in folders:
            if self._look_up(path) is None:
                self._place(path.encode(), FolderInode(), fixed=False)
        for link in symlinks:
            linked = LinkInode(link.target.encode())
            self._place(link.path.encode(), linked, fixed=False)
            linked.hold(self._meter, linked.size)

    def _look_up(self, path: str) -> Inode | None:
        """Return the inode at an input's path. Unlike `find`, this costs no fuel."""
        inode: Inode | None = self.root
        for name in path.encode().split(b"/"):
            inode = inode.entries.get(name) if isinstance(inode, FolderInode) else None
        return inode

    def _date_inputs(self) -> None:
        usual_ns = {path: inode.modified_ns for path, inode in self._dated.items()}
        dates_ns = choose_dates(list_carried(self._workspace), usual_ns, self._meter.started_ns)
        for path, inode in self._dated.items():
            inode.accessed_ns = inode.modified_ns = dates_ns[path]

    def _place(self, path: bytes, inode: Inode, fixed: bool) -> None:
        folder, date_ns = self.root, self._meter.started_ns
        last, *above = self._split_path(path)
        for name in reversed(above):
            inner = folder.entries.get(name)
            if inner is None:
                inner = FolderInode()
                inner.fixed = folder.fixed
                self._enter(folder, name, inner, date_ns)
            if not isinstance(inner, FolderInode):
                raise _duplicate_path_error()
            folder = inner
        if last in folder.entries:
            raise _duplicate_path_error()
        inode.fixed = fixed
        self._enter(folder, last, inode, date_ns)


def _require_writable(folder: FolderInode) -> None:
    if not folder.names:
        raise CallRefused(Errno.NOENT)
    folder.require_changeable()


def _duplicate_path_error() -> InvalidField:
    # The message omits the path, because that is the job's secret and this error leaves the worker.
    return InvalidField("two files of the run have the same path", field="files", fix="rename one of the files")
