"""Records the environment variables that the script looks for in vain. The client knows whether the user has them."""

import os
import sys

from . import OWN_FILE, PACKAGES, note

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

_BETWEEN = ("os", "collections.abc", "_collections_abc", "posixpath")


def begin(_: None) -> None:
    look_up = os._Environ.__getitem__

    def watched(self: "Any", name: "Any") -> "Any":
        try:
            return look_up(self, name)
        except KeyError:
            frame: Any = sys._getframe(1)
            while frame.f_globals.get("__name__") in _BETWEEN and frame.f_back:
                frame = frame.f_back
            if not frame.f_globals.get("__file__", frame.f_code.co_filename).startswith(("/usr/", PACKAGES, OWN_FILE)):
                note("variables", os.fsdecode(name))
            raise

    os._Environ.__getitem__ = watched  # type: ignore[method-assign]
