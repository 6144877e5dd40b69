"""Finds imports in Python 2 code with a pattern, because `ast` cannot parse it. The run reports any missed imports."""

from __future__ import annotations

import re
from pathlib import Path, PurePosixPath

from quorate.environments.projects.known_packages import imported_on_demand
from quorate.files.script_source import command_source

_IMPORT = re.compile(r"(?m)(?:^|[;:])[ \t]*(?:from[ \t]+(\w+)|import[ \t]+([\w., \t]+))")


def list_imports(code: str) -> set[str]:
    """Return the top-level modules that the code seems to need."""
    names = {name for one, several in _IMPORT.findall(code) for name in re.findall(r"(?:^|,)\s*(\w+)", one or several)}
    return names.union(imported_on_demand(names, code))


def read_with_modules(path: str, source: Path) -> dict[str, bytes]:
    """Return a script and the modules beside it that it imports, by their paths in the job. Raises a UserError."""
    files = {path: command_source(source)}
    contents = [files[path]]
    for content in contents:
        for name in sorted(f"{module}.py" for module in list_imports(content.decode(errors="replace"))):
            other = str(PurePosixPath(path).with_name(name))
            if other not in files and source.with_name(name).is_file():
                files[other] = command_source(source.with_name(name))
                contents.append(files[other])
    return files
