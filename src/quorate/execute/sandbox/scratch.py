"""The directories in which a jail can write. They are in memory, in the namespace of the process that supervises it.

BASE shows the directory from which the mounts come, TREE has the writable files, and SHARED is /dev/shm. MERGED is the
overlay that is a container's working directory, and SPARE its work directory. A container with a writable root has a
second overlay at ROOT, and keeps all directories of both in TREE. `disk_tree` may put TREE on a disk. The tracer has no
namespaces or overlays, so with `is_traced` the first three are in a temporary directory.
"""

from __future__ import annotations

import os
from pathlib import Path

from quorate.execute.sandbox import disk_tree, local_mounts, namespaces
from quorate.execute.sandbox.command import NO_HANDLES, JailCommand, JailHandles
from quorate.model.runs.workspace import FILES_MAX
from quorate.model.units import KIB

TOP = Path("/tmp")
BASE, TREE, SHARED, MERGED, SPARE = FOLDERS = tuple(TOP / name for name in ("base", "tree", "shm", "merged", "spare"))
RESULTS = SPARE
"""The mount of the directory for large results, if TREE is stored in it. Only a read-only image needs SPARE."""
ROOT = TOP / "root"
PROGRESS = TOP / "progress"
OBSERVATIONS = TOP / "observations"
IMAGE_SCRATCH = "/scratch"
"""The path in the writable tree that backs `JailCommand.scratch_folder`."""
ROOT_CHANGES, ROOT_SPARE, FOLDER_SPARE = "/root-changes", "/root-spare", "/folder-spare"
"""The paths in the writable tree of the upper directory of ROOT, and of the work directories of ROOT and MERGED."""
OVERLAY_OPTIONS = ("xino=on", "volatile")
"""Inode numbers must not change during a run. Without `volatile`, the end of a run would flush the whole disk."""
ENTRIES_MAX = 4 * FILES_MAX
ENTRY_BYTES = KIB
"""The approximate kernel memory of an empty file."""


is_traced = False


def move_to(top: Path) -> None:
    """Use the ordinary directory `top`, for a supervisor without namespaces. It must contain an empty `TREE`."""
    global TOP, BASE, TREE, SHARED, PROGRESS, OBSERVATIONS, is_traced
    TOP, is_traced = top, True
    BASE, TREE, SHARED, PROGRESS, OBSERVATIONS = (
        top / one.name for one in (BASE, TREE, SHARED, PROGRESS, OBSERVATIONS)
    )


def place(path: str) -> Path:
    """Translate a writable path inside the sandbox to the path at which its supervisor process sees the same file."""
    return TREE / path.lstrip("/")


def fill(
    command: JailCommand, size_bytes: int, handles: JailHandles = NO_HANDLES, entries_max: int = ENTRIES_MAX
) -> None:
    """Create the jail's directories in `size_bytes` of memory, with the command's files, links and mounts.

    Raises OSError with ENOSPC if the files do not fit. `handles` has the file descriptors of the large inputs, and of a
    directory on disk that can replace the memory.
    """
    if is_traced:
        SHARED.mkdir()
        BASE.symlink_to(Path.cwd())
        _write_files(command)
        return
    disk = handles.disk
    if disk is None and command.disk_folder:
        disk = disk_tree.detach_folder(command.disk_folder)  # first, because it may be below TOP
    namespaces.mount_memory(TOP, size_bytes, entries_max)
    for folder in FOLDERS:
        folder.mkdir()
    if disk is not None:
        disk_tree.mount_tree(disk, RESULTS, TREE, holds_overlays=command.has_writable_root)
    namespaces.mount_working_folder(BASE)
    _write_files(command)
    own = {mount.source for mount in command.mounts if mount.target == command.inputs_target}
    if handles.inputs is not None:
        local_mounts.attach_tree(handles.inputs, bytes(BASE / min(own)))
    _mount_overlays(command, own if handles.inputs is not None else set())


