"""The data files of own packages that `importlib.resources` and `pkgutil.get_data` name."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Callable, Iterable

from quorate.client.drafting.python.file_calls import PathText, joined

RESOURCE_CALL = re.compile(r"importlib[._]resources\.(files|path|(read|open)_(text|binary))|pkgutil\.get_data")


def resource_of(given: list[object], sources: Iterable[str], file_of: Callable[[str], str]) -> PathText | None:
    """`given` has a module or its name, and then the names below it. `sources` has the paths of the own modules."""
    anchor = getattr(given[0], "path", given[0]) if given else None
    if not isinstance(anchor, str):
        return None
    names = anchor.removesuffix(".py").removesuffix("/__init__").replace(".", "/").split("/")
    for count in range(len(names), 0, -1):  # a folder of data needs no __init__.py
        stem = "/".join(names[:count])
        if found := [path for path in sources if f"/{path}".endswith((f"/{stem}/__init__.py", f"/{stem}.py"))]:
            return PathText(joined(posixpath.dirname(file_of(min(found, key=len))), *names[count:], *given[1:]))
    return None
