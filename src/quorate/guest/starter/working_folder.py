"""Moves the job's files to the paths that they have on the user's machine, and back again.

A job's files arrive in ROOT, and only those in ROOT come back. But a script asks for the name of its folder,
and for what lies above it. `.outside/N/NAME` travels for the NAME that lies N folders above the working folder.
"""

import os

from . import FOLDER, IS_NATIVE, ROOT, part

OUTSIDE, ASIDE, LEFT = "/.outside", "/tmp/.job", "/tmp/.left"
RESERVED = ("dev", "resume", "tmp", "usr")
READ_ONLY = ("/usr/", "/bin/", "/lib/", "/lib64/", "/proc/", "/sys/") if IS_NATIVE else ("/usr/",)
linked: "set[str]" = set()
sent: "set[str]" = set()
tops: "set[str]" = set()
"""Where the user's folders and files begin."""
arrived: "set[str]" = set()
"""The user's files and folders, in a native run."""
of_system: "set[str]" = set()
"""What the native jail itself has in `/` and among the user's files."""
temporary: "set[str]" = set()
were_empty: "set[str]" = set()


def place(path: str) -> str:
    """Where the job's file of this path lies while the script runs."""
    if f"/{path}".startswith(OUTSIDE + "/"):
        _, levels, name = f"{path}/".split("/", 2)
        path = "../" * int(levels) + name
    return os.path.normpath(os.path.join(FOLDER, path))


def enter(home: str, folders: "list[str]") -> None:
    """`folders` are the user's, and no file of the job lies in them."""
    outside = [path.removeprefix(ROOT) for path in below(ROOT + OUTSIDE)]
    if IS_NATIVE:
        of_system.update((f"/{name}" for name in os.listdir("/")), below("/etc"))
        for folder, _, names in os.walk("."):
            arrived.update(place(f"{folder}/{name}"[2:]) for name in ("", *names) if folder != "." + OUTSIDE)
    if FOLDER != "/":
        os.mkdir(ASIDE)
        for name in os.listdir(f"{ROOT}/"):
            try:
                os.rename(f"{ROOT}/{name}", f"{ASIDE}/{name}")
            except OSError:  # a file of a data set
                os.symlink("../" * FOLDER.count("/") + name, f"{ASIDE}/{name}")
                linked.add(name)
        move(ASIDE, FOLDER)
        os.chdir(FOLDER)
    if outside:
        os.rename(OUTSIDE[1:], LEFT)
    kept = {}
    for path in outside:
        source, target = LEFT + path.removeprefix(OUTSIDE), place(path[1:])
        if target.startswith(READ_ONLY) or target in of_system:
            kept[target] = source
        else:
            move(source, target)
            sent.add(target)
    made = [folder for folder in (home, *map(place, folders)) if not f"{folder}/".startswith(READ_ONLY)]
    for folder in made:
        os.makedirs(folder, exist_ok=True)
    tops.update("/".join(path.split("/")[: 2 + path.startswith("/tmp/")]) for path in (FOLDER, *made, *sent))
    tops.difference_update(("/", "/tmp"))
    were_empty.update(folder for top in tops for folder in list_empty(top))
    if kept:
        part("system_files").begin(kept)
    if kept and IS_NATIVE:
        part("system_files").save(kept, part("interpreter").SYSTEM_FILES)


def leave() -> "list[str]":
    """Returns the files in /tmp that are none of `tempfile`'s. They do not come back."""
    if FOLDER == "/":
        return []
    os.chdir("/")
    move(FOLDER, ASIDE) if os.path.isdir(FOLDER) else os.mkdir(ASIDE)
    for top in sorted(filter(os.path.lexists, tops)):
        for path in (*below(top), *(folder for folder in list_empty(top) if folder not in were_empty)):
            names = os.path.relpath(path, FOLDER).split("/")
            levels = names.count("..")
            is_cache = path not in sent and any(name[0] == "." for name in names[levels:])
            if not is_cache and names[levels:] and path not in of_system:
                move(path, "/".join([ROOT + OUTSIDE, str(levels), *names[levels:]]))
        if os.path.lexists(top) and top not in of_system:
            move(top, f"{LEFT}/top{top}")
    for name in os.listdir("/") if IS_NATIVE else ():  # as in WebAssembly, where `/` is ROOT
        if f"/{name}" not in of_system:
            move(f"/{name}", f"{ROOT}/{name}")
    for name in sorted({*os.listdir(ASIDE)} - linked):
        if name not in RESERVED and os.path.lexists(f"{ROOT}/{name}"):
            move(f"{ROOT}/{name}", f"{LEFT}/covered/{name}")
        move(f"{ASIDE}/{name}", f"{ROOT}{OUTSIDE}/0/{name}" if name in RESERVED else f"{ROOT}/{name}")
    left = [path for name in os.listdir("/tmp") if not name.startswith((".", "tmp")) for path in below(f"/tmp/{name}")]
    return sorted(path for path in left if not is_temporary(path))


def is_temporary(path: str) -> bool:
    while path and path not in temporary:
        path = path.rpartition("/")[0]
    return bool(path)


def below(path: str) -> "list[str]":
    if os.path.islink(path) or not os.path.isdir(path):
        return [path] if os.path.lexists(path) else []
    return [each for name in os.listdir(path) for each in below(f"{path}/{name}")]


def list_empty(path: str) -> "list[str]":
    """The empty folders at and below `path`, except those in the working folder."""
    if path == FOLDER or FOLDER == "/" or os.path.islink(path) or not os.path.isdir(path):
        return []
    names = os.listdir(path)
    return [each for name in names for each in list_empty(f"{path}/{name}")] if names else [path]


def move(source: str, target: str) -> None:
    os.makedirs(os.path.dirname(target), exist_ok=True)
    os.rename(source, target)
