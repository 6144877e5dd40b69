"""Merges the layers of an image into an in-memory file tree, and refuses images that are unsafe to unpack.

Links are resolved in this tree only, never on disk, so the finished tree can be written without following a link.
Source: `layer.md` of the OCI image specification 1.1.
"""

from __future__ import annotations

import contextlib
import tarfile
from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple, TypeAlias

from quorate.errors import InvalidField
from quorate.execute.containers import archive
from quorate.execute.containers.archive import FIELD, SavedImage
from quorate.model.runs.workspace import NAME_BYTES_MAX, PATH_BYTES_MAX

WORK = "work"
MOUNTED = ("dev", "proc", "tmp", WORK)
"""The directories over which each run gets a fresh mount. From version 3 of the entry on, /tmp is not one of them."""
WHITEOUT, OPAQUE = ".wh.", ".wh..wh..opq"
LINKS_MAX = 40  # the most symbolic links that are followed in one path
DEPTH_MAX = 64
DEV_CHANGES_MAX = 1000
"""Limits the changes examined below /dev. Each whiteout (deletion) is compared with each file, which is quadratic."""
BLOCK_BYTES = 4096  # the disk space counted for each entry, besides its content
DATE_S_MAX = 2**32
PRELOAD = "etc/ld.so.preload"
IS_SPECIAL = "is a device, a pipe or a sparse file"


class LayerFile(NamedTuple):
    """A file, identified by its layer and its index (`place`) in that layer. Hard links share one instance."""

    layer: int
    place: int
    size: int
    mode: int


ImageFolder: TypeAlias = "dict[str, ImageEntry]"
ImageEntry: TypeAlias = "ImageFolder | LayerFile | str"
"""A directory, a file, or a string that is the target of a symbolic link."""


class _HardLink(NamedTuple):
    target: str


class _Change(NamedTuple):
    """A path in a layer and its new entry. None is a whiteout: a marker that deletes a path of the lower layers."""

    path: str
    entry: ImageEntry | _HardLink | None
    date_s: int = 0


class _DevChange(NamedTuple):
    """A non-empty file or a whiteout below /dev. Instances sort in the order in which they apply."""

    layer: int
    is_file: bool
    path: str


