"""Records what a script looks for in vain, and which folders it lists. Only the client knows whether the user has such
files, and so whether the answer would be another one there.

Paths are recorded from the working folder, and begin with `/` if the script gave them so.
"""

import os
import sys

from . import FOLDER, IS_NATIVE, PACKAGES, append, note, part, record
from .working_folder import READ_ONLY

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

PATHS_MAX = 5000
MACHINE = ("/proc/", "/sys/", "/dev/", "/run/", "/resume/", "/.dockerenv/", "/tmp/.")
SYSTEM = (*READ_ONLY, "/bin/", "/sbin/", "/etc/", os.path.expanduser("~/."))
"""What libraries look for there is their own affair."""
PASSING_ON = (
    "genericpath",
    "posixpath",
    "os",
    "pathlib",
    "glob",
    "codecs",
    "configparser",
    "logging",
    "subprocess",
    "_starter",
)
"""These modules look up paths for their callers."""
IMPORTING = ("importlib", "_frozen_importlib", "_frozen_importlib_external", "pkgutil", "_starter")
"""These modules import for their callers."""
STANDARD_MODULES = getattr(sys, "stdlib_module_names", ("nt", "msvcrt", "winreg", "_winapi", "org"))
"""Before Python 3.10, only those that the standard library seeks for other systems."""
stat = os.stat
missing: "dict[str, bool]" = record.setdefault("missing", {})
"""For each path, whether the script itself asked for it."""
settled: "set[str]" = set()
made_instead: "set[str]" = set()


def begin(_: None) -> None:
    for name in ("stat", "lstat", "access"):  # these raise no audit event
        setattr(os, name, watched(name))
    sys.meta_path.append(LastFinder)
    if IS_NATIVE:  # the shim passes on only the events of files; a hook of Python would slow down each id()
        vars(sys)["_job_audit"] = audited
    else:
        sys.addaudithook(audited)


def audited(event: str, arguments: "Any") -> None:
    if event in EVENTS:
        EVENTS[event](*arguments)


def watched(name: str) -> "Any":
    function = getattr(os, name)

    def watching(path: "Any", *arguments: "Any", **options: "Any") -> "Any":
        if options.get("dir_fd") is None:
            looked(path)
        try:
            return function(path, *arguments, **options)
        except OSError as fault:
            fault.__traceback__ = None  # the script may print it
            raise

    watching.__module__ = "os"  # a pool sends a function by its name
    watching.__name__ = watching.__qualname__ = name
    for able in (os.supports_dir_fd, os.supports_fd, os.supports_follow_symlinks):
        if function in able:
            able.add(watching)
    return watching


def placed(path: "Any") -> str:
    """Empty for a descriptor, or whatever else is no path."""
    try:
        text = path if type(path) is str else os.fsdecode(path)
        if text.startswith(("/usr/lib/python", "/usr/local/lib/python", "/tmp/.")):  # most calls come from imports
            return ""
        whole = os.path.normpath(text if text[:1] == "/" else f"{os.getcwd().rstrip('/')}/{text}")
    except (TypeError, OSError):  # the script may have removed its current folder
        return ""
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
    while True:
        module = str(frame.f_globals.get("__name__"))
        if module.partition(".")[0] not in PASSING_ON:
            break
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
        between, module, is_own = callers()
        only_names = ":realpath" in between or ":resolve" in between
        is_own &= ":makedirs" not in between and ":mkdir" not in between
        if module == "shutil" and IS_NATIVE and os.path.dirname(os.fsdecode(path)) in os.get_exec_path():
            part("programs").wanted(os.path.basename(place), is_own)  # by shutil.which
        elif not only_names and not missing.get(place) and (is_own or not is_of_system(place)):
            step("read" if is_own or reads else "stat", place)


def step(name: str, place: str) -> None:
    """A native run takes the steps of all its processes again at the end."""
    if place:
        append(name, place)
        STEPS[name](place)


def missed(place: str, matters: bool) -> None:
    if len(missing) >= PATHS_MAX and not IS_NATIVE:
        noted("listed", beside(place))
    elif place.lstrip("/") not in settled:
        missing[place] = missing.get(place) or matters


def written(place: str) -> None:
    """The old content plays no part. Libraries look before they write, and that does not count."""
    name = place.lstrip("/")
    settled.add(name)
    for each in (name, f"/{name}"):
        if missing.get(each) is False:
            missing.pop(each, None)
    if "db" in place[-4:] or "sqlite" in place[-8:]:  # any other database of the result was opened by SQLite
        noted("copied", name)


def opened(path: "Any", mode: "Any", flags: int) -> None:
    if not IS_NATIVE and path in (0, "/dev/stdin"):
        note("input")
    place = placed(path)
    if not place:
        return
    if place[0] == "/" and flags & (os.O_WRONLY | os.O_RDWR) and not is_of_system(place):
        note("absolute_write")
    module = callers()[1] if IS_NATIVE and mode is None else ""  # who has called os.open
    if module == "shutil":  # rmtree's names start at a descriptor, which the event does not tell
        return
    if module == "tempfile" and flags & os.O_EXCL:
        noted("temporary", place)
    elif flags & os.O_TRUNC:
        step("write", place)
        if "/" in place:
            looked(os.path.dirname(os.fsdecode(path)))
    else:
        if place not in settled:
            looked(path, reads=True)
        for folder in list(made_instead):
            if place.startswith(folder + "/"):
                note("missing", folder)


