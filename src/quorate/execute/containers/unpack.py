"""Writes the root file system of an image into an empty directory."""

from __future__ import annotations

import os
import re
import shutil
import tarfile
from pathlib import Path

from quorate.errors import DiskFull
from quorate.execute.containers.archive import FIELD, PIECE_BYTES, SavedImage, entries, wrap_archive_errors
from quorate.execute.containers.layers import DATE_S_MAX, PRELOAD, LayerFile, RootTree
from quorate.execute.sandbox.command import GUEST_ID
from quorate.execute.sandbox.messages import ImageUnpacked

ACCOUNTS = {"passwd": f"quorate:x:{GUEST_ID}:{GUEST_ID}::/tmp:/bin/sh\n", "group": f"quorate:x:{GUEST_ID}:\n"}
HOSTS = b"127.0.0.1\tlocalhost\n::1\tlocalhost ip6-localhost ip6-loopback\n127.0.1.1\tjob\n"
"""Images have no such lines, because Docker supplies them. `job` is the host name of every sandbox."""
_HAS_ACCOUNT = re.compile(rb"(?m)^[^:#\n]+:[^:\n]*:%d:" % GUEST_ID)


def unpack(
    image: SavedImage, folder: Path, room_bytes: int, *, is_pinned: bool = False, version: int = 1
) -> ImageUnpacked:
    """Write an image's root file system. Write nothing if the image is refused or needs more than `room_bytes`.

    `is_pinned` prepares it for the determinism shim. `version` is that of the job's entry. From version 2 on, every
    root is prepared for the shim, and has a user and /var/tmp. Version 3 keeps the image's /tmp and all dates, and adds
    its volumes and the network files that Docker supplies.
    """
    is_revised = version >= 2
    tree = RootTree(image, version)
    size = tree.disk_bytes
    takes_preload = tree.takes_preload()
    if size > room_bytes:
        raise DiskFull(
            f"the container image needs {size:,} bytes when unpacked, which is more than this machine has room for",
            field=FIELD,
            limit=f"{room_bytes:,} bytes are left",
            fix="free some disk space",
        )
    scratch = tree.make_folder("var/tmp") if is_revised else ""
    etc = tree.make_folder("etc") if is_revised else ""
    for volume in image.volumes if version >= 3 else ():
        tree.make_folder(volume)  # the whole root is writable, so a volume needs no mount
    files: dict[tuple[int, int], list[Path]] = {}
    for path, entry in tree.walk():
        if isinstance(entry, LayerFile):
            files.setdefault((entry.layer, entry.place), []).append(folder / path)
        elif isinstance(entry, str):
            os.symlink(entry, folder / path)
        else:
            (folder / path).mkdir()
    for number, layer in image.order_layers():
        for place, (header, tar) in enumerate(entries(layer)):
            if (number, place) in files:
                _write(header, tar, *files[number, place])
    if scratch and (any((folder / scratch).iterdir()) or not scratch.isprintable()):
        scratch = ""  # a scratch mount would hide the image's files there
    for name, line in ACCOUNTS.items() if etc else ():
        _add_account(folder / etc / name, line)
    if takes_preload and (is_pinned or is_revised):  # a read-only root needs an existing file as mount point
        (folder / PRELOAD).parent.mkdir(exist_ok=True)
        (folder / PRELOAD).touch()
        os.utime(folder / PRELOAD, (0, 0))
    if version >= 3:
        if etc:
            _write_network_files(folder / etc)
        _set_dates(tree, folder)
    return ImageUnpacked(size, tree.folder, scratch and f"/{scratch}", takes_preload)


def _write_network_files(etc: Path) -> None:
    """Write the files with which a program finds its own host. A symbolic link is replaced, and never followed."""
    hosts = etc / "hosts"
    is_kept = not hosts.is_symlink() and hosts.is_file() and hosts.stat().st_size <= PIECE_BYTES
    contents = {"hosts": HOSTS + (hosts.read_bytes() if is_kept else b""), "hostname": b"job\n", "resolv.conf": b""}
    for name, content in contents.items():
        path = etc / name
        if path.is_symlink() or not path.is_dir():
            path.unlink(missing_ok=True)
            path.write_bytes(content)
            os.utime(path, (0, 0))


def _set_dates(tree: RootTree, folder: Path) -> None:
    """Date the directories and links. This comes last, because each new entry changes the date of its directory. One
    that no layer lists gets the date 0, so that all providers have the same."""
    for path, entry in [("", {}), *tree.walk()]:
        if not isinstance(entry, LayerFile):
            date_s = tree.dates_s.get(path, 0)
            os.utime(folder / path, (date_s, date_s), follow_symlinks=False)


def _add_account(path: Path, line: str) -> None:
    """Add the guest to a passwd or group file that lacks its id. A symbolic link is left alone, and never followed."""
    if path.is_symlink() or path.is_dir() or (path.exists() and path.stat().st_size > PIECE_BYTES):
        return
    known = path.read_bytes() if path.exists() else b""
    if not _HAS_ACCOUNT.search(known):
        path.unlink(missing_ok=True)  # it may be a hard link
        path.write_bytes((known.rstrip(b"\n") + b"\n" + line.encode()).lstrip(b"\n"))
        os.utime(path, (0, 0))


@wrap_archive_errors()
def _write(header: tarfile.TarInfo, tar: tarfile.TarFile, path: Path, *links: Path) -> None:
    content = tar.extractfile(header)
    assert content is not None
    with path.open("xb") as file:
        shutil.copyfileobj(content, file, PIECE_BYTES)
    path.chmod(0o755 if header.mode & 0o111 else 0o644)  # never setuid
    date_s = min(max(int(header.mtime), 0), DATE_S_MAX)  # caches in the image, such as Python's, depend on it
    os.utime(path, (date_s, date_s))
    for link in links:
        link.hardlink_to(path)
