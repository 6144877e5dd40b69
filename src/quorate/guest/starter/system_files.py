"""Lets a script read the user's files below /usr, such as a list of words. That folder is the runtime's, and nothing
can be put there."""

import builtins
import io
import marshal
import os

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any


def begin(places: "dict[str, str]") -> None:
    """`places` says where each of them lies."""

    class Led:
        """No function, so that it does not become a method where a class holds it."""

        def __init__(self, function: "Any") -> None:
            self._function = function

        def __call__(self, *arguments: "Any", **options: "Any") -> "Any":
            path = arguments[0] if arguments else None
            if isinstance(path, (str, os.PathLike)):
                arguments = (places.get(os.path.abspath(path), path), *arguments[1:])
            return self._function(*arguments, **options)

    builtins.open = io.open = Led(io.open)
    os.stat, os.lstat, os.access = Led(os.stat), Led(os.lstat), Led(os.access)


def save(places: "dict[str, str]", path: str) -> None:
    """The other Pythons of a native run `resume` from this file."""
    with open(path, "wb") as file:
        marshal.dump(places, file, 2)


def resume(path: str) -> None:
    with open(path, "rb") as file:
        begin(marshal.load(file))
