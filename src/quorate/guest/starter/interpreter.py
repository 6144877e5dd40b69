"""Sets up each Python of a native run, whichever version it has."""

import os
import sys

from . import DATA, PACKAGES, part

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

SYSTEM_FILES = "/tmp/.system_files"
"""It exists if the job has files that belong below /usr."""


def prepare() -> None:
    """It runs before the parts begin."""
    for stream in filter(None, (sys.stdout, sys.stderr)):
        if hasattr(stream, "reconfigure"):
            stream.reconfigure(line_buffering=True)
        else:
            part("older_pythons").write_each_line(stream)
    if os.path.isdir(DATA):
        part("data_links").begin()
    if f"{__package__}.system_files" not in sys.modules and os.path.exists(SYSTEM_FILES):
        part("system_files").resume(SYSTEM_FILES)


def complete() -> None:
    """It runs after the parts have begun, so they also watch what the `.pth` files of the user's wheels do."""
    if sys.version_info < (3, 11):
        part("older_pythons").begin()
    if os.path.isdir(PACKAGES) and any(name.endswith(".pth") for name in os.listdir(PACKAGES)):
        __import__("site").addsitedir(PACKAGES)


def script_path(path: str) -> str:
    """Return what Python makes the `__file__` of this script."""
    return os.path.abspath(path) if sys.version_info >= (3, 9) else path


def is_chunk(step: "dict[str, Any]") -> bool:
    """Whether the step runs many calls of a function, each in a fork."""
    return bool(step["main"] == ("quorate.calling",) and os.pread(0, 1, 0) == b"C")  # chunks.COPIES
