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
            if _is_own_call() or _is_named_by_caller(os.fsdecode(name)):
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
    return _is_own(frame)


def _is_named_by_caller(name: str) -> bool:
    """Return whether a library looks on behalf of the script, as click does for `envvar="MODE"`.

    Providers vote on the record, so this depends only on the stack. A library's own lookups may depend on its threads.
    """
    frame: Any = sys._getframe(2)
    while frame:
        code = frame.f_code
        if not code.co_filename.startswith("<frozen") and _is_own(frame) and _has_text(code.co_consts, name):
            return True
        frame = frame.f_back
    return False


def _has_text(constants: "Any", text: str) -> bool:
    inner = (getattr(one, "co_consts", one) for one in constants)
    return any(_has_text(one, text) if type(one) is tuple else type(one) is str and one == text for one in inner)


def _is_own(frame: "Any") -> bool:
    file = frame.f_globals.get("__file__") or frame.f_code.co_filename
    return not str(file).startswith(("/usr/", PACKAGES, OWN_FILE))
