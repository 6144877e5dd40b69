"""Mounts the local user's large input files into a jail, and detects if one of them changes."""

from __future__ import annotations

import contextlib
import os
import shutil
import socket
import stat
import subprocess
from collections.abc import Sequence
from pathlib import Path

from quorate.errors import InvalidField, WorldError
from quorate.execute.child_process import PYTHON
from quorate.execute.sandbox import local_mounts
from quorate.execute.worker_jail import NOBODY
from quorate.files.private import world_error
from quorate.model.runs.large_files import LocalFile

MOUNTS_MAX = 4096
"""A jail repeats each mount several times and compares all pairs, so this is far below the kernel's 100,000."""


def require_unchanged(files: Sequence[LocalFile]) -> None:
    """Raise InvalidField if a file is unreadable, or has changed since the job was drafted."""
    for file in files:
        try:
            found = os.stat(file.source)
            os.close(os.open(file.source, os.O_RDONLY | os.O_NONBLOCK))
        except OSError as error:
            message = f"{file.source} cannot be read ({error.strerror})"
            raise InvalidField(message, field="files", fix="restore it and run the job again") from None
        if not stat.S_ISREG(found.st_mode) or (found.st_size, found.st_mtime_ns) != (file.size_bytes, file.modified_ns):
            fix = "run the job again when nothing else writes to that file"
            raise InvalidField(f"{file.source} was changed after the job had begun", field="files", fix=fix)


def is_readable_in_place(file: LocalFile) -> bool:
    """Return whether a jail that uses a tracer, not namespaces, can read the file. Root has no special rights there."""
    if os.geteuid():
        return True
    rights = [(Path(file.source), stat.S_IROTH), *((folder, stat.S_IXOTH) for folder in Path(file.source).parents)]
    with contextlib.suppress(OSError):
        return all(not (found := os.stat(path)).st_uid or found.st_mode & right for path, right in rights)
    return True  # `require_unchanged` reports it


def mount_files(folder: Path, files: Sequence[LocalFile]) -> tuple[int, list[LocalFile]]:
    """Return the descriptor of a detached mount of `folder` with the files mounted in it, and the unmountable files.

    `folder` must contain a mount point for each file. Raise a WorldError on failure.
    """
    by_size = sorted(files, key=lambda file: -file.size_bytes)
    wanted = by_size[:MOUNTS_MAX]
    words = (str(folder), *(word for file in wanted for word in (file.source, file.path)))
    command = (*PYTHON, "-S", local_mounts.__file__, str(os.geteuid() or NOBODY))
    ours, theirs = socket.socketpair()
    with theirs:
        process = subprocess.Popen(command, stdin=theirs.fileno(), stderr=subprocess.PIPE, env={})
    with process, ours:
        ours.sendall(b"".join(os.fsencode(word) + b"\0" for word in words))
        ours.shutdown(socket.SHUT_WR)
        trees = socket.recv_fds(ours, 1, 1)[1]
        with ours.makefile("rb") as response:
            mounted = response.read()
        cause = process.communicate()[1].decode(errors="replace").strip().rpartition("\n")[2]
    if not trees:
        raise WorldError(f"the large input files cannot be mounted ({cause})", fix="allow user namespaces")
    refused = [file for file, is_mounted in zip(wanted, mounted, strict=True) if not is_mounted]
    return trees[0], refused + by_size[MOUNTS_MAX:]


def mount_private_copies(
    folder: Path, files: Sequence[LocalFile], unmounted: Sequence[LocalFile], private_folder: Path
) -> int:
    """Return the mount of `mount_files`, using a readable copy in `private_folder` for each `unmounted` file."""
    copies = {file: private_folder / f"input-{number}" for number, file in enumerate(unmounted)}
    try:
        for file, copy in copies.items():
            shutil.copyfile(file.source, copy)
            copy.chmod(0o444)
    except OSError as error:
        raise world_error(error, private_folder, "writing") from None
    tree, refused = mount_files(folder, [file._replace(source=str(copies.get(file, file.source))) for file in files])
    if refused:
        os.close(tree)
        message = f"the large input {refused[0].path} cannot be mounted, not even from {private_folder}"
        raise WorldError(message, fix="keep QUORATE_HOME on a local disk")
    return tree
