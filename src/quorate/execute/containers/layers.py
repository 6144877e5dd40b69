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
"""The directories over which each run gets a fresh mount."""
WHITEOUT, OPAQUE = ".wh.", ".wh..wh..opq"
LINKS_MAX = 40  # the most symbolic links that are followed in one path
DEPTH_MAX = 64
DEV_CHANGES_MAX = 1000
"""Limits the changes examined below /dev. Each whiteout (deletion) is compared with each file, which is quadratic."""
BLOCK_BYTES = 4096  # the disk space counted for each entry, besides its content
PRELOAD = "etc/ld.so.preload"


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


_Change: TypeAlias = "tuple[str, ImageEntry | _HardLink | None]"
"""A path in a layer and its new entry. None is a whiteout: a marker that deletes a path of the lower layers."""


class _DevChange(NamedTuple):
    """A non-empty file or a whiteout below /dev. Instances sort in the order in which they apply."""

    layer: int
    is_file: bool
    path: str


class RootTree:
    """The root file system of an image. Raises a UserError that names the first entry that is refused."""

    def __init__(self, image: SavedImage) -> None:
        self._root: ImageFolder = {}
        self.entry_count = 0
        self.layer_bytes = 0
        in_dev: list[_DevChange] = []
        with archive.wrap_archive_errors():
            archive.refuse_bomb(image)
            changes = {number: self._read_layer(number, layer, in_dev) for number, layer in image.order_layers()}
        for number in sorted(changes):
            self._apply_layer(changes.pop(number))
        self.hidden_files = sorted({*self._list_covered_files(), *_list_dev_files(in_dev)})
        """The paths of the image's files that no run sees, because a fresh mount covers their directory."""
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
        found = [entry for _, entry in self.walk()]
        files = {entry for entry in found if isinstance(entry, LayerFile)}
        self.disk_bytes = BLOCK_BYTES * len(found) + sum(file.size for file in files)
        archive.require_unpacked_bytes(self.disk_bytes)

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

    def can_execute(self, path: str) -> bool:
        found = self.file(path)
        return found is not None and bool(found.mode & 0o111)

    def takes_preload(self) -> bool:
        """Return whether PRELOAD, the file that loads the determinism shim, can be added without following a link."""
        return isinstance(self._root.get("etc", {}), dict) and self._lookup(PRELOAD.split("/")) is None

    def make_folder(self, path: str) -> str:
        """Ensure that a directory exists and return its resolved path, or "" if a file or a mount is in the way."""
        try:
            names = self._resolve(path.split("/"))
            if not names or names[0] in MOUNTED:
                return ""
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
                changes.append(("/".join(names), None))
            elif names and names[0] != "dev":
                changes.append(("/".join(names), _parse_entry(entry, LayerFile(number, place, entry.size, entry.mode))))
        self.layer_bytes = check.position
        return changes

    def _apply_layer(self, changes: list[_Change]) -> None:
        """Apply a layer's changes. Whiteouts come first, because they delete only entries of lower layers."""
        for path, entry in sorted(changes, key=lambda change: change[1] is not None):
            names = path.split("/")
            if entry is None:
                self._hide(names)
                continue
            above = self._resolve(names[:-1])
            _require_short([*above, names[-1]])
            folder = self._make_dirs(above)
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


def _parse_entry(entry: tarfile.TarInfo, file: LayerFile) -> ImageEntry | _HardLink:
    if entry.isdir():
        return {}
    if entry.issym():
        _require_short(entry.linkname.split("/"))
        return entry.linkname
    if entry.islnk():
        return _HardLink("/".join(_split_path(entry.linkname)))
    if not entry.isreg() or entry.issparse():
        raise _path_error(entry.name, "is a device, a pipe or a sparse file")
    return file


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
