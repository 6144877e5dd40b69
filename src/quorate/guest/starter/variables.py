"""Records the environment variables that the script looks for in vain, and whether it lists them all. The client
knows which ones the user has."""

import os
import sys

from . import OWN_FILE, PACKAGES, note

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

_BETWEEN = ("os", "collections.abc", "_collections_abc", "posixpath")


def begin(_: None) -> None:
    look_up, iterate = os._Environ.__getitem__, os._Environ.__iter__

    def watched(self: "Any", name: "Any") -> "Any":
        try:
            return look_up(self, name)
        except KeyError:
            if _is_own_call():
                note("variables", os.fsdecode(name))
            raise

    def watched_iteration(self: "Any") -> "Any":
        if _is_own_call():
            note("all_variables")
        return iterate(self)

    os._Environ.__getitem__ = watched  # type: ignore[method-assign]
    os._Environ.__iter__ = watched_iteration  # type: ignore[method-assign]


def _is_own_call() -> bool:
    frame: Any = sys._getframe(2)
    while frame.f_globals.get("__name__") in _BETWEEN and frame.f_back:
        if frame.f_code.co_name == "copy":  # such a copy is for a child process
            return False
        frame = frame.f_back
    return not frame.f_globals.get("__file__", frame.f_code.co_filename).startswith(("/usr/", PACKAGES, OWN_FILE))