class RootTree:
    """The root file system of an image, for a version of the job's entry. Raises a UserError that names the first entry
    that is refused. The tree of version 3 also tells what the older versions would make of the image."""

    def __init__(self, image: SavedImage, version: int = 1) -> None:
        self._version = version
        self._root: ImageFolder = {}
        self._special: list[LayerFile] = []  # devices, pipes and sparse files, which a later layer may remove
        self.dates_s: dict[str, int] = {}
        """The modification times of directories and symbolic links, by path."""
        self.entry_count = 0
        self.layer_bytes = 0
        in_dev: list[_DevChange] = []
        with archive.wrap_archive_errors():
            archive.refuse_bomb(image)
            changes = {number: self._read_layer(number, layer, in_dev) for number, layer in image.order_layers()}
        for number in sorted(changes):
            self._apply_layer(changes.pop(number))
        self.hidden_files = sorted({*self._list_covered_files(), *_list_dev_files(in_dev)})
        """The paths of the image's files below /dev, /proc and /tmp, which are covered before version 3."""
        self.needs_version_3 = image.needs_version_3 or bool(self._special)
        temporary = self._root.get("tmp", {})
        work = self._root.get(WORK) or {}
        self._root.update({name: {} for name in MOUNTED})
        _require_short(image.working_dir.split("/"))
        start = self._resolve(image.working_dir.split("/"))
        if work and not (start == [WORK] and isinstance(work, dict)):
            fix = f"move it elsewhere, or end the Dockerfile with WORKDIR /{WORK}"
            raise _path_error(f"/{WORK}", "is not empty, and the job's files would cover it", fix)
        self._root[WORK] = work
        is_own = work or (start and start[0] not in MOUNTED and isinstance(self._lookup(start), dict))
        self.folder = "/" + "/".join(start) if is_own and "".join(start).isprintable() else ""
        """The image's WorkingDir with links resolved. Empty if that is the root, missing, or covered by a mount."""
        self.disk_bytes = self.older_disk_bytes = self._measure()
        """`older_disk_bytes` is the size of the root in versions 1 and 2."""
        if version >= 3:
            self._restore_tmp(temporary, start)
            self._refuse_special_files()
            self.disk_bytes = self._measure() + BLOCK_BYTES * sum(len(path.split("/")) for path in image.volumes)
        archive.require_unpacked_bytes(self.disk_bytes)

    def _measure(self) -> int:
        found = [entry for _, entry in self.walk()]
        files = {entry for entry in found if isinstance(entry, LayerFile)}
        return BLOCK_BYTES * len(found) + sum(file.size for file in files)

    def _restore_tmp(self, temporary: ImageEntry, start: list[str]) -> None:
        """Put the image's /tmp back, unless it leads to no directory of the image. `start` is the WorkingDir."""
        self._root["tmp"] = temporary
        if not self.make_folder("tmp"):
            self._root["tmp"] = {}
        # A command does not start in /tmp itself, because all of its temporary files would be returned as results.
        found = self._lookup(start) if start[:1] == ["tmp"] and start[1:] else None
        if found and isinstance(found, dict) and "".join(start).isprintable():
            self.folder = "/" + "/".join(start)

    def _refuse_special_files(self) -> None:
        special = set(self._special)
        for path, entry in self.walk() if special else ():
            if isinstance(entry, LayerFile) and entry in special:
                raise _path_error(path, IS_SPECIAL)

    @classmethod
    def restore(cls, attributes: dict[str, Any]) -> RootTree:
        """Rebuild a tree from its `vars`, after JSON has turned each of its files into a list."""
        tree = cls.__new__(cls)
        vars(tree).update(attributes)
        for folder in (tree._root, *(entry for _, entry in tree.walk() if isinstance(entry, dict))):
            folder.update({name: LayerFile(*entry) for name, entry in folder.items() if isinstance(entry, list)})
        return tree

    def walk(self, top: ImageFolder | None = None) -> Iterator[tuple[str, ImageEntry]]:
        """Yield each entry below `top` or the root with its relative path, directories before their contents."""
        waiting = [("", self._root if top is None else top)]
        while waiting:
            prefix, folder = waiting.pop()
            for name, entry in folder.items():
                yield prefix + name, entry
                if isinstance(entry, dict):
                    waiting.append((f"{prefix}{name}/", entry))

    def has(self, path: str) -> bool:
        return self._lookup(self._resolve(path.split("/"))) is not None

    def file(self, path: str) -> LayerFile | None:
        found = self._lookup(self._resolve(path.split("/")))
        return found if isinstance(found, LayerFile) else None

    def list_folder(self, path: str) -> list[str]:
        """Return the names in a directory, or none if `path` is no directory."""
        found = self._lookup(self._resolve(path.split("/")))
        return list(found) if isinstance(found, dict) else []

    def can_execute(self, path: str) -> bool:
        found = self.file(path)
        return found is not None and bool(found.mode & 0o111)

    def takes_preload(self) -> bool:
        """Return whether PRELOAD, the file that loads the determinism shim, can be added without following a link."""
        return isinstance(self._root.get("etc", {}), dict) and self._lookup(PRELOAD.split("/")) is None

    def make_folder(self, path: str) -> str:
        """Ensure that a directory exists and return its resolved path, or "" if a file or a mount is in the way."""
        try:
            _require_short(path.split("/"))
            names = self._resolve(path.split("/"))
            is_kept = names[:1] == ["tmp"] and self._version >= 3
            if not names or (names[0] in MOUNTED and not is_kept):
                return ""
            if self._version >= 3:  # the image chooses the path of a volume
                _require_short(names)
            self._make_dirs(names)
        except InvalidField:
            return ""
        return "/".join(names)

    def _list_covered_files(self) -> list[str]:
        paths: list[str] = []
        for name in set(MOUNTED) - {WORK}:
            with contextlib.suppress(InvalidField):  # a loop of links leads to no file
                top = self._lookup(self._resolve([name]))
                below = self.walk(top) if isinstance(top, dict) else ()
                paths += [f"/{name}/{path}" for path, entry in below if not isinstance(entry, dict)]
        return paths

    def _read_layer(self, number: int, layer: archive.ImageLayer, in_dev: list[_DevChange]) -> list[_Change]:
        """Return a layer's changes outside /dev. Below /dev, append files and whiteouts to `in_dev`; skip devices."""
        changes: list[_Change] = []
        check = archive.LayerCheck(layer, self.layer_bytes)
        for place, entry in enumerate(check.list_entries(number + 1)):
            self._count_entry()
            names = _split_path(entry.name)
            is_whiteout = bool(names) and names[-1].startswith(WHITEOUT)
            if names[:1] == ["dev"] and (is_whiteout or (entry.isreg() and entry.size)):
                in_dev.append(_DevChange(number, not is_whiteout, "/" + "/".join(names)))
            if is_whiteout:
                changes.append(_Change("/".join(names), None))
            elif names and names[0] != "dev":
                parsed = self._parse_entry(entry, LayerFile(number, place, entry.size, entry.mode))
                changes.append(_Change("/".join(names), parsed, read_date_s(entry)))
        self.layer_bytes = check.position
        return changes

    def _parse_entry(self, entry: tarfile.TarInfo, file: LayerFile) -> ImageEntry | _HardLink:
        if entry.isdir():
            return {}
        if entry.issym():
            _require_short(entry.linkname.split("/"))
            return entry.linkname
        if entry.islnk():
            return _HardLink("/".join(_split_path(entry.linkname)))
        if not entry.isreg() or entry.issparse():
            if self._version < 3:
                raise _path_error(entry.name, IS_SPECIAL)
            self._special.append(file)
        return file

    def _apply_layer(self, changes: list[_Change]) -> None:
        """Apply a layer's changes. Whiteouts come first, because they delete only entries of lower layers."""
        for path, entry, date_s in sorted(changes, key=lambda change: change.entry is not None):
            names = path.split("/")
            if entry is None:
                self._hide(names)
                continue
            above = self._resolve(names[:-1])
            _require_short([*above, names[-1]])
            folder = self._make_dirs(above)
            if isinstance(entry, dict | str):
                self.dates_s["/".join([*above, names[-1]])] = date_s
            if isinstance(entry, _HardLink):
                folder[names[-1]] = self._find_target(path, entry)
            elif not (isinstance(entry, dict) and isinstance(folder.get(names[-1]), dict)):
                folder[names[-1]] = entry

    def _count_entry(self) -> None:
        self.entry_count += 1
        archive.require_entries(self.entry_count)

    def _hide(self, names: list[str]) -> None:
        # Do not follow links here: the layer may be about to replace a link with a directory.
        folder = self._lookup(names[:-1])
        if isinstance(folder, dict) and names[-1] == OPAQUE:
            folder.clear()
        elif isinstance(folder, dict):
            folder.pop(names[-1].removeprefix(WHITEOUT), None)

    def _find_target(self, path: str, link: _HardLink) -> ImageEntry:
        names = _split_path(link.target)
        target = self._lookup([*self._resolve(names[:-1]), *names[-1:]])
        if target is None or isinstance(target, dict):
            raise _path_error(path, "is a hard link to a file that is not in the image")
        return target

    def _lookup(self, names: Sequence[str]) -> ImageEntry | None:
        found: ImageEntry | None = self._root
        for name in names:
            found = found.get(name) if isinstance(found, dict) else None
        return found

    def _make_dirs(self, names: Sequence[str]) -> ImageFolder:
        folder = self._root
        for name in names:
            if name not in folder:
                self._count_entry()
            below = folder.setdefault(name, {})
            if not isinstance(below, dict):
                raise _path_error("/".join(names), "is used as a file and as a directory")
            folder = below
        return folder

    def _resolve(self, names: Sequence[str]) -> list[str]:
        """Resolve the links in a path as the container would, where `..` stops at the image's root."""
        done = list[str]()
        waiting = list(reversed(names))
        links = 0
        while waiting:
            name = waiting.pop()
            target = self._lookup([*done, name])
            if isinstance(target, str):
                links += 1
                done = [] if target.startswith("/") else done
                waiting += reversed(target.split("/"))
            elif name == "..":
                del done[-1:]
            elif name not in ("", "."):
                done.append(name)
            if links > LINKS_MAX:
                raise _path_error("/".join(names), "leads through a loop of links")
        return done