def _write_files(command: JailCommand) -> None:
    for folder in (place("/tmp"), place(command.folder)):
        folder.mkdir()
    if command.scratch_folder:
        place(IMAGE_SCRATCH).mkdir()
    os.mkfifo(PROGRESS)
    executables = command.list_executables()
    for file in command.files:
        path = place(command.folder) / command.locate(file.path)
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(file.content)
        path.chmod(0o755 if file.path in executables else 0o644)
        os.utime(path, (command.started_ms // 1000, command.started_ms // 1000))
    for name in command.tree.folders if command.tree else ():
        (place(command.folder) / name).mkdir(parents=True, exist_ok=True)
    for link, target in command.links.items():
        place(link).parent.mkdir(parents=True, exist_ok=True)
        place(link).symlink_to(target)
    # The job chose these targets, so none may be followed here. No path of the job is at or below a link. Making
    # all directories first keeps that true on a disk that ignores case.
    given = command.tree.symlinks if command.tree else command.symlinks or ()
    symlinks = {place(command.folder) / command.locate(link.path): link for link in given}
    for path in symlinks:
        path.parent.mkdir(parents=True, exist_ok=True)
    for path, symlink in symlinks.items():
        path.symlink_to(symlink.target)
        os.utime(path, (command.started_ms // 1000, command.started_ms // 1000), follow_symlinks=False)
    for name, date_s in command.dates_s.items():
        os.utime(place(command.folder) / command.locate(name), (date_s, date_s))


def _mount_overlays(command: JailCommand, unshared: set[str]) -> None:
    """Put overlays on the directories that sandboxes share, so that jobs cannot see each other's file locks.

    `unshared` has the mount sources that only this sandbox uses, which need none. This adds no entry to TOP, where it
    would count towards the limits of the job.
    """
    empty = os.open(MERGED, os.O_PATH | os.O_DIRECTORY)
    shared = {mount.source for mount in command.mounts if not mount.is_writable}
    if command.has_writable_root:
        _mount_writable_overlays(command)
    else:
        shared.add(command.image)
        if command.image_folder:  # first: the kernel stacks at most two overlays, and the host may use one
            namespaces.mount_overlay(MERGED, list_folder_layers(command), place(command.folder), SPARE)
    writable = [BASE / mount.source for mount in command.mounts if mount.is_writable]
    for source in sorted(filter(None, shared - unshared)):
        # Skip a source that contains a writable mount. It is not shared, and an overlay would make it read-only.
        if not any(folder.is_relative_to(BASE / source) for folder in writable):
            namespaces.cover_with_overlay(BASE / source, empty)
    os.close(empty)


def _mount_writable_overlays(command: JailCommand) -> None:
    for folder in (ROOT, place(ROOT_CHANGES), place(ROOT_SPARE), place(FOLDER_SPARE)):
        folder.mkdir()
    namespaces.mount_overlay(ROOT, [BASE / command.image], place(ROOT_CHANGES), place(ROOT_SPARE), *OVERLAY_OPTIONS)
    if layers := list_folder_layers(command):
        namespaces.mount_overlay(MERGED, layers, place(command.folder), place(FOLDER_SPARE), *OVERLAY_OPTIONS)


def list_folder_layers(command: JailCommand) -> list[Path]:
    """Return the directories whose files appear in a container's working directory, the uppermost first."""
    layers = [BASE / command.inputs_layer] if command.inputs_layer else []
    if command.image_folder:
        layers.append(BASE / command.image / command.image_folder.lstrip("/"))
    return layers


def is_on_disk() -> bool:
    """Return whether the writable tree is backed by a disk instead of memory."""
    return is_traced or os.stat(TREE).st_dev != os.stat(TOP).st_dev


def has_all_entries() -> bool:
    """Return whether the jail has used up all inodes of its in-memory file system."""
    return not is_traced and not os.statvfs(TOP).f_ffree


def used_bytes() -> int:
    """Return the bytes of memory that the sandbox's files take, including an estimate for their inodes."""
    status = os.statvfs(TOP)
    return (status.f_blocks - status.f_bfree) * status.f_frsize + (status.f_files - status.f_ffree) * ENTRY_BYTES
