"""Sets up each Python of a native run, whichever version it has."""

import os
import posix
import sys

from . import DATA, PACKAGES, open_imports, part

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

SYSTEM_FILES = "/tmp/.system_files"
"""It exists if the job has files that belong below /usr."""
ENVIRONMENT_TOOLS = "/tmp/.environment/tools.py"
UNSET_VARIABLE = b"/dev/job/unset/"
"""The shim takes a test of this path, followed by a name, as a message; see its `journal.c`."""


class _Variables(dict):  # type: ignore[type-arg]
    """Holds the entries of `os.environ`, and tells the shim each name that anybody has looked up in vain.

    These names stay out of the record, on which providers vote: a library's lookups may depend on its threads.
    """

    def __missing__(self, name: bytes) -> bytes:
        if b"\0" not in name:
            posix.access(UNSET_VARIABLE + name, os.F_OK)
        raise KeyError(name)


def prepare() -> None:
    """It runs before the parts begin."""
    if sys.modules[__package__].is_worker and os.path.exists(ENVIRONMENT_TOOLS):
        _hand_over_installation()
    for stream in filter(None, (sys.stdout, sys.stderr)):
        if hasattr(stream, "reconfigure"):
            stream.reconfigure(line_buffering=True)
        else:
            part("older_pythons").write_each_line(stream)
    # The shim knows the layout of a built-in function only for objects with the usual head of 16 bytes.
    if hasattr(sys, "audit") and object.__basicsize__ == 16 and type(id) is type(len):
        sys.audit("job.id", id)
    variables = _Variables(vars(os.environ)["_data"])
    vars(os.environ)["_data"] = vars(os.environb)["_data"] = variables
    if os.path.isdir(DATA):
        part("data_links").begin()
    if f"{__package__}.system_files" not in sys.modules and os.path.exists(SYSTEM_FILES):
        part("system_files").resume(SYSTEM_FILES)


def _hand_over_installation() -> None:
    """`environment_tools` answers `python -m pip install`, `python -m venv FOLDER` and `python setup.py install`."""
    with open("/proc/self/cmdline", "rb") as file:
        words = os.fsdecode(file.read()).split("\0")[1:-1]
    if words[:2] in (["setup.py", "install"], ["setup.py", "develop"]) and words[2:] in ([], ["--user"]):
        words = ["-m", "pip", "install", *(["-e"] if "develop" in words else []), "."]
    if words[:3] == ["-m", "pip", "install"] or (words[:2] == ["-m", "venv"] and words[2:] and not words[3:]):
        os.execv("/usr/bin/python3", ["/usr/bin/python3", "-I", "-S", ENVIRONMENT_TOOLS, *words[1:]])


def complete() -> None:
    """It runs after the parts have begun, so they also watch what the `.pth` files of the user's wheels do."""
    if sys.version_info < (3, 11):
        part("older_pythons").begin()
    names = os.listdir(PACKAGES) if os.path.isdir(PACKAGES) else []
    if any(name.endswith(".pth") and os.path.isfile(f"{PACKAGES}/{name}") for name in names):
        open_imports()
        __import__("site").addsitedir(PACKAGES)


def script_path(path: str) -> str:
    """Return what Python makes the `__file__` of this script."""
    return os.path.abspath(path) if sys.version_info >= (3, 9) else path


def is_chunk(step: "dict[str, Any]") -> bool:
    """Whether the step runs many calls of a function, each in a fork."""
    return bool(step["main"] == ("quorate.calling",) and os.pread(0, 1, 0) == b"C")  # chunks.COPIES