def _list_dev_files(changes: list[_DevChange]) -> set[str]:
    paths: set[str] = set()
    for change in sorted(changes)[:DEV_CHANGES_MAX]:
        if change.is_file:
            paths.add(change.path)
            continue
        folder, _, name = change.path.rpartition("/")
        removed = folder if name == OPAQUE else f"{folder}/{name.removeprefix(WHITEOUT)}"
        paths = {path for path in paths if not f"{path}/".startswith(f"{removed}/")}
    return paths


def read_date_s(entry: tarfile.TarInfo) -> int:
    """Return the entry's modification time, within the range that all file systems store."""
    return int(min(max(0, entry.mtime), DATE_S_MAX))


def _split_path(path: str) -> list[str]:
    names = [name for name in path.split("/") if name not in ("", ".")]
    if ".." in names:
        raise _path_error(path, "is a path outside the image")
    if names:
        _require_short(names)
    return names


def _require_short(names: Sequence[str]) -> None:
    path = "/".join(names)
    encoded = path.encode(errors="surrogateescape")
    if not path or "\0" in path:
        raise _path_error(path, "is not a valid path")
    if len(encoded) > PATH_BYTES_MAX or len(names) > DEPTH_MAX or max(map(len, encoded.split(b"/"))) > NAME_BYTES_MAX:
        limit = f"{PATH_BYTES_MAX} bytes, {DEPTH_MAX} directories, {NAME_BYTES_MAX} bytes for a name"
        raise InvalidField(
            f"the path {path[:80]!r} in the image is too long",
            field=FIELD,
            limit=limit,
            fix="build the image without it",
        )


def _path_error(path: str, reason: str, fix: str = "build the image without it") -> InvalidField:
    return InvalidField(f"the image's path {path[:80]!r} {reason}", field=FIELD, fix=fix)
