"""Lets a script read files by the names that they have outside the user's working folder.

They travel in `.outside`: `../x` as `up/x`, `~/x` as `home/x`, and `/x` as `root/x`. Those that belong below /tmp are
moved there. For the others, the functions that take a path are led to where the files lie.
"""

import _io
import builtins
import errno
import io
import os
import sys

from . import FOLDER, part

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

KEPT = "/tmp/.outside"
stat, scandir = os.stat, os.scandir
moved: "set[str]" = set()


def begin(_: None) -> None:
    os.rename(".outside", KEPT)
    move(f"{KEPT}/home", os.path.expanduser("~"))
    move(f"{KEPT}/root/tmp", "/tmp")
    for name in ("stat", "lstat", "access", "listdir"):
        setattr(os, name, leading(getattr(os, name)))
    builtins.open = io.open = _io.open = leading(io.open, lambda mode="r", *_, **__: mode)
    os.scandir = Entries  # type: ignore[assignment]
    for name, opener in (("bz2", "_builtin_open"), ("tokenize", "_builtin_open"), ("tarfile", "bltn_open")):
        if name in sys.modules:
            setattr(sys.modules[name], opener, io.open)
    if numpy := sys.modules.get("numpy.lib._datasource"):
        numpy._file_openers._file_openers[None] = io.open
    import _sqlite3

    for module in filter(None, (_sqlite3, sys.modules.get("sqlite3"), sys.modules.get("sqlite3.dbapi2"))):
        module.connect = connecting(module.connect)  # type: ignore[attr-defined]
    part("lookups").PASSING_ON += ("_starter",)  # these functions are not the callers that it asks about


def is_there(path: str) -> bool:
    try:
        return bool(stat(path))
    except (OSError, ValueError):
        return False


def move(source: str, target: str) -> None:
    for folder, _, names in os.walk(source):
        os.makedirs(there := target + folder.removeprefix(source), exist_ok=True)
        for name in names:
            os.rename(f"{folder}/{name}", f"{there}/{name}")
            moved.add(f"{there}/{name}")


def kept_at(path: "Any") -> str:
    """Where the outside file of this name lies. Empty for any other."""
    if not isinstance(path, (str, os.PathLike)):
        return ""
    whole = os.path.join(os.getcwd(), os.fsdecode(path))
    inner = os.path.normpath(whole.removeprefix(FOLDER).lstrip("/"))
    if f"{inner}/".startswith("../"):
        place = "/".join([KEPT, *("up" if name == ".." else name for name in inner.split("/"))])
    elif is_there(whole):
        return os.path.normpath(whole) if os.path.normpath(whole) in moved else ""
    else:
        place = f"{KEPT}/root/{inner}"
    return place if is_there(place) else ""


def leading(function: "Any", mode_of: "Any" = lambda *_, **__: "r") -> "Any":
    class Led:
        """No function, so that it does not become a method where a class holds it."""

        def __call__(self, *arguments: "Any", **options: "Any") -> "Any":
            key = next((key for key in ("file", "path") if key in options), "")
            path = options.pop(key) if key else arguments[0] if arguments else "."
            rest = arguments if key else arguments[1:]
            place = "" if options.get("dir_fd") is not None else kept_at(path)
            mode = mode_of(*rest, **options)
            if "w" in mode and place in moved:  # from now on it is a temporary file of the script
                moved.remove(place)
            elif place and mode.strip("rbt"):
                raise PermissionError(errno.EACCES, "a job cannot change a file outside its working folder", path)
            result = function(place or path, *rest, **options)
            if place and isinstance(result, io.IOBase):
                raw: Any = getattr(result, "buffer", result)
                getattr(raw, "raw", raw).name = os.fspath(path)
            return result

    led = Led()
    for able in (os.supports_dir_fd, os.supports_fd, os.supports_follow_symlinks):
        if function in able:
            able.add(led)
    return led


def connecting(connect: "Any") -> "Any":
    def connected(database: "Any", *arguments: "Any", **options: "Any") -> "Any":
        name = os.fsdecode(database)
        if place := name and kept_at(name.removeprefix("file:").partition("?")[0] if options.get("uri") else name):
            quoted = place.replace("%", "%25").replace("?", "%3f").replace("#", "%23")
            database, options = f"file:{quoted}?mode=ro", options | {"uri": True}
        return connect(database, *arguments, **options)

    return connected


class Entries:
    """What `os.scandir` returns. The entries of an outside folder have their paths below the name that was given."""

    def __init__(self, path: "Any" = ".") -> None:
        place = kept_at(path)
        self._top, self._entries = place and os.fspath(path), scandir(place or path)
        self.close = self._entries.close

    def __iter__(self) -> "Entries":
        return self

    def __next__(self) -> "Any":
        entry = next(self._entries)
        return LedEntry(entry, os.path.join(self._top, entry.name)) if self._top else entry

    def __enter__(self) -> "Entries":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class LedEntry:
    def __init__(self, entry: "os.DirEntry[str]", path: str) -> None:
        self._entry, self.path = entry, path

    def __getattr__(self, name: str) -> "Any":
        return getattr(self._entry, name)

    def __fspath__(self) -> str:
        return self.path
