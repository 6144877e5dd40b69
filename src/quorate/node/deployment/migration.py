"""Migrates the home of an earlier release to the current format (`TODAY`), and keeps a copy of the original.

The file `format` is written last. Until then, a retry infers the progress from the directories that exist. `FIRST` is
the format of release 0.1.0, whose home is converted in the directory `CARRIED`.
"""

from __future__ import annotations

import contextlib
import errno
import fcntl
import os
import re
import shutil
import stat
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple

from quorate.errors import DiskFull, NetworkRunning, PolicyRefused
from quorate.files.operating_system import FOLDER_MODE, sync_folder
from quorate.files.private import world_error
from quorate.home.home_format import CARRIED, FIRST, TODAY, Format, format_of, require_usable, write_format
from quorate.home.paths import FORMAT_FILE, stop_command
from quorate.model.units import MIB

STEPS: dict[int, Callable[[Path], None]] = {
    2: lambda home: None,  # no change: release 0.2.0 must be able to use this home until the network's upgrade
}
"""The step that converts each format into the next. A step must be safe to repeat after the process was killed."""
COPY = "copy-of-"
"""The prefix of the copy's directory name, which ends with the release."""
SPARE_BYTES = 64 * MIB  # free disk space that is required on top of the copy
CarryOver = Callable[[Path, Path], None]

_UNFINISHED = ".migrating"  # a directory under construction, or about to be deleted
_NOT_COPIED = re.compile(rf"{_UNFINISHED}|{COPY}.*|backups|artefacts|warm|.*/store\.db\.lock")
_NEVER_CHANGED = re.compile(r"[^/]+/(blobs/[0-9a-f]{2}|data/[0-9a-f]{64})/[0-9a-f]+")
"""Blobs and chunks of data sets. They are immutable, so the copy uses hard links, which need no disk space."""
_FIRST_RELEASE_FILES = re.compile(
    r"network\.cbor|authority\.(pem|key)|localnet\.json|node|sequencer|(client|provider)(-[0-9]+)?"
)


class Migrated(NamedTuple):
    home: Path
    was: Format
    copy: Path

    def __str__(self) -> str:
        releases = f"from release {self.was.release} to {TODAY.release}"
        return f"migrated {self.home} {releases}; a copy of the original is in {self.copy}"


def migrate(home: Path, carry_over: CarryOver | None = None) -> Migrated | None:
    """Migrate `home`, or return None if it has the current format. The caller must hold the home's lock, with the
    deployment stopped. Only a 0.1.0 home needs `carry_over`, which fills an empty directory from the old home."""
    was = format_of(home)
    if was.number == TODAY.number:
        shutil.rmtree(home / CARRIED, ignore_errors=True)  # left empty if the last step was killed
        return None
    copy = home / f"{COPY}{was.release}"
    try:
        if was == FIRST and carry_over:
            _replace_first(home, copy, carry_over)
        else:
            with _lock_stores(home):
                if not copy.exists():  # an earlier attempt's copy is kept, as a step may have changed the home
                    _keep_copy(home, copy)
                convert(home)
    except OSError as error:
        raise world_error(error, home, "migrating") from None
    return Migrated(home, was, copy)


def convert(home: Path) -> None:
    """Convert `home` to the current format in place, without keeping a copy, as needed for an unpacked backup."""
    require_usable(home)
    for number in range(format_of(home).number, TODAY.number):
        STEPS[number](home)
    write_format(home)


def remove_copies(home: Path) -> None:
    for folder in (*home.glob(f"{COPY}[0-9]*.*.*"), home / _UNFINISHED, home / CARRIED):
        shutil.rmtree(folder, ignore_errors=True)


@contextlib.contextmanager
def _lock_stores(home: Path) -> Iterator[None]:
    """Lock all stores, or raise NetworkRunning. Unlike process records, this detects other containers' processes."""
    with contextlib.ExitStack() as held:
        for path in (*home.glob("*/store.db.lock"), *home.glob("agents/*/store.db.lock")):
            try:
                fcntl.lockf(held.enter_context(path.open("rb")), fcntl.LOCK_SH | fcntl.LOCK_NB)
            except (BlockingIOError, PermissionError):
                message, fix = (
                    f"a process is still using {path.parent}",
                    f"run {stop_command(home)} where the process was started",
                )
                raise NetworkRunning(message, field="QUORATE_HOME", fix=fix) from None
        yield


@contextlib.contextmanager
def _build_directory(home: Path, target: Path) -> Iterator[Path]:
    """Yield an empty directory. When the block succeeds, sync the directory to disk and rename it to `target`."""
    folder = home / _UNFINISHED
    shutil.rmtree(folder, ignore_errors=True)
    _require_room(home)
    folder.mkdir(FOLDER_MODE)
    try:
        yield folder
        _sync_disk(folder)
        folder.rename(target)
    finally:
        shutil.rmtree(folder, ignore_errors=True)
    sync_folder(home)


