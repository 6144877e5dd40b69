"""Gives Python 3.6 to 3.10 what the rest of the starter expects of a later one, above all the audit events.

The shim records what Python 3.6 and 3.7 open. The functions here tell `lookups` about all else.
"""

import os
import sys

from . import OWN_FILE, added_adapters, lookups

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

_OS_EVENTS: "dict[str, Any]" = {
    "open": lambda path, flags, mode=0, dir_fd=None: ("open", path, None, flags),
    "chdir": lambda path: ("os.chdir", path),
    "listdir": lambda path=".": ("os.listdir", path),
    "scandir": lambda path=".": ("os.scandir", path),
    "mkdir": lambda path, mode=0, dir_fd=None: (_mkdir_event(), path),
    "remove": lambda path, dir_fd=None: ("os.remove", path, -1 if dir_fd is None else dir_fd),
    "unlink": lambda path, dir_fd=None: ("os.remove", path, -1 if dir_fd is None else dir_fd),
    "rename": lambda src, dst, **folders: ("os.rename", src, dst),
    "replace": lambda src, dst, **folders: ("os.rename", src, dst),
    "system": lambda command: ("os.system", command),
}
"""For each function of `os`: the event that later Pythons raise for its arguments."""


class BuiltinLike:
    """Like a function in C, it does not become a method where a class holds it, as the accessor of pathlib does."""

    def __init__(self, name: str, function: "Any") -> None:
        self._function = function
        self.__module__ = "os"
        self.__name__ = self.__qualname__ = name

    def __call__(self, *arguments: "Any", **options: "Any") -> "Any":
        return self._function(*arguments, **options)

    def __reduce__(self) -> str:
        return self.__name__  # a pool sends a function by its name


def begin() -> None:
    """It runs after `lookups` has begun."""
    for name in ("stat", "lstat", "access"):
        _replace_in_os(name, getattr(os, name))
    adapters: dict[str, Any] = {"pathlib": _adapt_pathlib, "traceback": _adapt_traceback}
    if sys.version_info < (3, 10):
        adapters["glob"] = _adapt_glob
    if sys.version_info < (3, 8, 2):
        adapters["subprocess"] = _adapt_subprocess
        for name, event_of in _OS_EVENTS.items():
            _replace_in_os(name, _with_event(getattr(os, name), event_of))
    added_adapters.update(adapters)
    for name in sorted(adapters.keys() & sys.modules.keys()):
        adapters[name](sys.modules[name])


def _replace_in_os(name: str, function: "Any") -> None:
    replacement = BuiltinLike(name, function)
    for able in (os.supports_dir_fd, os.supports_fd, os.supports_follow_symlinks, os.supports_effective_ids):
        if getattr(os, name) in able:
            able.add(replacement)
    setattr(os, name, replacement)


def _with_event(function: "Any", event_of: "Any") -> "Any":
    def announcing(*arguments: "Any", **options: "Any") -> "Any":
        try:
            event = event_of(*arguments, **options)
        except TypeError:  # the function itself says what is wrong with these arguments
            return function(*arguments, **options)
        lookups.audited(event[0], event[1:])
        return function(*arguments, **options)

    return announcing


def _mkdir_event() -> str:
    return "tempfile.mkdtemp" if lookups.callers()[1] == "tempfile" else "os.mkdir"


def _adapt_glob(glob: "Any") -> None:
    glob.iglob = _with_event(glob.iglob, lambda pathname, recursive=False: ("glob.glob/2", pathname, recursive, "", 0))


def _adapt_pathlib(pathlib: "Any") -> None:
    for name in ("stat", "lstat", "listdir", "scandir", "unlink", "rename", "replace"):
        if hasattr(getattr(pathlib, "_NormalAccessor", None), name):  # a .pth file may have imported it too early
            setattr(pathlib._NormalAccessor, name, staticmethod(getattr(os, name)))
    if sys.version_info < (3, 9):
        path = pathlib.Path
        path.glob = _with_event(path.glob, lambda self, pattern: ("pathlib.Path.glob", self, pattern))
        path.rglob = _with_event(path.rglob, lambda self, pattern: ("pathlib.Path.rglob", self, pattern))


def _adapt_traceback(traceback: "Any") -> None:
    """A script may print an error that it has caught. Here `raise` cannot leave out the starter's frame."""
    walk = traceback.walk_tb
    traceback.walk_tb = lambda tb: (step for step in walk(tb) if not step[0].f_code.co_filename.startswith(OWN_FILE))


def _adapt_subprocess(subprocess: "Any") -> None:
    starter: Any = type(sys)("_posixsubprocess")  # a copy, because multiprocessing uses the module too
    starter.fork_exec = _with_event(
        subprocess._posixsubprocess.fork_exec, lambda words, *rest: ("subprocess.Popen", words[0], list(words))
    )
    subprocess._posixsubprocess = starter


def write_each_line(stream: "Any") -> None:
    """Python 3.6 has no `reconfigure`."""
    stream.__init__(stream.buffer, stream.encoding, stream.errors, "\n", line_buffering=True)


def without_own_frames(fault: BaseException) -> "Any":
    """Return the traceback of `fault`. The errors that led to it have frames of the starter here too."""
    faults = [fault]
    for one in faults:
        for earlier in (one.__cause__, one.__context__):
            if earlier is not None and id(earlier) not in map(id, faults):
                faults.append(earlier)
        steps: list[Any] = []
        step = one.__traceback__
        while step:
            if not step.tb_frame.f_code.co_filename.startswith(OWN_FILE):
                steps.append(step)
            step = step.tb_next
        for outer in reversed(steps):
            _link(outer, step)
            step = outer
        one.__traceback__ = step
    return fault.__traceback__


def _link(step: "Any", following: "Any") -> None:
    if sys.version_info >= (3, 7):  # noqa: UP036
        step.tb_next = following
    elif step.tb_next is not following:
        import ctypes

        # In Python 3.6 it is read-only. It is the first field after the header, and its old reference leaks.
        ctypes.pythonapi.Py_IncRef(ctypes.py_object(following))
        ctypes.c_void_p.from_address(id(step) + object.__basicsize__).value = id(following) if following else None