def made(place: str) -> None:
    """Whether a folder was there does not matter to a script that makes it, unless it reads there, or has asked for
    a name with a number: it may be looking for the next one that is free."""
    if missing.get(place) and any(map(str.isdigit, os.path.basename(place))):
        return
    if missing.pop(place, False):
        made_instead.add(place)
    settled.add(place.lstrip("/"))


def removed(path: "Any", descriptor: int = -1) -> None:
    if descriptor >= 0 and IS_NATIVE:  # as shutil.rmtree does it
        path = os.path.join(os.readlink(f"/proc/self/fd/{descriptor}"), os.fsdecode(path))
    looked(path, reads=True)
    noted("removed", placed(path))


def moved(source: "Any", target: "Any", *_: "Any") -> None:
    removed(source)
    step("write", placed(target))
    if placed(source).lstrip("/") in record.get("executable", ()):
        note("executable", placed(target).lstrip("/"))


def changed_mode(path: "Any", mode: int, *_: "Any") -> None:
    """WASI has no modes, so the engine takes them from the record. There, `shutil.copy` passes on the mode 0."""
    if mode:
        place = placed(path).lstrip("/")
        now, before = ("executable", "plain") if mode & 0o100 else ("plain", "executable")
        record.get(before, {}).pop(place, None)
        note(now, place)


def connected(database: "Any") -> None:
    name = os.fsdecode(database).partition("?")[0]
    looked(name[len("file:") :] if name.startswith("file:") else name, reads=True)


def listed(path: "Any") -> None:
    between, module, _ = callers()
    # The pattern of a glob says more, and imports have LastFinder.
    if "glob" not in between and "importlib" not in module and not isinstance(path, int):
        matched("listed", path, "*.py" if module == "pkgutil" else "*")


def matched(kind: str, folder: "Any", pattern: "Any") -> None:
    """A pattern that is `listed` also matches hidden files."""
    place = placed(os.path.join(escaped(os.fsdecode(folder or "")), os.fsdecode(pattern)))
    if callers()[2] or not is_of_system(place):
        noted(kind, place)


def escaped(name: str) -> str:
    return "".join(f"[{letter}]" if letter in "*?[" else letter for letter in name)


def beside(place: str) -> str:
    return os.path.join(escaped(os.path.dirname(place)), "*")


def noted(kind: str, place: str) -> None:
    if place and (IS_NATIVE or len(record.get(kind, ())) < PATHS_MAX):  # `journal` sorts before it cuts
        note(kind, place)


def is_own_import() -> bool:
    """Whether the user's code has asked for the module that is being sought. Libraries try many, and do without."""
    frame: Any = sys._getframe(1)
    while frame.f_back and str(frame.f_globals.get("__name__")).partition(".")[0] in IMPORTING:
        frame = frame.f_back
    file = frame.f_globals.get("__file__")
    return not str(file).startswith(("/usr/", PACKAGES)) if file else frame.f_globals.get("__name__") == "__main__"


class LastFinder:
    """Is asked for each module that nobody has found."""

    @staticmethod
    def find_spec(name: str, path: "Any" = None, target: "Any" = None) -> None:
        if IS_NATIVE and name in STANDARD_MODULES:  # a worker may be killed before or after it seeks `nt`
            return
        if path is None and name not in STANDARD_MODULES and is_own_import():
            noted("imports", name)
        for folder in sys.path if path is None else path:
            place = placed(os.path.join(folder, name.rpartition(".")[2]))
            if not is_of_system(place):
                noted("modules", place)


STEPS: "dict[str, Any]" = {
    "read": lambda place: missed(place, True),
    "stat": lambda place: missed(place, False),
    "write": written,
    "mkdir": made,
}
EVENTS: "dict[str, Any]" = {
    "open": opened,
    "os.chdir": looked,
    "os.listdir": listed,
    "os.scandir": listed,
    "os.mkdir": lambda path, *_: step("mkdir", placed(path)),
    "os.remove": removed,
    "os.rename": moved,
    "sqlite3.connect": connected,
    "glob.glob/2": lambda text, deep, root, _: matched(
        "globbed", root, text if deep else os.fsdecode(text).replace("**", "*")
    ),
    "pathlib.Path.glob": lambda folder, pattern: matched("listed", folder, pattern),
    "pathlib.Path.rglob": lambda folder, pattern: matched("listed", folder, f"**/{pattern}"),
}
if not IS_NATIVE:
    EVENTS["os.chmod"] = changed_mode
    # A runtime may have imported urllib and socket beforehand, and few runs should pay for their adapters.
    EVENTS["urllib.Request"] = lambda *_: part("for_urllib_request").adapt(sys.modules["urllib.request"])
    for event in ("http.client.connect", "ftplib.connect", "smtplib.connect", "poplib.connect", "imaplib.open"):
        EVENTS[event] = lambda client, host, port: note("hosts", str(host)[:253])
if IS_NATIVE:
    EVENTS["tempfile.mkdtemp"] = lambda path: noted("temporary", placed(path))
    EVENTS["os.system"] = lambda command: part("programs").started(["/bin/sh", "-c", command], True)
    EVENTS["subprocess.Popen"] = lambda name, words, *_: part("programs").started([name, *words[1:]], callers()[2])
