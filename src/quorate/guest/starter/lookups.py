"""Records what a script looks for in vain, and which folders it lists. Only the client knows whether the user has such
files, and so whether the answer would be another one there.

Paths are recorded from the working folder, and begin with `/` if the script gave them so.
"""

import os
import sys

from . import FOLDER, PACKAGES, record

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

PATHS_MAX = 5000
MACHINE = ("/proc/", "/sys/", "/dev/", "/run/", "/resume/", "/.dockerenv/", "/tmp/.")
SYSTEM = ("/usr/", "/etc/", os.path.expanduser("~/."))
"""What libraries look for there is their own affair."""
PASSING_ON = ("genericpath", "posixpath", "os", "pathlib", "glob", "codecs", "configparser", "logging", "_starter")
"""These modules look up paths for their callers."""
stat = os.stat
missing: "dict[str, bool]" = record.setdefault("missing", {})
"""For each path, whether the script itself asked for it."""
settled: "set[str]" = set()
made_instead: "set[str]" = set()


def begin(_: None) -> None:
    for name in ("stat", "lstat", "access"):  # these raise no audit event
        setattr(os, name, watched(getattr(os, name)))
    sys.meta_path.append(LastFinder)
    sys.addaudithook(lambda event, arguments: event in EVENTS and EVENTS[event](*arguments))


def watched(function: "Any") -> "Any":
    def watching(path: "Any", *arguments: "Any", **options: "Any") -> "Any":
        if options.get("dir_fd") is None:
            looked(path)
        return function(path, *arguments, **options)

    for able in (os.supports_dir_fd, os.supports_fd, os.supports_follow_symlinks):
        if function in able:
            able.add(watching)
    return watching


def placed(path: "Any") -> str:
    """Empty for a descriptor, or whatever else is no path."""
    try:
        text = os.fsdecode(path)
    except TypeError:
        return ""
    whole = os.path.abspath(text)
    if not text or f"{whole}/".startswith(MACHINE):
        return ""
    name = whole[len(FOLDER) + 1 :] if whole.startswith(FOLDER + "/") else os.path.relpath(whole, FOLDER)
    return "/" + name if text.startswith("/") else name


def is_of_system(place: str) -> bool:
    name = place.lstrip("/")
    return (name.startswith("../") or FOLDER == "/") and (
        os.path.normpath(os.path.join(FOLDER, name)) + "/"
    ).startswith(SYSTEM)


def callers() -> "tuple[str, str, bool]":
    """The modules and functions that passed a call on, the module that made it, and whether that is the user's."""
    frame: Any = sys._getframe(1)
    between = ""
    while (module := str(frame.f_globals.get("__name__"))).partition(".")[0] in PASSING_ON:
        between, frame = f"{between} {module}:{frame.f_code.co_name}", frame.f_back or frame
        if frame.f_back is None:
            break
    is_library = str(frame.f_globals.get("__file__", "/usr/")).startswith(("/usr/", PACKAGES))
    return between, module, module == "__main__" or not is_library


def looked(path: "Any", reads: bool = False) -> None:
    place = placed(path)
    if not place or place.lstrip("/") in settled:
        return
    try:
        stat(path)
        settled.add(place.lstrip("/"))
    except (OSError, ValueError):
        between, _, is_own = callers()
        only_names = ":realpath" in between or ":resolve" in between
        is_own &= ":makedirs" not in between and ":mkdir" not in between
        if not only_names and (is_own or not is_of_system(place)):
            if len(missing) < PATHS_MAX:
                missing[place] = missing.get(place) or is_own or reads
            else:
                matched("listed", os.path.dirname(place), "*")


def written(path: "Any") -> None:
    """The old content plays no part. Libraries look before they write, and that does not count."""
    if place := placed(path):
        settled.add(place.lstrip("/"))
        if missing.get(place) is False:
            del missing[place]
        if "db" in place[-4:] or "sqlite" in place[-8:]:  # any other database of the result was opened by SQLite
            noted("copied", place.lstrip("/"))


def opened(path: "Any", mode: "Any", flags: int) -> None:
    if flags & os.O_TRUNC:
        written(path)
        if placed(path):
            looked(os.path.dirname(os.fsdecode(path)))
    else:
        looked(path, reads=True)
        missing.update({folder: True for folder in made_instead if placed(path).startswith(folder + "/")})


def made(path: "Any", *_: "Any") -> None:
    """Whether a folder was there does not matter to a script that makes it, unless it reads there, or has asked for
    a name with a number: it may be looking for the next one that is free."""
    if missing.get(placed(path)) and any(map(str.isdigit, os.path.basename(placed(path)))):
        return
    if missing.pop(placed(path), False):
        made_instead.add(placed(path))
    settled.add(placed(path).lstrip("/"))


def removed(path: "Any", *_: "Any") -> None:
    looked(path, reads=True)
    noted("removed", placed(path))


def moved(source: "Any", target: "Any", *_: "Any") -> None:
    removed(source)
    written(target)


def listed(path: "Any") -> None:
    between, module, _ = callers()
    # The pattern of a glob says more, and imports have LastFinder.
    if "glob" not in between and "importlib" not in module and not isinstance(path, int):
        matched("listed", path, "*.py" if module == "pkgutil" else "*")


def matched(kind: str, folder: "Any", pattern: "Any") -> None:
    """A pattern that is `listed` also matches hidden files."""
    literal = "".join(f"[{letter}]" if letter in "*?[" else letter for letter in os.fsdecode(folder or ""))
    place = placed(os.path.join(literal, os.fsdecode(pattern)))
    if callers()[2] or not is_of_system(place):
        noted(kind, place)


def noted(kind: str, place: str) -> None:
    if place and len(record.setdefault(kind, {})) < PATHS_MAX:
        record[kind][place] = True


class LastFinder:
    """Is asked for each module that nobody has found."""

    @staticmethod
    def find_spec(name: str, path: "Any" = None, target: "Any" = None) -> None:
        for folder in sys.path if path is None else path:
            if not is_of_system(place := placed(os.path.join(folder, name.rpartition(".")[2]))):
                noted("modules", place)


EVENTS: "dict[str, Any]" = {
    "open": opened,
    "os.chdir": looked,
    "os.listdir": listed,
    "os.scandir": listed,
    "os.mkdir": made,
    "os.remove": removed,
    "os.rename": moved,
    "sqlite3.connect": lambda name: looked(os.fsdecode(name).removeprefix("file:").partition("?")[0], True),
    "glob.glob/2": lambda text, deep, root, _: matched(
        "globbed", root, text if deep else os.fsdecode(text).replace("**", "*")
    ),
    "pathlib.Path.glob": lambda folder, pattern: matched("listed", folder, pattern),
    "pathlib.Path.rglob": lambda folder, pattern: matched("listed", folder, f"**/{pattern}"),
}