def _sync_disk(folder: Path) -> None:
    """Flush the disk of `folder` with syncfs(2). That is far cheaper than an fsync per file. Unlike sync(2), it reports
    errors and leaves other disks alone."""
    import ctypes

    if not (syncfs := getattr(ctypes.CDLL(None, use_errno=True), "syncfs", None)):
        return os.sync()
    descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
    try:
        if syncfs(descriptor):
            raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    finally:
        os.close(descriptor)


def _entries(home: Path, inside: str = "") -> Iterator[tuple[str, os.DirEntry[str]]]:
    """Yield the relative path and entry of everything to copy, each directory before its files. Only symlinks to a
    process's directory are followed, because that directory may be on another disk."""
    with os.scandir(home / inside) as found:
        for entry in found:
            if not _NOT_COPIED.fullmatch(name := inside + entry.name):
                yield name, entry
                if _is_folder(name, entry):
                    yield from _entries(home, f"{name}/")


def _is_folder(name: str, entry: os.DirEntry[str]) -> bool:
    return entry.is_dir(follow_symlinks="/" not in name and os.path.exists(f"{entry.path}/identity.key"))


def _require_room(home: Path) -> None:
    disk = os.statvfs(home)
    needed = SPARE_BYTES
    device, can_link = home.stat().st_dev, format_of(home) != FIRST
    for name, entry in _entries(home):
        found = entry.stat(follow_symlinks=False)
        if not (can_link and found.st_dev == device and _NEVER_CHANGED.fullmatch(name)):
            needed += -(-found.st_size // disk.f_frsize) * disk.f_frsize
    if (free := disk.f_bavail * disk.f_frsize) < needed:
        message = f"{home} has {free // MIB} MiB free, too little for the copy that a migration keeps"
        fix = "free some disk space, then run the same command again"
        raise DiskFull(message, field="QUORATE_HOME", limit=f"at least {-(-needed // MIB)} MiB", fix=fix)


def _keep_copy(home: Path, copy: Path) -> None:
    with _build_directory(home, copy) as folder:
        for name, entry in _entries(home):
            target = f"{folder}/{name}"
            if _is_folder(name, entry):
                os.mkdir(target, FOLDER_MODE)
            elif entry.is_symlink():
                os.symlink(os.readlink(entry), target)
            elif entry.is_file() and not (_NEVER_CHANGED.fullmatch(name) and _try_link(entry.path, target)):
                _copy_file(entry, target)


def _try_link(source: str, target: str) -> bool:
    try:
        os.link(source, target)
    except OSError as error:
        if error.errno in (errno.EXDEV, errno.EPERM, errno.ENOTSUP, errno.EMLINK):
            return False
        raise
    return True


def _copy_file(entry: os.DirEntry[str], target: str) -> None:
    """Copy a file with its mode and times. `shutil.copy2` would make three times as many system calls."""
    found = entry.stat()
    with open(entry, "rb", buffering=0) as source, open(target, "xb") as out:
        os.fchmod(out.fileno(), stat.S_IMODE(found.st_mode))
        shutil.copyfileobj(source, out)
    os.utime(target, ns=(found.st_atime_ns, found.st_mtime_ns))


def _replace_first(home: Path, copy: Path, carry_over: CarryOver) -> None:
    """Replace the files of a 0.1.0 home with converted ones, and move the old ones to `copy`. The home itself is never
    renamed, because it carries the lock and may be a mount point."""
    carried, old = home / CARRIED, home / CARRIED / "old"
    if old.exists() and not any(old.iterdir()):  # nothing has moved, so release 0.1.0 may have run again since
        shutil.rmtree(home / _UNFINISHED, ignore_errors=True)
        carried.rename(home / _UNFINISHED)
    if not carried.exists():
        if copy.exists():
            raise PolicyRefused(
                f"{copy} already exists where the migration would keep its copy",
                field="QUORATE_HOME",
                fix="move it out of the home directory",
            )
        with _lock_stores(home), _build_directory(home, carried) as folder:
            for name in ("old", "new"):
                (folder / name).mkdir(FOLDER_MODE)
            carry_over(home, folder / "new")
            (folder / "new" / FORMAT_FILE).unlink(missing_ok=True)
    new = carried / "new"
    if old.exists():
        _move(
            [one for one in home.iterdir() if _FIRST_RELEASE_FILES.fullmatch(one.name) or (new / one.name).exists()],
            old,
        )
        _move([old], home, copy.name)
    _move(list(new.glob("*")), home)
    write_format(home)
    shutil.rmtree(carried)


def _move(paths: list[Path], folder: Path, name: str = "") -> None:
    for path in paths:
        path.rename(folder / (name or path.name))
        sync_folder(folder)
        sync_folder(path.parent)
